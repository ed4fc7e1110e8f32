//! `cargo bench --bench throughput`: what clients get from an EtcdCluster and from a StatefulSet of the same etcd, by etcd's own
//! `benchmark`. `-- 3.7` chooses another version, and `-- 1000000` that many keys. `-- apiserver` measures through a kube-apiserver
//! instead.
//!
//! Measures on the cluster that KUBECONFIG names, or starts one of its own with the release build. Writes its rows to docs/benchmarks.md.

#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a bench that cannot go on panics, and tells what it does"
)]

#[path = "../shared/apiserver.rs"]
mod apiserver;
mod kubernetes;
#[path = "../shared/members.rs"]
mod members;
mod report;
#[path = "../shared/rows.rs"]
mod rows;
mod setup;
#[expect(dead_code, reason = "it has its own start")]
#[path = "../shared/mod.rs"]
mod shared;
mod work;

use std::collections::BTreeMap;

use quorate_etcd::version::{Minor, Version};

use self::setup::{Kind, Setup};
use self::shared::{Bench, results};
use self::work::{Benchmark, Work};

const ROUNDS: usize = 9;
/// For versions other than the default.
const FEWER_ROUNDS: usize = 3;

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let version: Version = words.iter().find_map(|word| Minor::named(word)).unwrap_or(Minor::V3_6).newest();
    let keys: u32 = words.iter().find_map(|word| word.parse().ok()).unwrap_or(0);
    let benchmark = Benchmark::build();
    let (load, (bench, own)) = (shared::load(), Bench::start_with(&["--release"]).await);
    // All run for the whole time, so that they can take turns within seconds.
    let mut setups = Vec::new();
    for kind in Kind::ALL {
        let setup = Setup::start(&bench, kind, version).await;
        setup.fill(&bench, keys).await;
        setups.push(setup);
    }
    if words.iter().any(|word| word == "apiserver") {
        let table = kubernetes::compare(&bench, &setups).await;
        println!("{table}");
        if (version.minor, keys) == (Minor::V3_6, 0) {
            shared::write_section("apiserver", &format!("{table}\n{}", shared::measured(&load)));
        }
    } else {
        let rounds = if version.minor == Minor::V3_6 { ROUNDS } else { FEWER_ROUNDS };
        report::write(version.minor, keys, &take_turns(&benchmark, &mut setups, rounds).await, &load);
    }
    for setup in &setups {
        bench.kubectl(&["delete", "namespace", &setup.namespace]);
    }
    drop(own);
}

async fn take_turns(
    benchmark: &Benchmark,
    setups: &mut [Setup],
    rounds: usize,
) -> BTreeMap<Work, report::Rounds> {
    let mut runs: BTreeMap<Work, report::Rounds> = BTreeMap::new();
    // The first round only warms up.
    for round in 0..=rounds {
        for work in Work::ALL {
            for setup in &*setups {
                let figures = benchmark.run(work, setup).await;
                println!("round {round}, {work:?}, {:?}: {figures:.0?}", setup.kind);
                let rounds = runs.entry(work).or_default().entry(setup.kind).or_default();
                rounds.extend((round > 0).then_some(figures));
            }
        }
        // What a run leaves behind, such as a commit, should not always fall on the same successor.
        setups.reverse();
    }
    runs
}
