//! Sides that have changed: rolled back, restored, emptied, or upgraded; and edited keys of the mirror. The mirror must
//! not delete or overwrite anything on a guess.

use quorate_mirror::config::MirrorId;
use quorate_real_etcd::programs::until;
use quorate_real_etcd::{Pair, Settings, Side};

use super::copies::at_target;
use super::{Mirror, alike, checkpoint, delete_below, ended, held, level};
use crate::judge::judge;

/// The plan's hash after `--resync=` in the mirror's output.
pub(super) fn plan(said: &str) -> String {
    let (_, after) = said.split_once("--resync=").unwrap_or_else(|| panic!("no plan: {said}"));
    after.chars().take_while(|letter| letter.is_ascii_alphanumeric() || *letter == '-').collect()
}

/// Cases 15 and 16: a mirror stops if the source has less than it has already copied, whatever the reason.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_that_was_set_back_is_not_copied_unasked() {
    for how in ["set back", "restored", "restored above the checkpoint", "restored with a bump", "emptied"] {
        let mut pair = Pair::of("3.6").await;
        pair.source.etcd.fill("/k", 200, 10).await;
        pair.source.etcd.keep("copy").await;
        pair.source.etcd.snapshot("snapshot");
        for number in 0..100 {
            pair.source.etcd.put("/only-copy", number.to_string()).await;
        }
        let mirror = Mirror::start(&pair.source, &pair.target, &[]);
        level(&pair.source, &pair.target).await;
        mirror.kill();
        match how {
            "set back" => pair.source.etcd.put_back("copy").await,
            "emptied" => pair.source.etcd.empty().await,
            "restored with a bump" => {
                let flags = ["--bump-revision", "1000000", "--mark-compacted"];
                pair.source.etcd.restore("snapshot", &flags).await;
            }
            _ => pair.source.etcd.restore("snapshot", &[]).await,
        }
        if how == "restored above the checkpoint" {
            // Fewer raft entries than before, but more revisions than the checkpoint.
            for _ in 0..2 {
                pair.source.etcd.fill("/again", 50, 10).await;
            }
            let mut client = pair.source.client().await;
            for _ in 0..60 {
                client.put("/again", "x", None).await.unwrap();
            }
        }
        let before = held(&pair.target, "").await;
        let refused = ended(&pair.source, &pair.target, &["--once"]).await;
        assert_eq!(refused.code, Some(11), "{how}: {}", refused.said);
        assert_eq!(held(&pair.target, "").await, before, "{how}: the target was changed");
        if how == "set back" {
            let counts = "put 0 keys, overwrite 0 and delete 1";
            assert!(refused.said.contains(counts), "{}", refused.said);
        }
        let wrong = ended(&pair.source, &pair.target, &["--once", "--resync=000000000000"]).await;
        assert_eq!(wrong.code, Some(11), "{how}: another plan permits nothing");
        assert_eq!(held(&pair.target, "").await, before, "{how}: the target was changed");
        // A user has checked the plan, and approves it.
        let permitted = format!("--resync={}", plan(&refused.said));
        let done = ended(&pair.source, &pair.target, &["--once", &permitted]).await;
        assert_eq!(done.code, Some(0), "{how}: {}", done.said);
        alike(&pair.source, "", &pair.target, "").await;
    }
}

/// The same while the mirror is running.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_that_is_set_back_under_a_running_mirror_stops_it() {
    let mut pair = Pair::of("3.6").await;
    pair.source.etcd.fill("/k", 200, 10).await;
    pair.source.etcd.keep("copy").await;
    pair.source.etcd.fill("/later", 200, 10).await;
    let mut mirror = Mirror::start(&pair.source, &pair.target, &[]);
    level(&pair.source, &pair.target).await;
    let before = held(&pair.target, "").await;
    pair.source.etcd.put_back("copy").await;
    pair.source.etcd.put("/new", "1").await;
    mirror.says("SourceRewound").await;
    assert_eq!(held(&pair.target, "").await, before, "the target was changed");
}

