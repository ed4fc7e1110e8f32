//! Heartbeats of real members.

use quorate_client::connect::Dialer;
use quorate_client::heartbeat::{Heartbeat, Pulse};
use quorate_client::survey::survey;
use quorate_etcd::address::{Address, ClientIdentity};
use quorate_real_etcd::etcd::{Etcd, Settings};
use quorate_real_etcd::programs::until;
use quorate_support::size::minors;

#[tokio::test]
async fn a_heartbeat_says_what_a_survey_says_and_tells_a_silent_member_from_one_that_has_ended() {
    for settings in minors().flat_map(|minor| [Settings::of(minor), Settings::of(minor).tls()]) {
        let mut etcd = Etcd::start(settings).await;
        let identity = etcd.certificates().map(|certificates| {
            let [authority, certificate, key] =
                certificates.client().map(|file| std::fs::read(file).unwrap());
            ClientIdentity { authority, certificate, key }
        });
        let address = Address { dial: etcd.address(0).to_string(), name: etcd.address(0).ip().to_string() };
        let mut heartbeat = Heartbeat::of_each([&address], identity.as_ref()).remove(0);
        let answer = survey([(String::new(), address)].into(), &Dialer::new(identity.as_ref()))
            .await
            .pop_first()
            .unwrap()
            .1;
        let first = Pulse::of(&answer.unwrap());
        // More than fit into the connection's first window of 64 KiB.
        for _ in 0..2000 {
            assert_eq!(heartbeat.ask().await, first);
        }
        let revision = heartbeat.revision();
        etcd.put("key", "value").await;
        assert!(heartbeat.reads().await);
        assert_eq!((heartbeat.ask().await, heartbeat.revision()), (first, revision + 1));
        etcd.pause(0);
        assert!(!heartbeat.reads().await);
        assert_eq!(heartbeat.ask().await, Pulse::Silent);
        etcd.resume(0);
        until("it answers again", async || heartbeat.ask().await == first).await;
        etcd.kill(0);
        assert_eq!(heartbeat.ask().await, Pulse::Refused);
        etcd.spawn(0);
        let is_in_a_new_term = async || {
            let pulse = heartbeat.ask().await;
            matches!(pulse, Pulse::Answered { leader: 1.., .. }) && pulse != first
        };
        until("it leads again", is_in_a_new_term).await;
    }
}
