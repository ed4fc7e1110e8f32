//! The parts of `cargo verify --full`. The long ones run the same tests as the others, but with QUORATE_FULL=1 these
//! use larger numbers. A filter is the beginning of a test's name, and one that matches no test fails its part.

use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{Result, bail};

use crate::installation::Optimisation;
use crate::integrations::{
    self, ADDONS, BUCKETS, CLIENTS, COMPANY, DASHBOARDS, PROVIDER, ROBUSTNESS, SITES, UPGRADE,
};
use crate::kubernetes::Kubernetes;
use crate::programs::{self, Extent};
use crate::root::Root;
use crate::selection::Selection;
use crate::session::{self, Job};
use crate::state::Kind;
use crate::stories::{Plan, Stage};
use crate::tally::Tally;
use crate::{images, installation, kind, process, thorough, tiers, workspace};

/// The release check: the group of the parts that run every test once, in its short form.
pub(crate) const THOROUGH: &str = "thorough";

/// That group first, then the long parts, the shortest first. `.github/workflows/nightly.yaml` lists them, too.
pub(crate) const PARTS: &[Part] = &[
    Part {
        name: "thorough-tests",
        shows: "format, lints, and every test that needs no cluster, with etcd 3.5, 3.6 and 3.7",
        run: Run::ThoroughTests,
        variables: &[],
        minutes: 60,
    },
    Part {
        name: "thorough-stories",
        shows: "all stories but the two longest and those of installation, upgrade, sites and cloud, on Kubernetes 1.34 with IPv6 or on 1.37; a \
                search for unused permissions; the demo",
        run: Run::ThoroughStories,
        variables: &[],
        minutes: 180,
    },
    Part {
        name: "thorough-installation",
        shows: "the stories of installation, with an image that is compiled without optimisation",
        run: Run::Installation(Optimisation::None),
        variables: &[],
        minutes: 90,
    },
    Part {
        name: "upgrade",
        shows: "the previous release runs a cluster with a user, a mirror and backups; an upgrade, a rollback and older CRDs restart no member and lose no write or field",
        run: Run::Stories(&[UPGRADE]),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "sites",
        shows: "a mirror pair in two Kubernetes clusters: either is switched off while copying and in each step of a switchover, one \
                commit recovers, and the returned site lists what was missing",
        run: Run::Stories(&[SITES]),
        variables: &[],
        minutes: 60,
    },
    Part {
        name: "kubernetes-1.30",
        shows: "the stories of `cargo verify` on Kubernetes 1.30",
        run: Run::MainStories(Kubernetes::Oldest),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "kubernetes-1.33",
        shows: "the stories of `cargo verify`, and a resize of running members, on Kubernetes 1.33",
        run: Run::MainStories(Kubernetes::Resizing),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "cloud",
        shows: "the stories of `cargo verify`, and backups in a bucket, with a cloud's back-off, caching DNS, slow volumes and unreliable store; what the cache adds to a restart",
        run: Run::Cloud,
        variables: &[],
        minutes: 60,
    },
    Part {
        name: "addons",
        shows: "Flux's controllers create, upgrade, restore and prune a cluster from commits, and bring back a lost namespace; Argo CD syncs, heals and prunes without a lasting diff; cert-manager's renew certificates",
        run: Run::Stories(&[ADDONS]),
        variables: &[],
        minutes: 90,
    },
    Part {
        name: "company",
        shows: "under a policy that demands labels, an application's chart installs, backs up, restores, mirrors and upgrades its cluster; images in other layouts run and restore; nearly full volumes grow",
        run: Run::Stories(&[COMPANY]),
        variables: &[],
        minutes: 40,
    },
    Part {
        name: "clients",
        shows: "two kube-apiservers, Patroni, and the examples in Go and Python work with the Secret of an EtcdUser; a tenant that outgrows its budget disturbs no other; an apiserver leaves a member whose disk stalls",
        run: Run::Stories(&[CLIENTS]),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "dashboards",
        shows: "every query of the dashboards for a cluster and the fleet returns data from a real Prometheus",
        run: Run::Stories(&[DASHBOARDS]),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "timings",
        shows: "on an idle machine: an edit after a restart of the apiserver is seen within 30 s; behind a slow apiserver a wiped member \
                shows within 15 s, and edits of other clusters at most double its repair; `doctor` finds nothing slow",
        run: Run::Stories(&[
            "alone::a_restart_of_the_apiserver",
            "diagnosis::a_healthy_cluster",
            "slow_apiserver::",
        ]),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "mirror-waits",
        shows: "on an idle machine, a mirror gives up a silent connection within 20 s, lags less than 200 ms beside busy \
                clients, and keeps writers out only for seconds",
        run: Run::Bench("mirror", "waits"),
        variables: &[],
        minutes: 60,
    },
    Part {
        name: "diagnosis",
        shows: "`du`, `top` and `history` agree with the etcd of a kube-apiserver with 200,000 objects",
        run: Run::Tests("etcd", &["diagnosis::kubernetes::"]),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "kind",
        shows: "an image of kind's nodes is made without a registry; the demo and a few stories pass on kind",
        run: Run::Kind,
        variables: &[],
        minutes: 60,
    },
    Part {
        name: "installation",
        shows: "on kind: the README's first screen, the example for pipelines, and a release with its chart, install.yaml and an overlay; the \
                command line from Git, from its crates and from its Debian package",
        run: Run::Installation(Optimisation::Release),
        variables: &[],
        minutes: 90,
    },
    Part {
        name: "quiet-clusters",
        shows: "10 clusters for 5 minutes: no write to the apiserver but the lease; the operator below 64 MiB",
        run: Run::OptimisedStories(&["quiet::"]),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "many-at-once",
        shows: "20 clusters applied at once are Ready; one bad object never stops the others",
        run: Run::Stories(&["many::"]),
        variables: &[],
        minutes: 45,
    },
    Part {
        name: "every-revision",
        shows: "1,000 random revisions of each etcd come back from a backup and the changes, with etcd's own hash",
        run: Run::Tests("etcd", &["moments::every_revision"]),
        variables: &[],
        minutes: 60,
    },
    Part {
        name: "roll-outs",
        shows: "3.5→3.7→3.5 under load, with a drain and operators killed every 2 s; a full database under load",
        run: Run::Stories(&["rollout::"]),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "undo",
        shows: "100,000 keys of a kube-apiserver are deleted beside other writes, in one request and key by key; one command restores their last values, from etcd's history and from the store",
        run: Run::Tests("etcd", &["undo::keys_of_a_kube_apiserver"]),
        variables: &[],
        minutes: 45,
    },
    Part {
        name: "large-adoption",
        shows: "a running etcd of 1 GiB is adopted under load, backed up and restored",
        run: Run::Stories(&["handover::a_large_etcd"]),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "robustness",
        shows: "etcd's own validator accepts what clients see of scaling, a replacement, repairs, a restart and an upgrade, and rejects a lost event and a restore",
        run: Run::Stories(&[ROBUSTNESS]),
        variables: &[],
        minutes: 45,
    },
    Part {
        name: "harmless",
        shows: "healthy clusters under ordinary workloads are compared 30 times, without a dispute, kill, restart or election",
        run: Run::Stories(&["harmless::"]),
        variables: &[],
        minutes: 60,
    },
    Part {
        name: "damage",
        shows: "1,000 seeded cases of damage to a member's files are detected, or are harmless",
        run: Run::Tests("etcd", &["campaign::"]),
        variables: &[],
        minutes: 60,
    },
    Part {
        name: "repairs",
        shows: "30 of these cases are repaired on Kubernetes or are harmless, an edit that crashes etcd costs no volume, and voters get their nodes back",
        run: Run::Stories(&["campaign::", "precedence::"]),
        variables: &[],
        minutes: 60,
    },
    Part {
        name: "key-layouts",
        shows: "500,000 keys with IDs in the middle, or of random bytes, need at most twice the requests of sequential keys",
        run: Run::Tests("etcd", &["hashes::cost::no_layout"]),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "witnesses",
        shows: "a value changes in one member of 1 GiB, and members are replaced, drained, scaled or wiped while the operator is killed",
        run: Run::Stories(&["witnesses::no_change"]),
        variables: &[],
        minutes: 90,
    },
    Part {
        name: "lost-quorum",
        shows: "3 of 5 members are lost for good under load, and the cluster goes on from the data of the others",
        run: Run::Stories(&["lost_quorum::"]),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "buckets",
        shows: "backup, drill, new cluster, in place and one prefix, with the source's HashKV: s3:// on 3.5 and gs:// on 3.7 \
                against s3s-fs, az:// on 3.6 against Azurite",
        run: Run::Stories(&[BUCKETS]),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "scaling",
        shows: "1→3→5→3→1 and 3→7→3 under a writer, operators killed after 1 to 5 s again and again: every acknowledged key is there",
        run: Run::Stories(&["scaling::"]),
        variables: &[],
        minutes: 30,
    },
    Part {
        name: "certificates",
        shows: "certificates that live for minutes are renewed, and CAs replaced, under load",
        run: Run::Stories(&["certificates::"]),
        variables: &[],
        minutes: 60,
    },
    Part {
        name: "fuzz-backups",
        shows: "an hour of random damage to databases and to files with changes, in 512 MiB",
        run: Run::Tests("etcd", &["fuzz::"]),
        variables: &[("QUORATE_FUZZ_MINUTES", "60")],
        minutes: 150,
    },
    Part {
        name: "fuzz-wal",
        shows: "an hour of random damage to etcd's log, in 512 MiB",
        run: Run::Tests("guard", &["fuzz::"]),
        variables: &[("QUORATE_FUZZ_MINUTES", "60")],
        minutes: 90,
    },
    Part {
        name: "lifetime",
        shows: "7 sequences that have shown a fault and 30 new ones of 12 steps, with restores, schedules, keys, auth and versions, on etcd 3.5, 3.6 and 3.7",
        run: Run::Stories(&["lifetime::every_step", "lifetime::no_sequence"]),
        variables: &[],
        minutes: 300,
    },
    Part {
        name: "many-seeds",
        shows: "`cargo test` with ten times the seeds or more in the simulators",
        run: Run::ManySeeds,
        variables: &[],
        minutes: 120,
    },
    Part {
        name: "schedules",
        shows: "20,000 seeded runs of the simulator break no invariant",
        run: Run::Tests("simulator", &["search::"]),
        variables: &[("QUORATE_SCHEDULES", "20000")],
        minutes: 180,
    },
    Part {
        name: "arbitrary-pictures",
        shows: "the planner breaks no invariant on random observations, and each planted bug is found",
        run: Run::Tests("plan", &["plan::"]),
        variables: &[],
        minutes: 60,
    },
    Part {
        name: "mirror-cases",
        shows: "a mirror between real etcds, killed 1,000 times, silent for an hour, behind a slow target for ten minutes, \
                with a million keys: nothing is lost, repeated or written without need",
        run: Run::Tests(
            "etcd",
            &["mirror::kills::", "mirror::links::connections_on_which_nothing_is_said", "mirror::scans::"],
        ),
        variables: &[],
        minutes: 100,
    },
    Part {
        name: "mirror-locks",
        shows: "ten clients of etcd's Go package contend for a lock and an election through 20 switchovers each with `Strip` and `Recreate`, \
                while agents are killed: never two holders; how long writers pause with 10,000 leases",
        run: Run::Tests("etcd", &["mirror::locks::"]),
        variables: &[],
        minutes: 60,
    },
];