/// The source's counters pass their old values again: after the mirror has stopped, or before it has looked.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_that_was_set_back_and_written_again_needs_an_approval() {
    for how in ["seen", "unseen", "unseen and compacted"] {
        let mut pair = Pair::of("3.6").await;
        pair.source.etcd.put("/shop/a", "1").await;
        pair.source.etcd.keep("copy").await;
        assert_eq!(ended(&pair.source, &pair.target, &["--once"]).await.code, Some(0));
        for name in 'b'..='g' {
            pair.source.etcd.put(format!("/shop/{name}"), "only copy").await;
        }
        assert_eq!(ended(&pair.source, &pair.target, &["--once"]).await.code, Some(0));
        let before = held(&pair.target, "").await;
        pair.source.etcd.put_back("copy").await;
        if how == "seen" {
            assert_eq!(ended(&pair.source, &pair.target, &["--once"]).await.code, Some(11));
        }
        for number in 0..30 {
            pair.source.etcd.put(format!("/other/{number}"), "1").await;
        }
        if how != "unseen" {
            pair.source.etcd.compact().await;
        }
        let refused = ended(&pair.source, &pair.target, &["--once"]).await;
        assert_eq!(refused.code, Some(11), "{how}: {}", refused.said);
        assert!(refused.said.contains("delete 6 (/shop/b, /shop/c"), "{how}: {}", refused.said);
        assert_eq!(held(&pair.target, "").await, before, "{how}: the target was changed");
        println!("{how}: {}", refused.said.lines().last().unwrap());
        let approval = format!("--resync={}", plan(&refused.said));
        let done = ended(&pair.source, &pair.target, &["--once", &approval]).await;
        assert_eq!(done.code, Some(0), "{how}: {}", done.said);
        alike(&pair.source, "", &pair.target, "").await;
        assert_eq!(at_target("lost", &pair.target).said.matches("= only%20copy").count(), 6, "{how}");
        assert_eq!(ended(&pair.source, &pair.target, &["--once"]).await.code, Some(0), "{how}");
    }
}

/// As if it had been made anew: most likely a mistake, or the wrong source.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_source_deletes_nothing() {
    let Pair { source, target } = &Pair::of("3.6").await;
    source.etcd.fill("/k", 50, 10).await;
    assert_eq!(ended(source, target, &["--once"]).await.code, Some(0));
    delete_below(source, "/").await;
    // The oldest remaining revision could still be watched from.
    source.etcd.put("/k", "1").await;
    delete_below(source, "/").await;
    source.etcd.compact().await;
    let refused = ended(source, target, &["--once"]).await;
    assert_eq!(refused.code, Some(12), "{}", refused.said);
    assert_eq!(held(target, "").await.len(), 50);
    source.etcd.put("/one", "1").await;
    assert_eq!(ended(source, target, &["--once"]).await.code, Some(12), "only an approval ends the stop");
    let other = Side::start(Settings::of("3.6")).await;
    let refused = ended(&other, target, &["--once"]).await;
    assert_eq!(refused.code, Some(11), "{}", refused.said);
    assert_eq!(held(target, "").await.len(), 50);
}

/// Case 17: the checkpoint is restored together with its data.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_target_that_is_set_back_gets_what_it_lost_with_and_without_a_running_mirror() {
    let mut pair = Pair::of("3.6").await;
    pair.source.etcd.fill("/k", 200, 10).await;
    assert_eq!(ended(&pair.source, &pair.target, &["--once"]).await.code, Some(0));
    pair.target.etcd.keep("copy").await;
    for compacted in [false, true] {
        pair.source.etcd.fill("/k", 100, 20).await;
        pair.source.etcd.delete("/k00150").await;
        let mirror = Mirror::start(&pair.source, &pair.target, &[]);
        level(&pair.source, &pair.target).await;
        if compacted {
            pair.source.etcd.compact().await;
            mirror.kill();
            pair.target.etcd.put_back("copy").await;
            let _mirror = Mirror::start(&pair.source, &pair.target, &[]);
            level(&pair.source, &pair.target).await;
        } else {
            pair.target.etcd.put_back("copy").await;
            level(&pair.source, &pair.target).await;
        }
        alike(&pair.source, "", &pair.target, "").await;
    }
}

/// Case 32, with and without a running mirror.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_does_not_continue_from_an_edited_checkpoint() {
    let pair = Pair::of("3.6").await;
    let key = MirrorId::new("default").unwrap().key("checkpoint");
    pair.source.etcd.fill("/k", 200, 10).await;
    assert_eq!(ended(&pair.source, &pair.target, &["--once"]).await.code, Some(0));
    let good = checkpoint(&pair.target).await.unwrap().text();
    let text = String::from_utf8(good.clone()).unwrap();
    let revision = checkpoint(&pair.target).await.unwrap().position.revision();
    let with =
        |other: i64| text.replace(&format!("\"revision\":{revision}"), &format!("\"revision\":{other}"));
    let counted = text.replace("\"counter\":", "\"counter\":1");
    for edited in [with(revision - 1), with(revision + 1_000), counted, "garbage".to_owned(), String::new()] {
        pair.target.etcd.put(key.clone(), edited.clone()).await;
        let before = held(&pair.target, "").await;
        let refused = ended(&pair.source, &pair.target, &["--once"]).await;
        assert_eq!(refused.code, Some(16), "{edited}: {}", refused.said);
        assert_eq!(held(&pair.target, "").await, before);
        pair.target.etcd.put(key.clone(), good.clone()).await;
        // The former value is valid again, whatever its own revision is now.
        pair.source.etcd.put("/k00001", edited.clone()).await;
        let mut mirror = Mirror::start(&pair.source, &pair.target, &[]);
        level(&pair.source, &pair.target).await;
        let running = checkpoint(&pair.target).await.unwrap().text();
        pair.target.etcd.put(key.clone(), "garbage").await;
        pair.source.etcd.put("/meanwhile", edited.clone()).await;
        mirror.says("Checkpoint").await;
        let meanwhile = held(&pair.target, "/meanwhile").await.into_values().next();
        assert_ne!(meanwhile.map(|held| held.value), Some(edited.into_bytes()), "it was built on");
        // Once the value is restored, the mirror continues without a restart.
        pair.target.etcd.put(key.clone(), running).await;
        level(&pair.source, &pair.target).await;
        mirror.kill();
        pair.target.etcd.put(key.clone(), good.clone()).await;
    }
    // The same if it is gone.
    pair.target.etcd.delete(key.clone()).await;
    let refused = ended(&pair.source, &pair.target, &["--once"]).await;
    assert!(refused.code == Some(16) && refused.said.contains("gone"), "{}", refused.said);
    pair.target.etcd.put(key.clone(), good).await;
    assert_eq!(ended(&pair.source, &pair.target, &["--once"]).await.code, Some(0), "cured");
    let mirror = Mirror::start(&pair.source, &pair.target, &[]);
    pair.source.etcd.put("/with", "1").await;
    level(&pair.source, &pair.target).await;
    pair.target.etcd.delete(key).await;
    pair.source.etcd.put("/without", "1").await;
    assert_eq!(mirror.terminate().await.code, Some(0));
    assert!(held(&pair.target, "/without").await.is_empty(), "nothing is written without a checkpoint");
}

