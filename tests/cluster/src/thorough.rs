//! The release check, which is the group `thorough` of `cargo verify --full`: every test and story once, in its short
//! form, with all versions of etcd and Kubernetes.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::Result;

use crate::kubernetes::Kubernetes;
use crate::parts::{INSTALLATION, INTEGRATIONS, SITES};
use crate::programs::{self, Extent};
use crate::selection::Selection;
use crate::state::Kind;
use crate::stories::{Plan, Stage};
use crate::tally::Tally;
use crate::{network, process, verify, workspace};

/// Stories for a cluster that requires more permissions, as OpenShift does: those that disturb the whole Kubernetes cluster,
/// and those about how Quorate is installed, starts and heals. That cluster has the older Kubernetes and only IPv6,
/// too. Many of them run alone and wait most of the time.
const STRICT: [&str; 12] = [
    "alone::",
    "alone_chart::",
    "backup::",
    "bootstrap::",
    "heal::",
    "install::",
    "lost_quorum::",
    "many::",
    "nodes::",
    "quiet::",
    "users::a_cluster",
    "sizes::",
];

/// Format, lints, and all tests that need no cluster.
pub(crate) fn tests(deadline: Duration, stop: &AtomicBool, tally: &mut Tally) -> Result<()> {
    let compile = |tally: &mut Tally| {
        verify::format(stop, tally)?;
        tally.step("lints", deadline, stop, process::cargo().arg("lint"))?;
        verify::compile(stop, tally)
    };
    let programs = tally.at_once(compile, |tally| {
        verify::programs(tally, || programs::ensure(Some(Kubernetes::Built), Extent::WithoutCluster))
    })?;
    verify::workflows(stop, tally)?;
    let guard = workspace::build()?.guard;
    tally.step(
        "cargo test",
        deadline,
        stop,
        workspace::test(None)?.arg("--show-output").env("QUORATE_GUARD", &guard),
    )?;
    // For these the variable means every version of etcd. For the others it means more seeds, which `many-seeds` runs.
    let mut tests = workspace::test(None)?;
    tests.args(verify::WAITING).args(["--ignored", "--show-output"]);
    tests.env("QUORATE_THOROUGH", "1").env("QUORATE_BIN", &programs).env("QUORATE_GUARD", &guard);
    tally.step("tests with real programs", deadline, stop, &mut tests)
}

/// The stories, on two clusters at the same time: where one waits for something, the other uses the processors.
pub(crate) fn stories(keep: bool, deadline: Duration) -> Result<Plan> {
    let mut plan = Plan::build(keep, deadline)?;
    let all = Selection::list(&plan.program)?.except(&INTEGRATIONS)?.except(&[INSTALLATION, SITES])?;
    let all = all.except(other_handovers(&all)?.names())?;
    let (some, others) = (all.only(&STRICT)?, all.except(&STRICT)?);
    let strict = Kind {
        strict_owners: true,
        ipv6: network::has_ipv6(),
        kubernetes: programs::sooner(),
        ..Kind::default()
    };
    let usual = Kind { kubernetes: Kubernetes::Built, ..Kind::default() };
    plan.stages = vec![
        Stage::new(
            "stories on the strict one",
            Stage::cluster("verify-strict", strict, Extent::Tests)?,
            some,
        )?,
        Stage::new(
            "all other stories, beside them",
            Stage::cluster("verify", usual, Extent::Tests)?,
            others,
        )?,
    ];
    plan.variables.push(("QUORATE_THOROUGH".to_owned(), "1".to_owned()));
    Ok(Plan { permissions: true, demo: true, ..plan })
}

/// The handovers that [`stories`] leaves out, because they would make it half as long again.
pub(crate) fn handovers(keep: bool, deadline: Duration) -> Result<Plan> {
    let mut plan = Plan::build(keep, deadline)?;
    let kind = Kind { kubernetes: Kubernetes::Built, ..Kind::default() };
    let stories = other_handovers(&Selection::list(&plan.program)?)?;
    plan.stages = vec![Stage::new("handovers", Stage::cluster("verify", kind, Extent::Tests)?, stories)?];
    plan.variables.push(("QUORATE_THOROUGH".to_owned(), "1".to_owned()));
    Ok(plan)
}

/// One adoption of each version of etcd stays with the other stories, since only handovers use some of the operator's permissions.
fn other_handovers(all: &Selection) -> Result<Selection> {
    all.only(&["handover::"])?.except(&["handover::etcd_3"])
}
