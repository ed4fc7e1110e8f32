//! cert-manager issues and renews the certificates of the example.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::ResourceExt;
use quorate_client::handshake::{Handshake, probe};
use quorate_real_etcd::programs::Running;

use super::{apply, install, read};
use crate::support::{Story, eventually, kubectl, measured, pod_is_ready, story};

/// Long enough for a kubelet, which may take 90 s to update a Secret's files.
const LIFETIME: Duration = Duration::from_secs(150);
const CA_LIFETIME: Duration = Duration::from_secs(270);
/// Long enough for the new CA to reach the Secrets, and for three restarts.
const CA_INTERVAL: Duration = Duration::from_secs(90);
const RENEWALS: usize = 3;

#[tokio::test]
async fn a_cluster_outlives_its_first_certificates() {
    story("cert-manager", async |story| {
        let _controller = Running::start(install("cert-manager").arg(&story.namespace));
        let short = format!("duration: {}s\n  renewBefore: 2m", LIFETIME.as_secs());
        let example = read("deploy/examples/cert-manager.yaml");
        apply(story, &read("deploy/examples/cluster-own-certificates.yaml"));
        apply(
            story,
            &example
                .replace(".default.", &format!(".{}.", story.namespace))
                .replace("duration: 2160h\n  renewBefore: 1080h", &short),
        );
        healthy(story).await;

        let get = |what: &str, fields: &str| {
            kubectl(&["get", what, "-n", &story.namespace, "-o", &format!("jsonpath={{.items[*]{fields}}}")])
        };
        let starts = || get("pods", ".status.containerStatuses[*].state.running.startedAt");
        let (before, begun, mut written) = (starts(), Instant::now(), 0);
        while begun.elapsed() < LIFETIME + Duration::from_secs(10) {
            // Each write has a new connection, with the current certificate.
            story.write_to("own", &format!("key-{written}-"), 1).await;
            written += 1;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        healthy(story).await;
        assert_eq!(starts(), before, "a member has restarted");
        // Only new connections show that peers have renewed certificates.
        story.delete_pod("own-1").await;
        story.pod_ready("own-1").await;
        healthy(story).await;
        let ctl = ["ctl", "own", "-n", &story.namespace, "--", "get", "--prefix", "--keys-only", "key-"];
        let (code, keys, errors) = crate::support::quorate(&ctl);
        assert_eq!((code, keys.matches("key-").count()), (Some(0), written), "{errors}");
        let revisions = get("certificates", ".status.revision");
        measured(&format!(
            "cert-manager: {written} writes and no restart; revisions of the certificates: {revisions}"
        ));
    })
    .await;
}

/// etcd reads `ca.crt` only when it starts, and refuses all new connections once the CA that it has loaded has expired.
#[tokio::test]
async fn no_new_connection_fails_while_cas_that_live_for_minutes_are_renewed() {
    story("cert-manager-ca", async |story| {
        let _controller = Running::start(install("cert-manager").arg(&story.namespace));
        let lives = |life: Duration, interval: Duration| {
            format!("duration: {}s\n  renewBefore: {}s", life.as_secs(), life.saturating_sub(interval).as_secs())
        };
        let example = read("deploy/examples/cert-manager.yaml")
            .replace(".default.", &format!(".{}.", story.namespace))
            .replace("duration: 87600h", &lives(CA_LIFETIME, CA_INTERVAL))
            // A Secret gets the renewed CA only with a new certificate.
            .replace("duration: 2160h\n  renewBefore: 1080h", &lives(CA_LIFETIME, Duration::from_secs(20)));
        apply(story, &read("deploy/examples/cluster-own-certificates.yaml"));
        apply(story, &example);
        healthy(story).await;

        let (begun, mut written, mut connections) = (Instant::now(), 0, 0);
        let (mut cas, mut all_pods) = (BTreeSet::new(), BTreeSet::new());
        let mut before_last_renewal = None;
        loop {
            let secret: Secret = story.api().get("own-server").await.unwrap();
            cas.insert(secret.data.unwrap().remove("ca.crt").unwrap().0);
            let (serving, accepted) = connect_to_each_member(story).await;
            connections += accepted;
            story.write_to("own", &format!("key-{written}-"), 1).await;
            written += 1;
            all_pods.extend(serving.iter().cloned());
            if cas.len() > RENEWALS {
                let former: &BTreeSet<String> = before_last_renewal.get_or_insert_with(|| all_pods.clone());
                if begun.elapsed() > CA_LIFETIME && serving.difference(former).count() == 3 {
                    break;
                }
            }
            assert!(begun.elapsed() < CA_LIFETIME * 2, "{} CAs, and {} Pods", cas.len(), all_pods.len());
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        healthy(story).await;
        // The CAs for clients and for peers reach their Secrets at different times, and each may restart a member.
        let restarts = all_pods.len() - 3;
        assert!(restarts <= 3 * 2 * cas.len(), "{restarts} restarts for {} CAs", cas.len());
        let ctl = ["ctl", "own", "-n", &story.namespace, "--", "get", "--prefix", "--keys-only", "key-"];
        let (code, keys, errors) = crate::support::quorate(&ctl);
        assert_eq!((code, keys.matches("key-").count()), (Some(0), written), "{errors}");
        measured(&format!(
            "cert-manager: {} renewals of the CAs, {restarts} restarts, {connections} new connections and {written} writes",
            cas.len() - 1
        ));
    })
    .await;
}

/// Opens a new connection to each Pod that clients can reach. Returns the UIDs of these Pods, and how many connections succeeded.
async fn connect_to_each_member(story: &Story) -> (BTreeSet<String>, usize) {
    let serving_uid = async |name: &str| {
        let pod: Pod = story.pod(name).await?;
        if pod_is_ready(&pod) && pod.metadata.deletion_timestamp.is_none() { pod.uid() } else { None }
    };
    let identity = story.identity_of("own").await;
    let (mut serving, mut accepted) = (BTreeSet::new(), 0);
    for name in ["own-0", "own-1", "own-2"] {
        let Some(uid) = serving_uid(name).await else { continue };
        let Some(address) = story.addresses_of("own").await.remove(name) else { continue };
        match probe(&address, &identity).await {
            Handshake::Accepted(_) => accepted += 1,
            // Its restart has begun meanwhile.
            _ if serving_uid(name).await.as_ref() != Some(&uid) => continue,
            failure @ (Handshake::UnknownAuthority
            | Handshake::WrongName(_)
            | Handshake::InvalidCertificate(_)
            | Handshake::Failed(_)) => {
                panic!("a new connection to {name} has failed: {failure:?}")
            }
        }
        serving.insert(uid);
    }
    (serving, accepted)
}

async fn healthy(story: &Story) {
    let is_healthy =
        async || story.cluster_named("own").await.status?.summary.filter(|summary| summary == "Healthy");
    eventually("own is Healthy", is_healthy).await;
}
