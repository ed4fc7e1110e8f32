//! etcd's own robustness validator judges what clients see while the operator works: linearizability, the guarantees of watches, and
//! reads at old revisions. Its driver is in tests/cluster/programs/robustness.

use std::fs;
use std::process::Stdio;
use std::time::Duration;

use k8s_openapi::api::core::v1::Service;
use quorate::api::cluster::MemberStatus;
use quorate::api::condition::{DATA_CONSISTENT, is_true};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;
use tokio::time::sleep;

use crate::faults::harm::{Damage, damage};
use crate::support::{Story, check_target, eventually, measured, story};
use crate::witnesses::verified;

/// The traffic runs for this time before and after the steps.
const MARGIN: Duration = Duration::from_secs(5);

fn driver() -> Command {
    let program = std::env::var("QUORATE_ROBUSTNESS")
        .expect("`cargo verify --full --part robustness` builds the driver");
    let mut command = Command::new(program);
    command.kill_on_drop(true);
    command
}

/// Does not block the thread, which also keeps the driver's list of voters current.
async fn quorate(story: &Story, words: &[&str]) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    let output = command.args(words).args(["-n", &story.namespace]).output().await.unwrap();
    assert!(output.status.success(), "{words:?}: {output:?}");
}

/// What the clients have seen, and the members' logs.
struct Recording(TempDir);

impl Recording {
    /// Creates a cluster, and runs the steps under one of etcd's kinds of traffic.
    async fn of(story: &Story, replicas: u8, traffic: &str, steps: impl Future<Output = ()>) -> Self {
        // The memory limit shortens the log, so that members also copy the database.
        let (access, resources) =
            (json!({"service": {"type": "NodePort"}}), json!({"limits": {"memory": "256Mi"}}));
        story.create(json!({"replicas": replicas, "access": access, "resources": resources})).await;
        story.healthy().await;
        let (directory, identity) = (TempDir::new().unwrap(), story.identity().await);
        let path = |name: &str| directory.path().join(name);
        for (name, content) in
            [("ca.crt", identity.authority), ("tls.crt", identity.certificate), ("tls.key", identity.key)]
        {
            fs::write(path(name), content).unwrap();
        }
        let service: Service = story.api().get("main").await.unwrap();
        let node = story.pod("main-0").await.unwrap().status.unwrap().host_ip.unwrap();
        let service = format!("{node}:{}", service.spec.unwrap().ports.unwrap()[0].node_port.unwrap());
        let line = |name: &str, address: &str| format!("{name} {address} . main.{}.svc\n", story.namespace);
        // A learner refuses at once, and the traffic repeats failed requests without a pause.
        let list_voters = async || {
            let (addresses, mut lines) = (story.addresses().await, line("service", &service));
            for voter in story.status().await.members.iter().filter(|member| !member.joining) {
                lines.extend(addresses.get(&voter.name).map(|address| line(&voter.name, &address.dial)));
            }
            fs::write(path("targets.new"), lines).unwrap();
            fs::rename(path("targets.new"), path("targets")).unwrap();
        };
        list_voters().await;
        let logs = story
            .volume("main-0")
            .await
            .with_file_name(format!("*_{}_main-*/data/member/wal", story.namespace));
        let mut command = driver();
        command.current_dir(&directory).args(["record", "-targets=targets", "-traffic", traffic, "-logs"]);
        let mut recorder = command.arg(logs).arg("run").stdout(Stdio::piped()).spawn().unwrap();
        let mut output = BufReader::new(recorder.stdout.take().unwrap()).lines();
        assert_eq!(output.next_line().await.unwrap().as_deref(), Some("began at revision 1"));
        let mut steps = std::pin::pin!(async {
            sleep(MARGIN).await;
            steps.await;
            sleep(MARGIN).await;
        });
        while tokio::time::timeout(Duration::from_secs(1), &mut steps).await.is_err() {
            list_voters().await;
        }
        kill_process(Pid::from_raw(recorder.id().unwrap().cast_signed()).unwrap(), Signal::TERM).unwrap();
        assert!(recorder.wait().await.unwrap().success());
        Self(directory)
    }

    async fn judge(&self, flags: &[&str]) -> Value {
        let output =
            driver().current_dir(&self.0).arg("judge").args(flags).arg("run").output().await.unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{output:?}");
        println!("{text}");
        serde_json::from_str(text.lines().last().unwrap()).unwrap()
    }

    /// The validator does not judge availability, and calls a check that it has skipped no error.
    async fn assert_legal(&self) {
        let verdict = self.judge(&[]).await;
        for check in ["assumptions", "linearizable", "watch", "serializable"] {
            assert_eq!(verdict[check], "Success", "{verdict}");
        }
        assert!(verdict["writes"].as_u64().unwrap() > 200, "{verdict}");
        let pause = verdict["longestPauseSeconds"].as_f64().unwrap();
        check_target(pause < 30.0, &format!("the clients paused for {pause:.1} s"));
        measured(&format!("etcd's validator: {verdict}"));
        assert_eq!(self.judge(&["-drop-event"]).await["watch"], "Failure");
    }
}

async fn member(story: &Story, role: &str) -> MemberStatus {
    verified(story, 3, &[]).await.members.into_iter().find(|member| member.role == role).unwrap()
}

async fn operate(story: &Story) {
    for replicas in [5, 3] {
        story.patch(json!({"replicas": replicas})).await;
        verified(story, replicas, &[]).await;
    }
    let leader = member(story, "leader").await;
    quorate(story, &["replace", "main", &leader.name]).await;
    verified(story, 3, &[&leader]).await;
    for (role, harm) in [("leader", Damage::Wiped), ("follower", Damage::DatabaseBegun)] {
        let harmed = member(story, role).await;
        damage(story, &harmed.name, &harm, false).await;
        verified(story, 3, &[&harmed]).await;
    }
    quorate(story, &["restart", "main", "--wait"]).await;
    story.patch(json!({"version": "3.7"})).await;
    let is_upgraded =
        |member: &MemberStatus| member.version.as_ref().is_some_and(|version| version.starts_with("3.7"));
    eventually("all members run 3.7", async || {
        let status = story.healthy().await;
        (status.members.iter().all(is_upgraded) && is_true(&status.conditions, DATA_CONSISTENT)).then_some(())
    })
    .await;
}

#[tokio::test]
async fn the_traffic_of_kubernetes_is_legal() {
    story("robust-kubernetes", async |story| {
        Recording::of(story, 3, "kubernetes", operate(story)).await.assert_legal().await;
    })
    .await;
}

#[tokio::test]
async fn traffic_with_leases_is_legal() {
    story("robust-leases", async |story| {
        Recording::of(story, 3, "etcd", operate(story)).await.assert_legal().await;
    })
    .await;
}

/// The control: the validator must notice acknowledged writes that are gone.
#[tokio::test]
async fn the_restore_of_an_older_backup_is_illegal() {
    story("robust-control", async |story| {
        let directory = TempDir::new().unwrap();
        let file = directory.path().join("older.db").display().to_string();
        let restore = async {
            quorate(story, &["backup", "save", "main", &file]).await;
            sleep(MARGIN).await;
            let id = story.status().await.cluster_id.unwrap();
            quorate(story, &["restore", "main", "--from", &file, "--gives-up", &id]).await;
            story.healthy().await;
        };
        // The traffic of Kubernetes panics if the restore removes its key for compactions.
        let verdict = Recording::of(story, 1, "etcd", restore).await.judge(&["-no-logs"]).await;
        assert_eq!(verdict["linearizable"], "Failure", "{verdict}");
    })
    .await;
}
