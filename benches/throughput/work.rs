//! The workloads, and what they cost the members.

use std::path::PathBuf;
use std::process::Command;

use quorate_etcd::flags::{CLIENT_PORT, METRICS_PORT};
use quorate_etcd::metrics::Metrics;

use crate::setup::{LISTED, Setup};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Work {
    Puts,
    Reads,
    Lists,
    Watches,
}

impl Work {
    pub(crate) const ALL: [Self; 4] = [Self::Puts, Self::Reads, Self::Lists, Self::Watches];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Puts => "puts",
            Self::Reads => "linearizable reads",
            Self::Lists => "lists of 500 keys",
            Self::Watches => "watch events",
        }
    }

    /// The least ratio of `OwnPort` to the plain StatefulSet.
    pub(crate) fn budget(self) -> f64 {
        match self {
            Self::Puts => 1.5,
            Self::Reads => 2.0,
            Self::Lists | Self::Watches => 1.2,
        }
    }

    /// The arguments of `benchmark`, and the number of requests or events.
    fn arguments(self) -> (String, u32) {
        let prefix = LISTED.0;
        let (arguments, count) = match self {
            Self::Puts => {
                ("put --clients=96 --conns=3 --key-space-size=10000 --val-size=256".to_owned(), 3000)
            }
            Self::Reads => (format!("range {prefix}0000000 --clients=96 --conns=3"), 6000),
            Self::Lists => (format!("range {prefix} --prefix --clients=6 --conns=3"), 300),
            Self::Watches => {
                let watchers = "--clients=30 --conns=30 --streams=30 --watchers-per-stream=10";
                return (
                    format!("watch-latency {watchers} --put-total=120 --put-rate=100000 --val-size=256"),
                    36_000,
                );
            }
        };
        (format!("{arguments} --total={count}"), count)
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Figures {
    pub(crate) rate: f64,
    pub(crate) p99_ms: f64,
    /// Of all members, for each request or event.
    pub(crate) cpu_us: f64,
    /// What Go's runtime holds in the largest member.
    pub(crate) mebibytes: f64,
}

impl Figures {
    /// Of several turns together. Rate and CPU count all of them, since only some have a garbage collection.
    pub(crate) fn of(turns: &[Self]) -> Self {
        let mean = |of: fn(&Self) -> f64| {
            turns.iter().map(of).sum::<f64>() / f64::from(u32::try_from(turns.len()).unwrap())
        };
        Self {
            rate: 1.0 / mean(|one| 1.0 / one.rate),
            p99_ms: mean(|one| one.p99_ms),
            cpu_us: mean(|one| one.cpu_us),
            mebibytes: turns.iter().map(|one| one.mebibytes).fold(0.0, f64::max),
        }
    }
}

/// etcd's own `benchmark`.
pub(crate) struct Benchmark(PathBuf);

impl Benchmark {
    pub(crate) fn build() -> Self {
        Self(crate::shared::tool(&["benchmark"]).trim().into())
    }

    pub(crate) async fn run(&self, work: Work, setup: &Setup) -> Figures {
        let (arguments, count) = work.arguments();
        let endpoints: Vec<_> =
            setup.addresses(CLIENT_PORT).iter().map(|one| format!("https://{one}")).collect();
        let mut command = Command::new(&self.0);
        command
            .current_dir(&setup.secret)
            .args(arguments.split(' '))
            .args(["--endpoints", &endpoints.join(",")]);
        // The certificates do not have the Pods' addresses.
        command.args([
            "--precise",
            "--cert=tls.crt",
            "--key=tls.key",
            "--cacert=ca.crt",
            "--insecure-skip-tls-verify",
        ]);
        // The client shares the cores with etcd, and should take little of them.
        command.env("GOGC", "400");
        let before = metrics(setup).await;
        let output = command.output().unwrap();
        let after = metrics(setup).await;
        let (text, errors) =
            (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        assert!(
            output.status.success() && !text.contains("Error distribution"),
            "{arguments}: {text}{errors}"
        );
        let last = |label: &str| -> f64 {
            text.rsplit_once(label).unwrap().1.split_whitespace().next().unwrap().parse().unwrap()
        };
        let cpu = |all: &[Metrics]| {
            all.iter().map(|one| one.get("process_cpu_seconds_total").unwrap()).sum::<f64>()
        };
        let heap = after.iter().map(|one| one.heap_bytes().unwrap() >> 20).max().unwrap();
        Figures {
            rate: last("Requests/sec:"),
            p99_ms: last(" 99% in") * 1e3,
            cpu_us: (cpu(&after) - cpu(&before)) * 1e6 / f64::from(count),
            mebibytes: u32::try_from(heap).unwrap().into(),
        }
    }
}

async fn metrics(setup: &Setup) -> Vec<Metrics> {
    let mut all = Vec::new();
    for address in setup.addresses(METRICS_PORT) {
        let page = quorate_client::http::read(&address.to_string(), "/metrics").await.unwrap();
        all.push(Metrics::parse(&String::from_utf8_lossy(&page)));
    }
    all
}
