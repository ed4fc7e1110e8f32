//! The README's mirror is switched under an application that follows its Secret (`tests/cluster/programs/clients/application`).

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use k8s_openapi::api::core::v1::{Pod, Secret, Service};
use kube::api::{DeleteParams, ListParams};
use kube::runtime::{WatchStreamExt as _, watcher};
use quorate::api::mirror::EtcdMirrorStatus;
use serde::Deserialize;
use serde_json::json;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use super::{change_of, says, until_of};
use crate::faults::harm::network_of;
use crate::support::{Story, eventually, full, kubectl, measured, story};

const SITES: [&str; 2] = ["south", "north"];

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Findings {
    site: String,
    written: usize,
    lost: usize,
    is_cache_right: bool,
    lists: usize,
    tokens: usize,
    expire_early: Vec<String>,
    acquisitions: usize,
    overlaps: Vec<String>,
}

struct Application {
    program: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Application {
    /// Starts it in the network of a node, where Services answer.
    async fn start(story: &Story, secret: &Path) -> Self {
        let node = story.pod("main-0").await.unwrap().spec.unwrap().node_name.unwrap();
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", network_of(&node))).arg("application").arg(secret);
        for cluster in ["main", "standby"] {
            let address =
                story.api::<Service>().get(cluster).await.unwrap().spec.unwrap().cluster_ip.unwrap();
            command.arg(format!("{cluster}.{}.svc={address}", story.namespace));
        }
        let mut program =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        Self { output: BufReader::new(program.stdout.take().unwrap()).lines(), program }
    }

    /// Waits until it works at this site, and checks what holds after a failover, too.
    async fn check(&mut self, site: &str) -> Findings {
        let found = eventually(&format!("the application writes and watches at {site}"), async || {
            self.program.stdin.as_mut().unwrap().write_all(b"\n").await.unwrap();
            let line = self.output.next_line().await.unwrap().unwrap();
            serde_json::from_str::<Option<Findings>>(&line).unwrap().filter(|found| found.site == site)
        })
        .await;
        assert!(found.is_cache_right && found.expire_early.is_empty(), "{found:?}");
        found
    }
}

/// Keeps `link` pointing to the files of the Secret, as a kubelet does.
async fn mount(story: &Story, link: &Path) {
    let named = watcher::Config::default().fields("metadata.name=dc-active");
    let mut secrets = watcher(story.api::<Secret>(), named).default_backoff().applied_objects().boxed();
    while let Some(secret) = secrets.try_next().await.unwrap() {
        let files = link.with_extension(secret.metadata.resource_version.unwrap());
        std::fs::create_dir_all(&files).unwrap();
        for (name, content) in secret.data.unwrap_or_default() {
            std::fs::write(files.join(name), content.0).unwrap();
        }
        std::os::unix::fs::symlink(&files, link.with_extension("new")).unwrap();
        std::fs::rename(link.with_extension("new"), link).unwrap();
    }
}

async fn is_active(story: &Story, site: &str) {
    let is_so = |status: &EtcdMirrorStatus| status.source.as_deref() == Some(site) && says("Healthy")(status);
    until_of(story, "dc", &format!("follows {site}"), is_so).await;
}

async fn switch_and_fail_over(story: &Story, secret: &Path) {
    let switchovers = if full() { 20 } else { 2 };
    let mut application = Application::start(story, secret).await;
    while application.check(SITES[0]).await.tokens == 0 {}
    for round in 1..=switchovers {
        let site = SITES[round % 2];
        change_of(story, "dc", json!({"active": site})).await;
        if round % 2 == 0 {
            tokio::time::sleep(Duration::from_millis(rand::random_range(0..4000))).await;
            let agents = ListParams::default().labels("quorate.dev/mirror=dc");
            let at_once = DeleteParams::default().grace_period(0);
            story.api::<Pod>().delete_collection(&at_once, &agents).await.unwrap();
        }
        is_active(story, site).await;
        if round == 1 && full() {
            let is_taken = async || (application.check(site).await.acquisitions > 1).then_some(());
            eventually("the lock is free at the new site", is_taken).await;
        }
        let found = application.check(site).await;
        assert!(found.lost == 0 && found.overlaps.is_empty() && found.acquisitions > 0, "{found:?}");
    }
    let before = application.check(SITES[0]).await;

    story.patch(json!({"state": "Hibernated"})).await;
    let offered = until_of(story, "dc", "offers a failover", |status| status.failover.is_some()).await;
    change_of(story, "dc", json!({"active": SITES[1], "givesUp": offered.failover})).await;
    let after = application.check(SITES[1]).await;
    measured(&format!(
        "{switchovers} switchovers lost none of {} writes, and a lock had {} holders in turn; a failover lost {}; {} keys kept their TTL, \
         and a watcher listed {} times and missed nothing",
        before.written, before.acquisitions, after.lost, after.tokens, after.lists
    ));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_shortest_mirror_is_switched_by_one_edit_and_its_application_loses_nothing() {
    story("shortest", async |story| {
        for file in ["cluster", "mirror-to-standby"] {
            kubectl(&["apply", "-n", &story.namespace, "-f", &format!("deploy/examples/{file}.yaml")]);
        }
        is_active(story, SITES[0]).await;
        let directory = TempDir::new().unwrap();
        let secret = directory.path().join("secret");
        tokio::select! {
            () = mount(story, &secret) => unreachable!("a watcher goes on for ever"),
            () = switch_and_fail_over(story, &secret) => {}
        }
    })
    .await;
}
