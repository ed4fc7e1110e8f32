//! Faults that leave a member alive. What counts is what the worst client sees meanwhile.

use std::time::Duration;

use etcd_client::Client as Etcd;
use k8s_openapi::api::core::v1::Event;
use kube::api::ListParams;
use serde_json::json;

use super::clients::Clients;
use super::disk::{Device, starve};
use super::harm::{self, Link};
use crate::support::{Story, eventually, measured, processes, story, story_alone};

/// How long a fault lasts: longer than the clients' leases.
const LASTS: Duration = Duration::from_secs(40);
/// From this time on the median write is measured.
const SETTLED: Duration = Duration::from_secs(30);
/// A fault that comes and goes does so after this time.
const TURN: Duration = Duration::from_secs(8);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Illness {
    DiskStalls,
    DiskIsSlow,
    DiskFails,
    ReadOnly,
    CpuStarved,
    Hangs,
    CutOff,
    CutOneWay,
    CutFromOne,
    ComesAndGoes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    Leader,
    Follower,
}

impl Illness {
    pub(super) const fn words(self, role: Role) -> &'static str {
        macro_rules! of {
            ($text:literal) => {
                match role {
                    Role::Leader => concat!("leader: ", $text),
                    Role::Follower => concat!("follower: ", $text),
                }
            };
        }
        match self {
            Self::DiskStalls => of!("disk stalls"),
            Self::DiskIsSlow => of!("disk takes 8 writes a second"),
            Self::DiskFails => of!("I/O errors"),
            Self::ReadOnly => of!("file system turns read-only"),
            Self::CpuStarved => of!("20 ms of CPU a second"),
            Self::Hangs => of!("etcd hangs"),
            Self::CutOff => of!("cut from its peers"),
            Self::CutOneWay => of!("receives nothing from its peers"),
            Self::CutFromOne => of!("cut between the leader and one follower only"),
            Self::ComesAndGoes => of!("disk stalls for 8 s, three times"),
        }
    }

    /// Whether the volume is of no use afterwards.
    pub(super) const fn is_permanent(self) -> bool {
        matches!(self, Self::DiskFails | Self::ReadOnly)
    }

    /// Causes the fault, and ends it. `other` leads if `member` does not. Returns the median write from [`SETTLED`] on.
    pub(super) async fn strike(
        self,
        story: &Story,
        (member, other): (&str, &str),
        clients: Option<&Clients>,
    ) -> Option<u64> {
        let (device, link) = (Device::of(story, member).await, Link::of(story, member).await);
        let peers = harm::peers_of(story, member).await;
        let mut stall = None;
        match self {
            Self::DiskStalls => stall = Some(device.stall()),
            Self::DiskFails => device.fail(),
            Self::ReadOnly => device.make_read_only(),
            Self::Hangs => harm::signal_etcd(story, member, "-STOP").await,
            Self::CutOff => link.cut(&peers),
            Self::CutOneWay => link.deafen(&peers),
            Self::CutFromOne => link.cut(&[Link::of(story, other).await.address]),
            Self::DiskIsSlow | Self::CpuStarved | Self::ComesAndGoes => {}
        }
        let (begun, mut has_settled) = (tokio::time::Instant::now(), false);
        while begun.elapsed() < LASTS {
            // A new container or Pod gets the same limits.
            self.limit(story, member, &device, true).await;
            if self == Self::ComesAndGoes {
                let stalls = (begun.elapsed().as_secs() / TURN.as_secs()).is_multiple_of(2);
                stall = stalls.then(|| stall.take().unwrap_or_else(|| device.stall()));
            }
            if begun.elapsed() >= SETTLED && !std::mem::replace(&mut has_settled, true) {
                clients.map(Clients::report);
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        let median = clients.and_then(|clients| clients.report().median);
        drop(stall);
        self.limit(story, member, &device, false).await;
        match self {
            Self::Hangs => harm::signal_etcd(story, member, "-CONT").await,
            Self::CutOff | Self::CutOneWay | Self::CutFromOne => {
                Link::of(story, member).await.heal();
            }
            Self::DiskStalls
            | Self::DiskIsSlow
            | Self::DiskFails
            | Self::ReadOnly
            | Self::CpuStarved
            | Self::ComesAndGoes => {}
        }
        median
    }

    async fn limit(self, story: &Story, member: &str, device: &Device, on: bool) {
        if self == Self::DiskIsSlow {
            device.throttle(story, member, on.then_some(8)).await;
        } else if self == Self::CpuStarved {
            starve(story, member, on).await;
        }
    }
}

/// Stalls the disks of all members for half of the usual time.
pub(super) async fn stall_all(story: &Story, members: &[String]) {
    let mut stalls = Vec::new();
    for member in members {
        stalls.push(Device::of(story, member).await);
    }
    let stalls: Vec<_> = stalls.iter().map(Device::stall).collect();
    tokio::time::sleep(LASTS / 2).await;
    drop(stalls);
}

/// It runs alone, because a member that also lacks CPU is reported as `Unresponsive`.
#[tokio::test]
async fn the_clients_of_a_member_whose_disk_stalls_go_on_with_the_others() {
    story_alone("stalled-disk", async |story| {
        story.create(json!({})).await;
        let members = story.healthy().await.members;
        let ill = members.iter().find(|member| member.role == "follower").unwrap();
        let clients = Clients::connect(story, ill.node.as_ref().unwrap()).await;
        // The operator takes a member for one that has served only a few seconds after its start.
        story.write("before-", 100).await;
        let stall = Device::of(story, &ill.name).await.stall();
        let is_named = async || {
            let member = story.status().await.members.into_iter().find(|member| member.name == ill.name)?;
            member.message.filter(|_| member.illness.as_deref() == Some("Disk"))
        };
        let message = eventually("the status names the disk", is_named).await;
        assert!(
            message.contains(&format!("its disk on the node {}", ill.node.as_ref().unwrap())),
            "{message}"
        );
        let are_free =
            async || Some(clients.report()).filter(|seen| seen.pause > 2000 && seen.waiting < 1000);
        let seen = eventually("every client writes again while the disk stalls", are_free).await;
        measured(&format!("a follower's disk stalls: the worst client waits {} ms", seen.pause));
        let uid = story.pod(&ill.name).await.unwrap().metadata.uid.unwrap();
        assert!(!processes(&uid, "--data-dir").is_empty());
        drop(stall);
        let is_back = async || harm::restarts(story, &ill.name).await.filter(|(_, restarts)| *restarts == 1);
        assert_eq!(eventually("its container has restarted", is_back).await.0, Some(uid));
        story.healthy().await;
        assert_eq!(story.count(&ill.name, "before-").await, 100);
        wait_for_event(story, &format!("The guard of {} has stopped etcd", ill.name)).await;
    })
    .await;
}

/// The file system is frozen, so it completes reads and no writes. The database exceeds the memory limit, so that reads reach the disk.
#[tokio::test]
async fn a_member_whose_writes_stall_is_stopped_although_it_still_reads_its_disk() {
    const KEYS: usize = 800;
    story_alone("stalled-writes", async |story| {
        story.create(json!({"quotaBackend": "1Gi", "resources": {"limits": {"memory": "320Mi"}}})).await;
        let members = story.healthy().await.members;
        let [leader, ill] = ["leader", "follower"]
            .map(|role| &members.iter().find(|member| member.role == role).unwrap().name);
        let (mut writer, mut reader) = (story.etcd(leader).await, story.etcd(ill).await);
        for number in 0..KEYS {
            writer.put(format!("large-{number}"), vec![b'v'; 500_000], None).await.unwrap();
        }
        let uid = story.pod(ill).await.unwrap().metadata.uid.unwrap();
        let counters = processes(&uid, "--data-dir").pop().unwrap().join("io");
        let bytes_read = || -> u64 {
            let text = std::fs::read_to_string(&counters).unwrap();
            text.lines().find_map(|line| line.strip_prefix("read_bytes: ")).unwrap().parse().unwrap()
        };
        // A commit of the database that is under way when the disk stalls would block the reads, too.
        tokio::time::sleep(Duration::from_secs(3)).await;
        let stall = Device::of(story, ill).await.stall();
        let before = bytes_read();
        let writes = keep_writing(&mut writer, Duration::from_millis(100));
        let read_until_disconnected = async {
            let options = etcd_client::GetOptions::new().with_serializable();
            for number in (0..KEYS).cycle() {
                if reader.get(format!("large-{number}"), Some(options.clone())).await.is_err() {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::select! {
            () = read_until_disconnected => {}
            () = writes => {}
            () = tokio::time::sleep(LASTS) => panic!("{ill} keeps its clients; it has read {} bytes", bytes_read() - before),
        }
        let mebibytes = (bytes_read() - before) >> 20;
        assert!(mebibytes > 10, "{ill} has read only {mebibytes} MiB from its disk");
        drop(stall);
        wait_for_event(story, &format!("The guard of {ill} has stopped etcd")).await;
    })
    .await;
}

/// It runs alone, because a member is slow only in comparison with the others.
#[tokio::test]
async fn a_slow_follower_without_clients_keeps_its_pod() {
    story_alone("slow-unused", async |story| {
        story.create(json!({})).await;
        let members = story.healthy().await.members;
        let [leader, slow] = ["leader", "follower"]
            .map(|role| &members.iter().find(|member| member.role == role).unwrap().name);
        let (device, before) = (Device::of(story, slow).await, harm::restarts(story, slow).await);
        let mut etcd = story.etcd(leader).await;
        let writes = keep_writing(&mut etcd, Duration::from_millis(20));
        let fault = async {
            device.throttle(story, slow, Some(20)).await;
            let is_spared = async || {
                assert_eq!(harm::restarts(story, slow).await, before, "{slow} was restarted");
                let member = story.status().await.members.into_iter().find(|member| member.name == *slow)?;
                member.message.filter(|message| message.contains("It has no clients"))
            };
            eventually("the status says that it has no clients", is_spared).await;
            tokio::time::sleep(Duration::from_secs(12)).await;
            device.throttle(story, slow, None).await;
            wait_for_event(story, &format!("{slow} is no longer slow")).await;
        };
        tokio::select! { () = Box::pin(fault) => {}, () = writes => {} }
        assert_eq!(harm::restarts(story, slow).await, before, "{slow} was restarted");
    })
    .await;
}

/// Writes one key again and again, also after errors. Never returns.
async fn keep_writing(etcd: &mut Etcd, interval: Duration) {
    for number in 0..u64::MAX {
        drop(tokio::time::timeout(TURN, etcd.put("key", number.to_string(), None)).await);
        tokio::time::sleep(interval).await;
    }
}

async fn wait_for_event(story: &Story, text: &str) {
    let exists = async || {
        let events = story.api::<Event>().list(&ListParams::default()).await.ok()?.items;
        events.into_iter().find_map(|event| event.message.filter(|message| message.contains(text)))
    };
    eventually(&format!("an event says: {text}"), exists).await;
}

/// The members share one log, so all would be killed at the same time.
#[tokio::test]
async fn large_values_fit_into_a_small_memory_limit() {
    story("large-values", async |story| {
        let resources = json!({"limits": {"memory": "192Mi"}});
        story.create(json!({"quotaBackend": "128Mi", "resources": resources})).await;
        let members = story.healthy().await.members;
        let writes = std::env::var("QUORATE_LARGE_WRITES").map_or(1_000, |count| count.parse().unwrap());
        let mut etcd = story.etcd("main-0").await;
        for number in 0..writes {
            let revision =
                etcd.put("large", vec![b'v'; 500_000], None).await.unwrap().header().unwrap().revision();
            if number % 50 == 49 {
                etcd.compact(revision, Some(etcd_client::CompactionOptions::new().with_physical()))
                    .await
                    .unwrap();
            }
        }
        for member in &members {
            assert_eq!(harm::restarts(story, &member.name).await.unwrap().1, 0, "{} was killed", member.name);
        }
        // A start reads the log since the last snapshot.
        story.delete_pod("main-1").await;
        story.healthy().await;
        assert_eq!(harm::restarts(story, "main-1").await.unwrap().1, 0);
        measured(&format!("{writes} writes of 500 kB with a memory limit of 192Mi: no member was killed"));
    })
    .await;
}
