//! The clients of the busy cluster. All of them reach it through its Service.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use etcd_client::{Client as Etcd, PutOptions};
use futures::StreamExt;
use futures::future::join_all;
use tokio::time::{interval, sleep, timeout};

use crate::apiserver::Apiserver;

const WRITES_A_SECOND: u32 = 500;
const WATCHERS: u32 = 1_000;
const LEASES: u32 = 20;
const LEASE_SECONDS: i64 = 5;
/// Pause between two writes of the apiserver's client, and before a broken stream is opened again.
const PAUSE: Duration = Duration::from_millis(100);
const LONGEST_WRITE: Duration = Duration::from_mins(1);
/// Writes that may wait at the same time.
const WAITING: usize = 5_000;

/// Requests of one kind.
#[derive(Clone, Copy, Default)]
pub(crate) struct Requests {
    pub(crate) all: u32,
    pub(crate) failed: u32,
    /// Those that took more than a second.
    pub(crate) slow: u32,
    pub(crate) longest: Duration,
}

impl Requests {
    fn add(&mut self, begun: Instant, has_succeeded: bool) {
        self.all += 1;
        self.failed += u32::from(!has_succeeded);
        self.slow += u32::from(begun.elapsed() > Duration::from_secs(1));
        self.longest = self.longest.max(begun.elapsed());
    }
}

/// What the clients have seen.
#[derive(Default)]
pub(crate) struct Seen {
    pub(crate) apiserver: Requests,
    pub(crate) writes: Requests,
    pub(crate) leases_lost: u32,
    /// The raft term of the newest answer.
    pub(crate) term: u64,
}

/// Never returns.
pub(crate) async fn run(etcd: &Etcd, apiserver: &Apiserver, seen: &RefCell<Seen>) {
    let leases = join_all((0..LEASES).map(|number| hold_lease(etcd.clone(), number, seen)));
    tokio::join!(write(etcd, seen), watch(etcd.clone()), leases, use_apiserver(apiserver, seen));
}

async fn write(etcd: &Etcd, seen: &RefCell<Seen>) {
    let ticks = futures::stream::unfold(
        (interval(Duration::from_secs(1) / WRITES_A_SECOND), 0),
        async |(mut tick, number)| {
            tick.tick().await;
            Some((number, (tick, (number + 1) % WATCHERS)))
        },
    );
    let put = async |number: u32| {
        let (begun, mut etcd) = (Instant::now(), etcd.kv_client());
        let answer = timeout(LONGEST_WRITE, etcd.put(format!("/load/{number}"), [b'x'; 256], None)).await;
        let term = answer.ok().and_then(|answer| Some(answer.ok()?.header()?.raft_term()));
        let mut seen = seen.borrow_mut();
        seen.writes.add(begun, term.is_some());
        seen.term = seen.term.max(term.unwrap_or_default());
    };
    ticks.for_each_concurrent(WAITING, put).await;
}

async fn watch(mut etcd: Etcd) {
    let mut until_it_breaks = async || {
        let mut stream = etcd.watch("/load/0", None).await?;
        for number in 1..WATCHERS {
            stream.watch(format!("/load/{number}"), None).await?;
        }
        while stream.message().await?.is_some() {}
        Ok::<(), etcd_client::Error>(())
    };
    loop {
        drop(until_it_breaks().await);
        sleep(PAUSE).await;
    }
}

/// Renews a lease once a second, and takes a new one when its key is gone.
async fn hold_lease(mut etcd: Etcd, number: u32, seen: &RefCell<Seen>) {
    let key = format!("/lease/{number}");
    loop {
        let Ok(lease) = etcd.lease_grant(LEASE_SECONDS, None).await.map(|lease| lease.id()) else {
            sleep(PAUSE).await;
            continue;
        };
        if etcd.put(key.as_str(), "held", Some(PutOptions::new().with_lease(lease))).await.is_err() {
            continue;
        }
        loop {
            drop(renew(&mut etcd, lease).await);
            if etcd.get(key.as_str(), None).await.is_ok_and(|found| found.count() == 0) {
                break;
            }
            sleep(PAUSE).await;
        }
        seen.borrow_mut().leases_lost += 1;
    }
}

/// Returns when the lease has expired or the stream has ended.
async fn renew(etcd: &mut Etcd, lease: i64) -> Result<(), etcd_client::Error> {
    let (mut keeper, mut answers) = etcd.lease_keep_alive(lease).await?;
    loop {
        sleep(Duration::from_secs(1)).await;
        keeper.keep_alive().await?;
        if answers.message().await?.is_none_or(|answer| answer.ttl() <= 0) {
            return Ok(());
        }
    }
}

async fn use_apiserver(apiserver: &Apiserver, seen: &RefCell<Seen>) {
    for number in 0..u64::MAX {
        let begun = Instant::now();
        let answer = timeout(LONGEST_WRITE, apiserver.write(number)).await;
        if let Ok(Err(error)) = &answer {
            println!("the apiserver answers: {error}");
        }
        seen.borrow_mut().apiserver.add(begun, matches!(answer, Ok(Ok(_))));
        sleep(PAUSE).await;
    }
}
