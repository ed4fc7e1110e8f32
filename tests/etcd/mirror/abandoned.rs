//! L4: the copies of leased keys that a deleted mirror leaves in its target.

use std::process::Command;
use std::time::Duration;

use etcd_client::PutOptions;
use quorate_mirror::agent::status::{AgentPhase, AgentStatus, ProblemReason};
use quorate_mirror::config::MirrorId;
use quorate_mirror::store::checkpoint::Position;
use quorate_real_etcd::programs::until;
use quorate_real_etcd::{Pair, Side};

use super::agent::{problem, status, until_it_says};
use super::{Mirror, alike, checkpoint, ended, held, level, pass};
use crate::fenced_pair::File;

/// A source with two leased keys and one other.
async fn pair() -> Pair {
    let pair = Pair::of("3.6").await;
    let mut source = pair.source.client().await;
    let lease = source.lease_grant(3600, None).await.unwrap().id();
    for key in ["/locks/1", "/locks/2"] {
        source.put(key, "1", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    }
    source.put("/plain", "1", None).await.unwrap();
    pair
}

/// Runs a command against one etcd, and returns its exit code and standard output.
async fn quorate(side: &Side, words: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(words).args(["--endpoints", &side.endpoints()]);
    let output = tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap();
    println!("{words:?}: {}", String::from_utf8_lossy(&output.stderr));
    (output.status.code(), String::from_utf8(output.stdout).unwrap())
}

async fn doctor(side: &Side) -> String {
    quorate(side, &["doctor", "--interval=1s", "--output=json"]).await.1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn released_copies_expire_and_a_recreated_mirror_brings_them_back() {
    let pair = pair().await;
    let mirror = Mirror::start(&pair.source, &pair.target, &[]);
    level(&pair.source, &pair.target).await;
    let (code, printed) = quorate(&pair.target, &["mirror", "release"]).await;
    assert!(code == Some(0) && printed.contains("in a minute at the earliest: 2\n"), "{printed}");
    assert!(matches!(checkpoint(&pair.target).await.unwrap().position, Position::Resync(_)));
    pair.source.etcd.put("/later", "1").await;
    assert_eq!(mirror.ended().await.code, Some(13));

    let mut target = pair.target.client().await;
    for copy in held(&pair.target, "/locks/").await.values() {
        let ttl = target.lease_time_to_live(copy.lease, None).await.unwrap().granted_ttl();
        assert!((3600..=4500).contains(&ttl), "{ttl}");
        // Instead of waiting for an hour.
        target.lease_revoke(copy.lease).await.unwrap();
    }
    assert_eq!(held(&pair.target, "").await.len(), 1);

    pair.target.etcd.put("/of a client", "1").await;
    let mut file = File::of(&pair);
    let agent = Mirror::by_file(&file.path());
    let has_stopped = |said: &AgentStatus| problem(said) == Some(ProblemReason::TargetDiffers);
    until_it_says(&agent, "that a client has written", has_stopped).await;
    assert_eq!(held(&pair.target, "/of a client").await.len(), 1);
    file.change(|config| config.prune = true);
    level(&pair.source, &pair.target).await;
    alike(&pair.source, "", &pair.target, "").await;
    let holding = MirrorId::new("default").unwrap().holding_leases();
    assert!(held(&pair.target, "/locks/").await.values().all(|copy| holding.has(copy.lease)));
    until_it_says(&agent, "that it streams", |status| status.phase == AgentPhase::Streaming).await;
    pass(Duration::from_secs(3)).await;
    assert_eq!(status(&agent).await.unwrap().problem, None, "the expiry is no foreign write");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_copies_of_leased_keys_the_checkpoint_stays() {
    let pair = pair().await;
    assert_eq!(ended(&pair.source, &pair.target, &["--once", "--leases=skip"]).await.code, Some(0));
    let before = checkpoint(&pair.target).await;
    let (code, printed) = quorate(&pair.target, &["mirror", "release"]).await;
    assert!(code == Some(0) && !printed.contains("expire"), "{printed}");
    assert_eq!(checkpoint(&pair.target).await, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_names_the_copies_only_when_no_agent_runs() {
    let (by_flags, mut by_file) = tokio::join!(pair(), pair());
    let file = File::of(&by_file);
    let mirrors = (Mirror::start(&by_flags.source, &by_flags.target, &[]), Mirror::by_file(&file.path()));
    tokio::join!(level(&by_flags.source, &by_flags.target), level(&by_file.source, &by_file.target));
    by_file.target.etcd.snapshot("follower");
    // Longer than an agent may be silent, and nothing is written meanwhile.
    pass(Duration::from_secs(25)).await;
    for side in [&by_flags.target, &by_file.target, &by_file.source] {
        let report = doctor(side).await;
        assert!(report.contains("findings") && !report.contains("mirror"), "{report}");
    }

    drop(mirrors);
    by_file.target.etcd.restore("follower", &[]).await;
    for side in [&by_flags.target, &by_file.target] {
        until("doctor names the copies", async || doctor(side).await.contains("AbandonedCopies")).await;
        let report = doctor(side).await;
        assert!(
            report.contains("2, such as /locks/1, /locks/2.") && report.contains("quorate mirror release"),
            "{report}"
        );
        assert_eq!(quorate(side, &["mirror", "release"]).await.0, Some(0));
        assert!(!doctor(side).await.contains("AbandonedCopies"));
    }
}