pub(crate) struct Part {
    pub(crate) name: &'static str,
    /// The text in docs/contributing/long-tests.md.
    pub(crate) shows: &'static str,
    run: Run,
    /// Variables of a long part, besides QUORATE_FULL=1.
    variables: &'static [(&'static str, &'static str)],
    /// The time limit for each step.
    minutes: u64,
}

enum Run {
    ThoroughTests,
    ThoroughStories,
    /// The stories of `cargo verify`, on another Kubernetes.
    MainStories(Kubernetes),
    /// The stories of `cargo verify` and a few more, on a cluster with `--cloud`.
    Cloud,
    /// The stories of these filters, one at a time, on a separate cluster.
    Stories(&'static [&'static str]),
    /// The same with the image of a release. Without optimisation, most of the operator's resident memory is its own machine code.
    OptimisedStories(&'static [&'static str]),
    /// The same as `cargo cluster kind-image` and `kind-stories`.
    Kind,
    /// The stories of installations, with that image.
    Installation(Optimisation),
    ManySeeds,
    /// The tests of these filters in a test target, without a cluster.
    Tests(&'static str, &'static [&'static str]),
    /// A bench without a cluster, with an argument that makes it fail if it misses a budget.
    Bench(&'static str, &'static str),
}

/// The parts that `--part` names.
pub(crate) fn named(name: &str) -> Result<Vec<&'static Part>> {
    let is_named = |part: &&Part| part.name == name || (name == THOROUGH && part.is_thorough());
    let parts: Vec<_> = PARTS.iter().filter(is_named).collect();
    if parts.is_empty() {
        let names: Vec<_> = PARTS.iter().map(|part| part.name).collect();
        bail!("there is no part {name}; there are: {THOROUGH} (the release check), {}", names.join(", "));
    }
    Ok(parts)
}

