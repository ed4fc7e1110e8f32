//! A load of puts at a fixed rate.

use std::time::{Duration, Instant};

use quorate_real_etcd::etcd::Etcd;
use tokio::task::JoinSet;

/// Puts at fixed times. Returns when each revision was sent, and the 99th percentile of the latencies in milliseconds.
pub(crate) async fn puts(etcd: &Etcd, rate: u32, length: Duration) -> (Vec<(i64, Instant)>, f64) {
    let (client, mut puts) = (etcd.client().await, JoinSet::new());
    let all = rate * u32::try_from(length.as_secs()).unwrap();
    let begun = Instant::now();
    for number in 0..all {
        tokio::time::sleep_until((begun + Duration::from_secs(1) * number / rate).into()).await;
        let mut client = client.kv_client();
        puts.spawn(async move {
            let sent = Instant::now();
            let answer = client.put(format!("/live/{:05}", number % 10_000), vec![b'v'; 100], None).await;
            (answer.unwrap().header().unwrap().revision(), sent, sent.elapsed())
        });
    }
    let mut done = puts.join_all().await;
    done.sort_by_key(|(.., took)| *took);
    let late = done.get(done.len() * 99 / 100).map_or(0.0, |(.., took)| took.as_secs_f64() * 1000.0);
    done.sort_by_key(|(revision, ..)| *revision);
    (done.into_iter().map(|(revision, sent, _)| (revision, sent)).collect(), late)
}
