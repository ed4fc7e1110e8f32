//! The checks of a cluster as a whole.

use jiff::{SignedDuration, Timestamp};
use quorate_api::cluster::CompactionMode;
use quorate_api::condition::{
    ALL_MEMBERS_HEALTHY, CERTIFICATES_VALID, DATA_CONSISTENT, HANDOVER, QUORUM_SAFE, READY, STALLED,
};
use quorate_api::reason::Reason;
use quorate_api::user::SIGNED_TOKENS;
use quorate_api::{EtcdBackupSchedule, EtcdCluster};

use super::agreement::{Data, describe_split, voters};
use super::facts::{Facts, Member};
use super::report::{Check, Report, capitalized};

/// Minimum excess of leases over keys for a finding. So many take about a megabyte of the database, and more of the memory.
const MIN_UNUSED_LEASES: u64 = 10_000;
/// A backup is overdue this long after it was due, as in the alert EtcdBackupOverdue.
const BACKUP_OVERDUE_AFTER: SignedDuration = SignedDuration::from_hours(1);

pub(super) fn check_cluster(facts: &Facts, report: &mut Report) {
    check_agreement(facts, report);
    report_missing_metrics(facts, report);
    check_leases(facts, report);
    let Some(cluster) = &facts.cluster else {
        let unchecked = "backups, placement and the limits of containers, which only an EtcdCluster shows";
        return report.unchecked.push(unchecked.to_owned());
    };
    check_conditions(cluster, report);
    check_auth(cluster, report);
    match facts.schedules.as_deref() {
        None => report.unchecked.push("backups, because the EtcdBackupSchedules cannot be listed".to_owned()),
        Some([]) => report.add(Check::NoBackup, "The cluster has no EtcdBackupSchedule.".to_owned()),
        Some(schedules) => {
            // `None` if any schedule has no problem: one that works is enough.
            let problems: Option<Vec<String>> =
                schedules.iter().map(|schedule| schedule_problem(schedule, facts.now)).collect();
            problems.into_iter().flatten().for_each(|problem| report.add(Check::NoBackup, problem));
        }
    }
}

/// Most checks need the metrics, so a report without findings would mislead if most members' metrics are missing.
fn report_missing_metrics(facts: &Facts, report: &mut Report) {
    let answering = || facts.members.iter().filter(|member| member.answer.is_ok());
    let unread = answering().filter(|member| member.metrics.is_err()).count();
    let all = answering().count();
    if 2 * unread > all {
        report.add(
            Check::NoMetrics,
            format!("The metrics of {unread} of {all} members cannot be read, so most checks did not run."),
        );
    }
}

fn check_leases(facts: &Facts, report: &mut Report) {
    let count = |member: &Member| member.metrics.as_ref().ok()?.1.whole("etcd_debugging_mvcc_keys_total");
    match (&facts.leases, facts.members.iter().find_map(count)) {
        (Ok(leases), Some(keys)) if *leases >= keys.saturating_add(MIN_UNUSED_LEASES) => {
            report.add(
                Check::UnusedLeases,
                format!("etcd has at least {leases} leases for {}.", quorate_report::counted(keys, "key")),
            );
        }
        (Err(why), Some(_)) => report.unchecked.push(format!("the number of leases: {why}")),
        (Ok(_), _) | (Err(_), None) => {}
    }
}

fn check_agreement(facts: &Facts, report: &mut Report) {
    let survey = facts.survey();
    let status = facts.cluster.as_ref().and_then(|cluster| cluster.status.as_ref());
    let split = describe_split(&survey).map(|split| (Check::SplitCluster, split));
    if let Some((check, evidence)) = split.or_else(|| facts.data.problem(&survey, status)) {
        report.add(check, capitalized(&evidence) + ".");
    }
    if matches!(facts.data, Data::NotAsked) && !survey.is_empty() && voters(&survey).len() != 1 {
        report.unchecked.push(
            "whether the members have the same data, which needs one cluster of which two voters can be read"
                .to_owned(),
        );
    }
}

fn check_conditions(cluster: &EtcdCluster, report: &mut Report) {
    let Some(status) = &cluster.status else {
        return report.unchecked.push(
            "everything, because no operator has written a status: see `kubectl quorate version`".to_owned(),
        );
    };
    for condition in &status.conditions {
        let is_wrong = match condition.type_.as_str() {
            READY | ALL_MEMBERS_HEALTHY | QUORUM_SAFE | CERTIFICATES_VALID => condition.status == "False",
            DATA_CONSISTENT => {
                condition.status != "True"
                    && matches!(
                        Reason::parse(&condition.reason),
                        Some(Reason::DataDiffer | Reason::DataNotCompared)
                    )
            }
            STALLED => condition.status == "True",
            // The user easily forgets to remove `spec.handover`, and node drains wait for that.
            HANDOVER => Reason::parse(&condition.reason) == Some(Reason::HandedOver),
            _ => false,
        };
        if is_wrong && let Some(reason) = Reason::parse(&condition.reason) {
            report.add(Check::Status(reason), condition.message.clone());
        }
    }
}

/// Settings that defeat auth, or that do harm with it.
fn check_auth(cluster: &EtcdCluster, report: &mut Report) {
    let spec = &cluster.spec;
    if !cluster.wants_auth() || spec.handover.is_some() {
        return;
    }
    if spec.has_open_peer_port() {
        let evidence = "spec.tls.plain has Peers, so a client that reaches port 2382 can read and change all data in spite of auth.";
        report.add(Check::Status(Reason::NotEnforced), evidence.to_owned());
    }
    if spec.compaction.mode == CompactionMode::Disabled {
        report.add(
            Check::NoCompaction,
            "spec.compaction.mode is Disabled, and with auth only root may compact.".to_owned(),
        );
    }
    report.advice.extend((spec.has_tenants() && spec.auth.jwt.is_some()).then(|| SIGNED_TOKENS.to_owned()));
}

fn schedule_problem(schedule: &EtcdBackupSchedule, now: Timestamp) -> Option<String> {
    let name = schedule.metadata.name.as_deref().unwrap_or_default();
    let status = schedule.status.as_ref();
    let due = status.and_then(|status| status.due.as_ref()?.parse::<Timestamp>().ok());
    let problem = if schedule.spec.paused {
        "is paused".to_owned()
    } else if status.is_none_or(|status| status.last.is_none()) {
        "has made no backup yet".to_owned()
    } else {
        format!(
            "lacks the backup that was due at {}",
            due.filter(|due| now.duration_since(*due) > BACKUP_OVERDUE_AFTER)?
        )
    };
    Some(format!("The EtcdBackupSchedule {name} {problem}."))
}