/// Case 33: if the target was emptied, including the mirror's keys, it is not silently filled again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_target_that_loses_everything_under_a_running_mirror_stops_it() {
    let pair = Pair::of("3.6").await;
    pair.source.etcd.fill("/k", 200, 10).await;
    let mut mirror = Mirror::start(&pair.source, &pair.target, &[]);
    level(&pair.source, &pair.target).await;
    let everything = etcd_client::DeleteOptions::new().with_all_keys();
    pair.target.client().await.delete("", Some(everything)).await.unwrap();
    pair.source.etcd.put("/k00001", "new").await;
    until("it has seen that", async || !mirror.is_running() || mirror.said().contains("stopped")).await;
    assert!(held(&pair.target, "").await.is_empty(), "something was written into the emptied target");
    assert!(mirror.said().contains("CheckpointLost"), "it says why in other words: {}", mirror.said());
}

/// Case 34.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_sides_are_upgraded_under_a_running_mirror() {
    let three = || Settings::of("3.5").members(3).flag("snapshot-count", 10);
    let mut pair = Pair::start(three(), three()).await;
    pair.source.etcd.fill("/k/", 500, 10).await;
    let mirror = Mirror::start(&pair.source, &pair.target, &["--prefix", "/k/"]);
    level(&pair.source, &pair.target).await;
    for minor in ["3.6", "3.7"] {
        for member in 0..3 {
            pair.source.etcd.upgrade(member, minor).await;
            pair.source.etcd.put(format!("/k/{minor}"), member.to_string()).await;
            level(&pair.source, &pair.target).await;
            pair.target.etcd.upgrade(member, minor).await;
            pair.source.etcd.put(format!("/k/{minor}"), format!("{member} target")).await;
            level(&pair.source, &pair.target).await;
        }
        pair.source.etcd.is_all(minor).await;
        // A key that only the target has, outside of the mirrored prefix.
        pair.target.etcd.is_all(minor).await;
    }
    alike(&pair.source, "/k/", &pair.target, "/k/").await;
    assert_eq!(mirror.metric("resyncs_total").await, 0.0);
}

/// Case 34: etcd before 3.4.31, 3.5.13 and 3.6.2 may report progress before it sends the events.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_too_old_for_its_progress_is_named_and_not_believed() {
    let pair = Pair::of("3.6").await;
    let version: &'static str =
        pair.source.client().await.status().await.unwrap().version().to_owned().leak();
    assert_eq!(version.len(), 6, "{version}");
    pair.source.proxies[0].rewrite(version, "3.4.24");
    let recorded = [pair.source.etcd.record().await, pair.target.etcd.record().await];
    let mut mirror = Mirror::start(&pair.source, &pair.target, &["--prefix", "/a/"]);
    mirror.says("3.4.24").await;
    pair.source.etcd.put("/a/1", "1").await;
    alike(&pair.source, "/a/", &pair.target, "/a/").await;
    let reached = checkpoint(&pair.target).await.unwrap().position.revision();
    for _ in 0..1_200 {
        pair.source.client().await.put("/elsewhere", "x", None).await.unwrap();
    }
    super::pass(std::time::Duration::from_secs(3)).await;
    let now = checkpoint(&pair.target).await.unwrap().position.revision();
    assert_eq!(now, reached, "the checkpoint was moved by progress");
    let histories = (recorded[0].all(&pair.source.etcd).await, recorded[1].all(&pair.target.etcd).await);
    let mine = |key: &[u8]| key.starts_with(b"/a/");
    judge(&histories.0, &histories.1, |key| mine(key).then(|| key.to_vec()), mine);
}
