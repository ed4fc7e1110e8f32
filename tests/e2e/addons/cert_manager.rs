//! cert-manager issues and renews the certificates of the example.

use std::time::{Duration, Instant};

use quorate_pair::programs::Running;

use super::{apply, install, read};
use crate::support::{Story, eventually, kubectl, measured, story};

/// Long enough for a kubelet, which may take 90 s to update a Secret's files.
const LIFETIME: Duration = Duration::from_secs(150);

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

async fn healthy(story: &Story) {
    let is_healthy =
        async || story.cluster_named("own").await.status?.summary.filter(|summary| summary == "Healthy");
    eventually("own is Healthy", is_healthy).await;
}