impl Part {
    pub(crate) fn is_thorough(&self) -> bool {
        // The stories of two sites and of upgrades have only one form.
        matches!(
            self.run,
            Run::ThoroughTests
                | Run::ThoroughStories
                | Run::Installation(Optimisation::None)
                | Run::Stories(&[SITES | UPGRADE])
        )
    }

    pub(crate) fn needs_a_cluster(&self) -> bool {
        !matches!(self.run, Run::ThoroughTests | Run::ManySeeds | Run::Tests(..) | Run::Bench(..))
    }

    pub(crate) fn run(
        &self,
        keep: bool,
        checkpoint: &Path,
        stop: &AtomicBool,
        tally: &mut Tally,
    ) -> Result<()> {
        let deadline = Duration::from_mins(self.minutes);
        let variables = [("QUORATE_FULL", "1")].into_iter().chain(self.variables.iter().copied());
        let stories = |plan| Job::Stories(Plan { checkpoint: Some(checkpoint.to_owned()), ..plan });
        let on_kind =
            |image, job| Job::KindPart(kind::Part { image, stories: Box::new(job), deadline, keep });
        let job = match self.run {
            Run::ThoroughTests => return thorough::tests(deadline, stop, tally),
            Run::ThoroughStories => stories(thorough::stories(keep, deadline)?),
            Run::MainStories(kubernetes) => {
                let plan = Plan::build(keep, deadline)?;
                let cluster = Stage::cluster("full", Kind { kubernetes, ..Kind::default() }, Extent::Verify)?;
                let resize =
                    (kubernetes == Kubernetes::Resizing).then_some("rollout::members_get_other_resources");
                let filters: Vec<&str> = tiers::STORIES.iter().copied().chain(resize).collect();
                let stages =
                    vec![Stage::new(self.name, cluster, Selection::list(&plan.program)?.only(&filters)?)?];
                stories(Plan { stages, ..plan })
            }
            Run::Cloud => stories(cloud(keep, deadline)?),
            Run::Stories(filters) | Run::OptimisedStories(filters) => {
                let mut plan = Plan::one_at_a_time("full", filters, keep, deadline)?;
                if matches!(self.run, Run::OptimisedStories(_)) {
                    plan.images = vec![images::quorate(&workspace::build_with(workspace::RELEASE)?)?];
                }
                integrations::provide(filters, &mut plan)?;
                plan.variables.extend(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
                stories(plan)
            }
            Run::Kind => {
                let image = kind::NodeImage::build(&Root::obtain()?)?;
                let job = Job::KindStories(kind::Stories::build(&image)?);
                on_kind(image, job)
            }
            Run::Installation(optimisation) => {
                let root = Root::obtain()?;
                let image = kind::NodeImage::build(&root)?;
                let job = Job::Installation(installation::Stories::build(&root, &image, optimisation)?);
                on_kind(image, job)
            }
            Run::ManySeeds => {
                let mut tests = workspace::test(None)?;
                return tally.step(
                    self.name,
                    deadline,
                    stop,
                    tests.arg("--show-output").env("QUORATE_THOROUGH", "1"),
                );
            }
            Run::Bench(bench, argument) => {
                let mut command = process::cargo();
                command.args(["bench", "--locked", "--workspace", "--bench", bench, "--", argument]);
                command.env("QUORATE_BIN", programs::for_tests()?);
                return tally.step(self.name, deadline, stop, &mut command);
            }
            Run::Tests(target, filters) => {
                let guard = workspace::build()?.guard;
                let names = workspace::list(target)?.only(filters)?;
                let mut command = workspace::test(Some(target))?;
                command.arg("--show-output").args(names.arguments()?);
                command.env("QUORATE_BIN", programs::for_tests()?);
                command.env("QUORATE_GUARD", guard).envs(variables);
                return tally.step(self.name, deadline, stop, &mut command);
            }
        };
        session::checks(&Root::obtain()?, &job, stop, tally)
    }
}

fn cloud(keep: bool, deadline: Duration) -> Result<Plan> {
    const ALONE: [&str; 2] = ["faults::ill::the_clients_of_a_member", "provider::a_restart"];
    let plan = Plan::build(keep, deadline)?;
    let filters = [tiers::STORIES, &[PROVIDER, "buckets::a_continuous_backup"]].concat();
    let all = Selection::list(&plan.program)?.only(&filters)?;
    let kind = Kind { kubernetes: programs::sooner(), cloud: true, ..Kind::default() };
    let stage = Stage::new("stories", Stage::cluster("cloud", kind, Extent::Verify)?, all.except(&ALONE)?)?;
    Ok(Plan { stages: vec![stage], last_stories: all.only(&ALONE)?, ..plan })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{PARTS, THOROUGH, named};
    use crate::programs::checkout;

    #[test]
    fn every_part_has_a_unique_name() {
        let names: BTreeSet<_> = PARTS.iter().map(|part| part.name).chain([THOROUGH]).collect();
        assert_eq!(names.len(), PARTS.len() + 1);
        assert!(names.iter().all(|name| !name.contains(' ')));
    }

    #[test]
    fn a_name_selects_a_part_or_the_group() {
        let names = |name| named(name).unwrap().iter().map(|part| part.name).collect::<Vec<_>>();
        assert_eq!(names("many-at-once"), ["many-at-once"]);
        assert_eq!(
            names("thorough"),
            ["thorough-tests", "thorough-stories", "thorough-installation", "upgrade", "sites"]
        );
        assert!(named("many").is_err());
    }

    #[test]
    fn the_manual_lists_every_part() {
        let page =
            std::fs::read_to_string(checkout().unwrap().join("docs/contributing/long-tests.md")).unwrap();
        let rows: Vec<_> = page.lines().filter(|line| line.starts_with("| `")).collect();
        let parts: Vec<_> =
            PARTS.iter().map(|part| format!("| `{}` | {} |", part.name, part.shows)).collect();
        assert_eq!(rows, parts);
    }

    #[test]
    fn every_part_runs_every_night() {
        let workflow = include_str!("../../../.github/workflows/nightly.yaml");
        let matrix = workflow.lines().map(str::trim).skip_while(|line| *line != "part:").skip(1);
        let listed: Vec<_> = matrix.map_while(|line| line.strip_prefix("- ")).collect();
        assert_eq!(listed, PARTS.iter().map(|part| part.name).collect::<Vec<_>>());
    }
}
