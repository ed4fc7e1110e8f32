//! G-7: the operator's order to stop an etcd that does not serve.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};
use std::{fs, thread};

use quorate_real_etcd::guarded::cluster::{Cluster, Guard, Member};
use quorate_real_etcd::guarded::http;
use quorate_real_etcd::guarded::programs::on_every_minor;
use rustix::process::{Signal, kill_process};
use serde_json::json;

/// Longer than the guard needs to obey.
const OBEYED: Duration = Duration::from_millis(2500);

fn file(member: &Member) -> PathBuf {
    member.state.join("order")
}

/// Writes an order that was given, and expires, this many seconds from now.
fn order(member: &Member, since: i64, until: i64) {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let [since, until] = [since, until].map(|seconds| now.saturating_add_signed(seconds));
    fs::write(
        file(member),
        json!({"cause": "Disk", "since": since, "until": until, "checkSeconds": 1}).to_string(),
    )
    .unwrap();
}

fn start(mut cluster: Cluster) -> (Cluster, Vec<Guard>) {
    for member in &mut cluster.members {
        let metrics = format!("http://{}", quorate_real_etcd::programs::own_addresses()[0]);
        *member = member
            .clone()
            .variable("QUORATE_ORDER_FILE", file(member).display())
            .flag("listen-metrics-urls", metrics);
    }
    let guards = cluster.members.iter().map(Member::start).collect();
    // The first member serves only once the second one runs, whose client port may have no HTTP.
    cluster.members[0].wait_until_serving();
    (cluster, guards)
}

#[test]
fn only_a_current_order_stops_etcd_and_only_if_it_does_not_serve() {
    on_every_minor(|minor| {
        let (cluster, mut guards) = start(Cluster::new(minor, 2));
        let member = &cluster.members[0];
        let other = guards.pop().unwrap();
        order(member, 1, 60);
        thread::sleep(OBEYED);
        assert_eq!(http::count(member.client, 'x'), Ok(0), "it serves");
        fs::write(file(member), "").unwrap();
        drop(other);
        for (since, until) in [(-60, 60), (1, -1)] {
            order(member, since, until);
            thread::sleep(OBEYED);
            assert!(!guards[0].log().contains("it is stopped"), "an order from {since} s until {until} s");
        }
        order(member, 1, 60);
        let ended = guards.pop().unwrap().wait();
        assert_eq!(
            (&ended.report["signal"], &ended.report["disconnected"]),
            (&json!(15), &json!(true)),
            "{ended:#?}"
        );
        assert!(
            !ended.log.contains("is killed"),
            "an etcd that closes its ports is not killed: {}",
            ended.log
        );
    });
}

#[test]
fn an_etcd_that_hangs_is_killed_and_its_end_counts_as_requested() {
    let (cluster, mut guards) = start(Cluster::new("3.6", 2));
    let guard = guards.pop().unwrap();
    kill_process(guard.etcd(), Signal::STOP).unwrap();
    order(&cluster.members[1], 1, 60);
    let ended = guard.wait();
    assert!(ended.log.contains("is killed"), "{}", ended.log);
    assert_eq!(
        (&ended.report["signal"], &ended.report["disconnected"]),
        (&json!(15), &json!(true)),
        "{ended:#?}"
    );
}

#[test]
fn a_connection_without_a_handshake_does_not_keep_the_clients_at_a_grpc_server() {
    let mut cluster = Cluster::new("3.6", 2);
    let gateway = format!("http://{}", quorate_real_etcd::programs::own_addresses()[0]);
    cluster.members[1] = cluster.members[1].clone().flag("listen-client-http-urls", gateway);
    let (cluster, mut guards) = start(cluster);
    let member = &cluster.members[1];
    let guard = guards.pop().unwrap();
    let _silent = std::net::TcpStream::connect(member.client).unwrap();
    drop(guards);
    order(member, 1, 60);
    let ended = guard.wait();
    assert!(ended.log.contains("may still have clients"), "{}", ended.log);
}
