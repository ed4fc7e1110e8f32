//! A backup in the place of a cluster's data: the operator crashes after each of its writes in turn, and the consent counts
//! once and for one cluster.

use std::sync::{Arc, Mutex};

use quorate_plan::invariants::checked_plan;
use serde_json::json;

use super::apiserver::{text, uid_of};
use super::operator::{Fault, Moment, Operator, lock};
use super::story::{Act, formed, run_story_from, spec};
use super::{World, kubelet};

/// In so many passes the members stop, and the restored cluster grows to its size.
const TO_SLEEP: u64 = 30;
const TO_GROW: u64 = 60;

/// The world after these acts, and what has happened in it.
fn after(world: &World, acts: &[Act]) -> (World, String) {
    let (report, world) = run_story_from(world.clone(), acts, checked_plan);
    let (world, journal) = (lock(&world).clone(), report.journal.join("\n"));
    assert_eq!(report.violation, None, "{journal}");
    (world, journal)
}

fn cluster_id(world: &World) -> String {
    text(world.cluster().unwrap(), "/status/clusterID").unwrap()
}

/// Every write of `Act::Work(passes)`: the number of passes before it, and its number in its own.
fn writes(world: &World, passes: u64) -> Vec<(u64, usize)> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let world = Arc::new(Mutex::new(world.clone()));
        let (mut operator, mut all) = (Operator::new("A", &world, checked_plan), Vec::new());
        for pass in 0..passes {
            operator.passes(None).await;
            all.extend((1..=operator.writes()).map(|write| (pass, write)));
            kubelet::wait(&mut lock(&world), 1000);
        }
        all
    })
}

#[test]
fn a_restore_ends_wherever_the_operator_crashes() {
    let (stopping, _) = after(&formed(3, "3.6", false), &[Act::Put, Act::Asleep(true)]);
    let wake = [Act::Work(TO_SLEEP), Act::BeginAgain];
    let (waking, _) = after(&stopping, &wake);
    for (begin, passes, rest) in [(&stopping, TO_SLEEP, &wake[..]), (&waking, TO_GROW, &[][..])] {
        let all = writes(begin, passes);
        assert!(all.len() > 3, "{all:?}");
        for (pass, write) in all {
            let crash =
                [Act::Work(pass), Act::Pass(0, Some(Fault::Crash(Moment::Counted(write)))), Act::Wait(1000)];
            let (mut end, journal) = after(begin, &[&crash[..], rest, &[Act::Settle]].concat());
            assert!(journal.lines().any(|line| line.ends_with("A crashes")), "no crash:\n{journal}");
            assert_ne!(cluster_id(&end), cluster_id(&stopping), "{journal}");
            assert!(end.api.all("Pod").any(kubelet::starts_from_backup), "it began empty:\n{journal}");
            assert!(end.put(), "it takes no write:\n{journal}");
            // Three former ones and three new ones: a second restore would have left more.
            assert_eq!(end.api.all("PersistentVolumeClaim").count(), 6, "{journal}");
            for claim in stopping.api.all("PersistentVolumeClaim") {
                let data = end.disks.get(uid_of(claim)).and_then(|disk| disk.data.data.as_deref());
                assert_eq!(
                    data.map(|data| data.cluster.to_string()),
                    Some(cluster_id(&stopping)),
                    "{journal}"
                );
            }
        }
    }
}

#[test]
fn a_restore_that_is_applied_again_or_names_another_cluster_gives_nothing_up() {
    let first = formed(1, "3.6", false);
    let sleep = [Act::Put, Act::Asleep(true), Act::Work(TO_SLEEP)];
    let (restored, _) = after(&after(&first, &sleep).0, &[Act::BeginAgain, Act::Settle]);
    assert_ne!(cluster_id(&restored), cluster_id(&first));
    for (world, named) in [(&restored, cluster_id(&first)), (&first, cluster_id(&restored))] {
        let (mut asleep, _) = after(world, &sleep);
        spec(&mut asleep, "startFrom", json!({"store": {"claimName": "backups"}, "givesUp": named}));
        let (end, journal) = after(&asleep, &[Act::Asleep(false), Act::Settle]);
        assert_eq!(cluster_id(&end), cluster_id(world), "{journal}");
    }
}
