//! Clusters as text: details of one, an overview of many, and a line for a change. Pure.

mod repetitions;
#[cfg(test)]
pub(super) mod samples;
#[cfg(test)]
mod tests;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt as _;
use quorate_api::cluster::MemberStatus;
use quorate_api::db_usage::DbUsage;
use quorate_api::handover::Goal;
use quorate_api::quantity::format_bytes;
use quorate_api::reason::Reason;
use quorate_api::repair::RepairsStatus;
use quorate_api::{EtcdCluster, EtcdClusterStatus, EtcdMirror, condition};
use quorate_etcd::version::Version;
use quorate_plan::backup::observed::is_of;
use quorate_plan::versions::defects::KnownDefects;
use quorate_report::grouped;
use textwrap::core::display_width;

use self::repetitions::without_repetitions;
use super::backups::Backups;
use super::mirrors::{describe_problem, describe_role};
use super::summary::{
    HEALTHY, OUTDATED, State, Summary, Voters, all_members, find_condition, is_voter, summarize,
};
use crate::style::{Cell, Ink, Style, format_table, strip_control_characters};
use crate::timeline::{Unobserved, timeline};

/// Width of the labels.
const LABEL_WIDTH: usize = 10;

/// Facts about a cluster from other objects, as far as this user may read them.
#[derive(Default)]
pub(super) struct Related {
    pub(super) backups: Option<Backups>,
    /// The mirrors of this and other clusters.
    pub(super) mirrors: Vec<EtcdMirror>,
    /// IDs of the mirrors that have fenced the cluster, and of which no EtcdMirror is found.
    pub(super) orphaned_fences: Vec<String>,
    pub(super) unobserved: Vec<Unobserved>,
}

/// Details of one cluster. Lines without data are left out.
pub(super) fn render_details(cluster: &EtcdCluster, related: &Related, style: &Style) -> String {
    let summary = summarize(cluster);
    let backups = related.backups.as_ref();
    let mut text = render_header(cluster, &summary, style);
    text.push('\n');
    let status = &cluster
        .status
        .as_ref()
        .map_or_default(|status| without_repetitions(status, &abnormal_conditions(status)));
    let defects = KnownDefects::of(&cluster.spec, status);
    let roles: Vec<String> =
        related.mirrors.iter().filter_map(|mirror| describe_role(mirror, cluster)).collect();
    let lines = [
        ("Quorum", quorum_line(status, style)),
        ("Leader", leader_line(status, backups)),
        ("DB", database_line(status, style)),
        ("Backup", backups.map(|backups| backups.line.clone())),
        ("Started", status.restored_from.as_ref().map(|from| strip_control_characters(&from.to_string()))),
        ("Alarms", alarms_line(status, style)),
        ("Mirror", (!roles.is_empty()).then(|| roles.join("; "))),
        ("Fence", fence_line(status)),
        ("Repair", last_repair(status, style)),
        ("Spec", spec_line(cluster, status)),
        ("Handover", handover_line(cluster, status)),
        ("Defect", defects.as_ref().map(|known| describe_defect(known, cluster, style))),
    ];
    for (label, line) in lines {
        if let Some(line) = line {
            let line = if line.contains('\n') { line } else { style.wrap(&line, LABEL_WIDTH) };
            text.push_str(&labelled_line(label, &line));
        }
    }
    if !status.members.is_empty() || status.handover.is_some() {
        text.push('\n');
        text.push_str(&members_table(status, style));
    }
    let history = timeline(&status.history, &related.unobserved, style);
    if !history.is_empty() {
        text.push_str(&format!("\n{}\n{}\n", style.paint("HISTORY (UTC)", Ink::Faint), history.join("\n")));
    }
    text.push('\n');
    let fence_problem = related.orphaned_fences.first().map(|id| orphaned_fence_advice(cluster, id));
    let backup_problem = backups.and_then(|backups| backups.problem.clone());
    let is_normal = abnormal_conditions(status).is_empty();
    let mirror_problems = related.mirrors.iter().filter_map(|mirror| describe_problem(mirror, cluster));
    let problems = if is_normal {
        mirror_problems.chain(backup_problem).chain(fence_problem).chain(auth_advice(cluster)).collect()
    } else {
        Vec::new()
    };
    let mut problems = problems.into_iter();
    text.push_str(&match problems.next() {
        Some(problem) => labelled_line("What now", &style.wrap(&problem, LABEL_WIDTH)),
        None if defects.is_some() && summary.state == State::Healthy && is_normal => {
            labelled_line("What now", "Upgrade etcd, as shown above.")
        }
        None => render_advice(cluster, status, &summary, style),
    });
    text.extend(problems.map(|problem| labelled_line("Also", &style.wrap(&problem, LABEL_WIDTH))));
    text
}

/// The advice for a cluster that declares tenants, and does not keep them apart.
fn auth_advice(cluster: &EtcdCluster) -> Option<String> {
    (cluster.spec.has_tenants() && !cluster.wants_auth()).then(|| {
        format!(
            "spec.access allows EtcdUsers, but without spec.auth.enabled their permissions are not enforced. To see whom auth would lock out: kubectl quorate users {} -n {}",
            cluster.name_any(),
            cluster.namespace().unwrap_or_default()
        )
    })
}

fn defect_ink(known: &KnownDefects) -> Ink {
    if known.affects_users { Ink::Bad } else { Ink::Warning }
}

fn describe_defect(known: &KnownDefects, cluster: &EtcdCluster, style: &Style) -> String {
    let (remedy, command) = known.remedy(cluster);
    let mut lines = vec![
        style.paint(&style.wrap(&known.problem(), LABEL_WIDTH), defect_ink(known)),
        style.wrap(&remedy, LABEL_WIDTH),
    ];
    // The command is not wrapped, so that it can be copied.
    lines.extend(command);
    lines.join(&format!("\n{:LABEL_WIDTH$}", ""))
}

/// One row per cluster.
pub(super) fn render_overview(clusters: &[&EtcdCluster], with_namespace: bool, style: &Style) -> String {
    let mut titles = vec!["NAMESPACE", "NAME", "STATE", "MEMBERS", "LEADER", "VERSION", "DB", "AGE", "WHAT"];
    if !with_namespace {
        titles.remove(0);
    }
    let mut rows: Vec<Vec<Cell>> = vec![heading_cells(&titles, style)];
    for cluster in clusters {
        let mut row = overview_row(cluster, &summarize(cluster), style);
        if with_namespace {
            row.insert(0, (cluster.namespace().unwrap_or_default(), Ink::Plain));
        }
        rows.push(row);
    }
    format_table(&rows, style)
}

/// One line about a changed cluster. It has no time, so that repeated lines can be recognised.
pub(super) fn render_change_line(cluster: &EtcdCluster) -> String {
    let summary = summarize(cluster);
    let text = format!(
        "{}/{} {} - {}",
        cluster.namespace().unwrap_or_default(),
        cluster.name_any(),
        summary.state.word(),
        summary.phrase
    );
    let Some(status) = &cluster.status else { return text };
    match (operation_headline(status), abnormal_conditions(status).first()) {
        (Some((_, summary)), _) => format!("{text}. {}", strip_control_characters(summary)),
        (None, Some(worst)) => format!("{text}. {}", condition_sentence(worst)),
        (None, None) => text,
    }
}

fn ink_for_state(state: State) -> Ink {
    match state {
        State::Stalled | State::Unavailable => Ink::Bad,
        State::Deleting
        | State::Starting
        | State::Pending
        | State::Outdated
        | State::Restoring
        | State::Replacing
        | State::Updating
        | State::Degraded
        | State::Handover
        | State::Scaling
        | State::Asleep
        | State::Paused
        | State::Undecided => Ink::Warning,
        State::Healthy => Ink::Good,
    }
}

fn heading_cells(titles: &[&str], style: &Style) -> Vec<Cell> {
    let ink = if style.color { Ink::Faint } else { Ink::Plain };
    titles.iter().map(|title| ((*title).to_owned(), ink)).collect()
}

fn labelled_line(label: &str, line: &str) -> String {
    format!("{label:LABEL_WIDTH$}{line}\n")
}

fn format_version(cluster: &EtcdCluster) -> String {
    let resolved = cluster.status.as_ref().and_then(|status| status.version.as_ref());
    resolved.map_or_else(
        || cluster.spec.version.clone(),
        |version| version.running.as_ref().unwrap_or(&version.resolved).clone(),
    )
}

fn format_age(cluster: &EtcdCluster, style: &Style) -> Option<String> {
    cluster.metadata.creation_timestamp.as_ref().map(|created| style.since(created.0))
}

fn render_header(cluster: &EtcdCluster, summary: &Summary, style: &Style) -> String {
    let name = style.paint(&cluster.name_any(), Ink::Heading);
    let mut parts =
        vec![format!("{name} ({})", cluster.namespace().unwrap_or_default()), format_version(cluster)];
    if let Some(id) = cluster.cluster_id() {
        parts.push(format!("cluster {id}"));
    }
    parts.extend(format_age(cluster, style));
    let state = format!("{} {}", style.symbol("●", "*"), summary.state.word());
    let before = parts.join("  ");
    let after = format!("{} - {}", style.paint(&state, ink_for_state(summary.state)), summary.phrase);
    if style.width.is_some_and(|width| display_width(&before) + 2 + display_width(&after) > width) {
        format!("{before}\n{}", style.wrap(&after, 0))
    } else {
        format!("{before}  {after}")
    }
}

fn quorum_line(status: &EtcdClusterStatus, style: &Style) -> Option<String> {
    let voters = Voters::of(status)?;
    let boxes: Vec<String> = all_members(status).iter().map(|member| member_box(member, style)).collect();
    let can_lose = match voters.tolerance() {
        Some(count) => format!("can lose {count}"),
        None => format!("{} short", voters.quorum() - voters.healthy),
    };
    let learners = match status.members.iter().filter(|member| !is_voter(member)).count() {
        0 => String::new(),
        1 => ", 1 learner".to_owned(),
        count => format!(", {count} learners"),
    };
    let Voters { total, healthy } = voters;
    let boxes = boxes.join(" ");
    // Without quorum no member is healthy, so only the number that answers shows how many must return.
    let answering = all_members(status)
        .iter()
        .filter(|member| ["leader", "follower"].contains(&member.role.as_str()))
        .count();
    if healthy == 0 && answering > 0 {
        let needed = voters.quorum();
        let lack = needed
            .checked_sub(answering)
            .filter(|short| *short > 0)
            .map_or("none reads with quorum".to_owned(), |short| format!("{short} short"));
        return Some(format!(
            "{boxes}  {answering}/{total} voters answer, quorum {needed}, {lack}{learners}"
        ));
    }
    // A member that runs without quorum lets the operator's read time out, like one that is down.
    if healthy == 0 && status.reason == Some(Reason::QuorumLost.to_string()) {
        return Some(format!(
            "{boxes}  no quorum, which needs {} of {total} voters{learners}",
            voters.quorum()
        ));
    }
    Some(format!(
        "{boxes}  {healthy}/{total} voters healthy, quorum {}, {can_lose}{learners}",
        voters.quorum()
    ))
}

fn member_box(member: &MemberStatus, style: &Style) -> String {
    let healthy = member.health == HEALTHY;
    let ink = if is_starting_or_joining(member) { Ink::Warning } else { Ink::Bad };
    match (!is_voter(member), healthy) {
        (true, _) => style.paint(style.symbol("◇", "+"), Ink::Warning),
        (false, true) => style.paint(style.symbol("■", "#"), Ink::Good),
        (false, false) => style.paint(style.symbol("□", "."), ink),
    }
}

fn leader_line(status: &EtcdClusterStatus, backups: Option<&Backups>) -> Option<String> {
    let EtcdClusterStatus { leader, raft_term, .. } = status;
    // The status is not written for each revision, so the last backup may have a later one.
    let own_backups = backups
        .iter()
        .flat_map(|backups| &backups.last)
        .filter(|last| is_of(last, status.cluster_id.as_deref()));
    let revision = own_backups.map(|last| last.revision).chain(status.revision).max();
    let mut parts = Vec::new();
    match (leader, raft_term) {
        (Some(leader), Some(term)) => parts.push(format!("{leader} (term {term})")),
        (Some(leader), None) => parts.push(leader.clone()),
        (None, Some(term)) => parts.push(format!("none (term {term})")),
        (None, None) => parts.extend(revision.map(|_| "none".to_owned())),
    }
    if let Some(revision) = revision {
        parts.push(format!("Revision {}", grouped(revision)));
    }
    (!parts.is_empty()).then(|| parts.join("      "))
}

fn database_line(status: &EtcdClusterStatus, style: &Style) -> Option<String> {
    let text = status.db.as_ref()?;
    let Some((DbUsage { used, quota }, percent)) =
        DbUsage::parse(text).and_then(|usage| Some((usage, usage.percent()?)))
    else {
        return Some(strip_control_characters(text));
    };
    let ink = match percent {
        0..80 => Ink::Good,
        80..95 => Ink::Warning,
        95.. => Ink::Bad,
    };
    Some(format!("{}  {used} of {quota} quota ({percent} %)", style.bar(percent, ink)))
}

fn alarms_line(status: &EtcdClusterStatus, style: &Style) -> Option<String> {
    let text = strip_control_characters(&status.alarms.join(", "));
    (!text.is_empty()).then(|| style.paint(&text, Ink::Bad))
}

fn fence_line(status: &EtcdClusterStatus) -> Option<String> {
    let ids = strip_control_characters(&status.fenced_by.join(", "));
    (!ids.is_empty()).then(|| format!("applications cannot write mirrored keys (mirror ID {ids})"))
}

fn orphaned_fence_advice(cluster: &EtcdCluster, id: &str) -> String {
    strip_control_characters(&format!(
        "No EtcdMirror of the fence is found. Unless a mirror elsewhere copies into this cluster, lift it: kubectl quorate mirror \
         unfence {} -n {} --id={id}",
        cluster.name_any(),
        cluster.namespace().unwrap_or_default()
    ))
}

fn last_repair(status: &EtcdClusterStatus, style: &Style) -> Option<String> {
    let RepairsStatus { counts, last } = status.repairs.as_ref()?;
    let age = last.time.parse().map_or_default(|time| format!(", {} ago", style.since(time)));
    let total = counts.values().copied().fold(0, i64::saturating_add);
    let others = if total > 1 { format!("; the last of {total}") } else { String::new() };
    Some(strip_control_characters(&format!("{last}{age}{others}")))
}

fn spec_line(cluster: &EtcdCluster, status: &EtcdClusterStatus) -> Option<String> {
    // During the bootstrap there is no older spec that members could run.
    status.cluster_id.as_ref()?;
    let observed = status.observed_generation.filter(|generation| *generation >= 0)?;
    let mut parts = Vec::new();
    let newest = cluster.metadata.generation.unwrap_or(observed);
    // During a repair or a restore there are fewer voters than spec.replicas, although the spec was not edited.
    let is_edit = |condition: &&Condition| {
        condition.reason != Reason::Scaling.to_string()
            || status.reason.as_ref() == Some(&condition.reason)
            || operation_headline(status).is_none()
    };
    match find_condition(status, condition::UP_TO_DATE).filter(is_edit) {
        _ if observed < newest => parts.push("changed, not seen by the operator yet".to_owned()),
        Some(condition) if condition.status == "True" => parts.push("up to date".to_owned()),
        Some(condition) => {
            parts.push(format!("not everywhere yet ({})", strip_control_characters(&condition.reason)));
        }
        None => {}
    }
    let next = status
        .version
        .as_ref()
        .filter(|version| version.running.as_ref().is_some_and(|running| *running != version.resolved));
    parts.extend(
        next.map(|version| format!("changing to etcd {}", strip_control_characters(&version.resolved))),
    );
    match find_condition(status, condition::CERTIFICATES_VALID) {
        Some(condition) if condition.status == "True" => parts.push("Certificates ok".to_owned()),
        Some(condition) => {
            parts.push(format!("Certificates: {}", strip_control_characters(&condition.reason)));
        }
        None => {}
    }
    if KnownDefects::of(&cluster.spec, status).is_none() {
        parts.extend(newer_patch(status).map(|newer| format!("etcd {newer} is out: set spec.version to it")));
    }
    (!parts.is_empty()).then(|| parts.join("      "))
}

/// The newest patch of the cluster's minor version that this release of Quorate knows, if the cluster has an older one. The
/// operator keeps the patch that it has chosen until a user edits `spec.version`.
fn newer_patch(status: &EtcdClusterStatus) -> Option<Version> {
    let current: Version = status.version.as_ref()?.resolved.parse().ok()?;
    Some(current.minor.newest()).filter(|newest| *newest > current)
}

fn members_table(status: &EtcdClusterStatus, style: &Style) -> String {
    let mut rows = vec![heading_cells(&["MEMBER", "ROLE", "HEALTH", "NODE", "VERSION", "DB"], style)];
    let has_messages = status.members.iter().any(|member| member.message.is_some());
    for member in &all_members(status) {
        let mut row = member_row(member, status);
        if has_messages {
            row.push((member.message.as_deref().map_or_default(strip_control_characters), Ink::Plain));
        }
        rows.push(row);
    }
    format_table(&rows, style)
}

fn handover_line(cluster: &EtcdCluster, status: &EtcdClusterStatus) -> Option<String> {
    let goal = cluster.spec.handover.as_ref()?.goal;
    let has_guests = status.handover.is_some();
    let is_recorded = status.cluster_id.is_some();
    let undo = match goal {
        _ if !is_recorded => "nothing has changed yet",
        Goal::Try | Goal::Take if has_guests => "can be called off with the goal Give",
        Goal::Try | Goal::Take => "cannot be called off any more",
        Goal::Give => "can be called off with the goal Take",
    };
    Some(format!("goal {goal:?}; {undo}"))
}

fn member_row(member: &MemberStatus, status: &EtcdClusterStatus) -> Vec<Cell> {
    let or_dash =
        |text: Option<&str>| match text.map(strip_control_characters).filter(|text| !text.is_empty()) {
            Some(text) => (text, Ink::Plain),
            None => ("-".to_owned(), Ink::Faint),
        };
    let health = match member.health.as_str() {
        HEALTHY if member.unverified => ("unverified".to_owned(), Ink::Warning),
        HEALTHY => ("ok".to_owned(), Ink::Good),
        "" => ("-".to_owned(), Ink::Faint),
        reason if reason == Reason::Scaling.to_string() && !is_voter(member) => {
            ("joining".to_owned(), Ink::Warning)
        }
        reason if reason == Reason::Hibernated.to_string() && operation_headline(status).is_some() => {
            ("stopped".to_owned(), Ink::Warning)
        }
        reason => (
            strip_control_characters(reason),
            if is_starting_or_joining(member) { Ink::Warning } else { Ink::Bad },
        ),
    };
    let db = member.db_size.and_then(|bytes| u64::try_from(bytes).ok()).map(format_bytes);
    vec![
        (member.name.clone(), Ink::Plain),
        or_dash(Some(member.role.as_str()).filter(|role| *role != "unknown")),
        health,
        or_dash(member.node.as_deref()),
        or_dash(member.version.as_deref()),
        or_dash(db.as_deref()),
    ]
}

/// Whether a member is starting or joining, which is no failure.
fn is_starting_or_joining(member: &MemberStatus) -> bool {
    let starting = [Reason::Bootstrapping, Reason::Recovering, Reason::Defragmenting]
        .iter()
        .any(|reason| reason.to_string() == member.health);
    starting || !is_voter(member)
}

/// Conditions that report a problem or current work, the worst first.
fn abnormal_conditions(status: &EtcdClusterStatus) -> Vec<&Condition> {
    /// Types in the order of their importance, each with its normal status.
    const BY_IMPORTANCE: [(&str, &str); 12] = [
        (condition::STALLED, "False"),
        // Paused comes early, because a paused operator does not do what the other conditions announce.
        (condition::PAUSED, "False"),
        (condition::HANDOVER, "False"),
        (condition::READY, "True"),
        (condition::DATA_CONSISTENT, "True"),
        (condition::ALL_MEMBERS_HEALTHY, "True"),
        (condition::QUORUM_SAFE, "True"),
        (condition::CERTIFICATES_VALID, "True"),
        (condition::FOREIGN_VOLUMES, "False"),
        (condition::UP_TO_DATE, "True"),
        (condition::REVOCATION_PENDING, "False"),
        (condition::RECONCILING, "False"),
    ];
    // The advice of an outdated status may be wrong by now.
    if let Some(outdated) = find_condition(status, OUTDATED) {
        return vec![outdated];
    }
    let known = BY_IMPORTANCE.iter().filter_map(|(type_, normal)| {
        find_condition(status, type_).filter(|condition| condition.status != *normal)
    });
    // A newer operator may have more conditions. Only "False" can be taken for a problem there.
    let unknown = status.conditions.iter().filter(|condition| {
        condition.status == "False" && BY_IMPORTANCE.iter().all(|(type_, _)| *type_ != condition.type_)
    });
    let mut found: Vec<&Condition> = Vec::new();
    for condition in known.chain(unknown) {
        // Several conditions often have the same message, which is shown once.
        let is_repeated = found.iter().any(|earlier| {
            earlier.message == condition.message
                || (earlier.reason == condition.reason && condition.message.is_empty())
        });
        if !is_repeated && !is_redundant(status, condition) {
            found.push(condition);
        }
    }
    // During a roll-out, the roll-out is why a member is down.
    let is_roll_out = |condition: &&Condition| condition.reason == Reason::RollingOut.to_string();
    let is_down = |first: &&Condition| {
        first.type_ == condition::ALL_MEMBERS_HEALTHY
            && [Reason::MemberDown, Reason::Recovering]
                .iter()
                .any(|reason| first.reason == reason.to_string())
    };
    if found.first().is_some_and(is_down)
        && let Some(at) = found.iter().position(is_roll_out)
    {
        let roll_out = found.remove(at);
        found.insert(0, roll_out);
    }
    found
}

/// Whether the condition's reason is one that also occurs as a step of an operation, such as Scaling during a replacement.
fn is_step_of_operation(condition: &Condition) -> bool {
    let steps = [
        Reason::Scaling,
        Reason::Recovering,
        Reason::MemberDown,
        Reason::Hibernated,
        Reason::Bootstrapping,
        Reason::Replacing,
    ];
    Reason::parse(&condition.reason).is_some_and(|reason| steps.contains(&reason))
}

/// The operator's summary, if it names an operation of which the worst condition describes only a step.
fn operation_headline(status: &EtcdClusterStatus) -> Option<(Reason, &str)> {
    let reason = Reason::parse(status.reason.as_deref()?)?;
    let worst = *abnormal_conditions(status).first()?;
    let operations = [
        Reason::Replacing,
        Reason::RestoreRunning,
        Reason::Bootstrapping,
        Reason::Scaling,
        Reason::RollingOut,
    ];
    let says_more = worst.reason != reason.to_string() || reason == Reason::Replacing;
    (operations.contains(&reason) && is_step_of_operation(worst) && says_more)
        .then_some((reason, status.summary.as_deref()?))
}

/// Whether a condition only repeats what another one, or the spec, already says.
fn is_redundant(status: &EtcdClusterStatus, condition: &Condition) -> bool {
    let is_not_ready = find_condition(status, condition::READY).is_some_and(|ready| ready.status != "True");
    let is_single_member = Voters::of(status).is_some_and(|voters| voters.total == 1);
    match condition.type_.as_str() {
        condition::QUORUM_SAFE => is_not_ready || is_single_member,
        // An operation that waits for a comparison reports that itself.
        condition::DATA_CONSISTENT => {
            let is_healthy_and_verified = status.reason == Some(Reason::Healthy.to_string())
                && status.members.iter().all(|member| !member.unverified);
            condition.reason == Reason::ComparingData.to_string() && !is_healthy_and_verified
        }
        // The table of members shows which ones are down.
        condition::ALL_MEMBERS_HEALTHY | condition::RECONCILING => is_not_ready,
        // During the bootstrap everything is still being created.
        condition::UP_TO_DATE | condition::CERTIFICATES_VALID => is_not_ready && status.cluster_id.is_none(),
        _ => false,
    }
}

fn condition_sentence(condition: &Condition) -> String {
    let message = strip_control_characters(&condition.message);
    let stop = if message.is_empty() || message.ends_with(['.', '!', '?']) { "" } else { "." };
    match message.as_str() {
        "" => format!(
            "{}: {} is {}.",
            strip_control_characters(&condition.reason),
            condition.type_,
            condition.status
        ),
        message => format!("{}: {message}{stop}", strip_control_characters(&condition.reason)),
    }
}

/// Lines for the lesser problems, followed by what to do about the worst one.
fn render_advice(
    cluster: &EtcdCluster,
    status: &EtcdClusterStatus,
    summary: &Summary,
    style: &Style,
) -> String {
    let found = abnormal_conditions(status);
    let Some((worst, others)) = found.split_first() else {
        return labelled_line("What now", &style.wrap(advice_without_problem(cluster, summary), LABEL_WIDTH));
    };
    // Handover stays true through all stages, so its time is not that of the message.
    let age = |condition: &Condition| {
        if [condition::HANDOVER, OUTDATED].contains(&condition.type_.as_str()) {
            String::new()
        } else {
            format!(" ({})", style.since(condition.last_transition_time.0))
        }
    };
    let mut text = String::new();
    let headline = operation_headline(status);
    let has_operation = headline.is_some() || summary.state == State::Updating;
    let others = others.iter().filter(|condition| !(has_operation && is_step_of_operation(condition)));
    for (place, condition) in others.enumerate() {
        let label = if place == 0 { "Also" } else { "" };
        let sentence = condition_sentence(condition) + &age(condition);
        text.push_str(&labelled_line(label, &style.wrap(&sentence, LABEL_WIDTH)));
    }
    if let Some((reason, summary)) = headline {
        text.push_str(&labelled_line(
            "What now",
            &style.wrap(&strip_control_characters(summary), LABEL_WIDTH),
        ));
        if !summary.ends_with(&worst.message) {
            text.push_str(&labelled_line(
                "Details",
                &style.wrap(&strip_control_characters(&worst.message), LABEL_WIDTH),
            ));
        }
        return text
            + &labelled_line(
                "",
                &style.paint(&format!("More: kubectl quorate explain {reason}"), Ink::Faint),
            );
    }
    let full_message = condition_sentence(worst);
    let ends_sentence = |at: &usize| {
        let (before, after) = full_message.split_at(*at);
        !before.ends_with("e.g") && after.trim_start_matches(['.', ' ']).starts_with(char::is_alphabetic)
    };
    let end = full_message.match_indices(". ").map(|(at, _)| at).find(ends_sentence);
    let (first, rest) = full_message.split_at(end.map_or(full_message.len(), |end| end + 1));
    let sentence = format!("{first}{}", age(worst));
    text.push_str(&labelled_line("What now", &style.wrap(&sentence, LABEL_WIDTH)));
    let is_in_table = |member: &MemberStatus| member.message.as_deref() == Some(rest.trim_start());
    if !rest.is_empty() && !status.members.iter().any(is_in_table) {
        text.push_str(&labelled_line("Details", &style.wrap(rest.trim_start(), LABEL_WIDTH)));
    }
    let is_lost = worst.type_ == condition::STALLED && worst.reason == Reason::QuorumLost.to_string();
    let command = if is_lost && !operator_names_recovery(status) {
        format!(
            "Run: kubectl quorate recover {} -n {}",
            cluster.name_any(),
            cluster.namespace().unwrap_or_default()
        )
    } else {
        style.paint(
            &format!("More: kubectl quorate explain {}", strip_control_characters(&worst.reason)),
            Ink::Faint,
        )
    };
    text.push_str(&labelled_line("", &command));
    text
}

/// Whether the message of Stalled with the reason QuorumLost has the command for a recovery. The operator leaves the command out
/// if the cluster has foreign voters, unless it has only two voters in all.
fn operator_names_recovery(status: &EtcdClusterStatus) -> bool {
    status.foreign_members.iter().all(|member| member.learner)
        || Voters::of(status).is_some_and(|voters| voters.total == 2)
}

fn advice_without_problem(cluster: &EtcdCluster, summary: &Summary) -> &'static str {
    match summary.state {
        State::Pending if cluster.status.as_ref().is_none_or(|status| status.conditions.is_empty()) => {
            "Wait a few seconds. If it stays like this, the operator is not running, or does not watch this namespace: \
             kubectl get deployments -A -l app.kubernetes.io/name=quorate"
        }
        State::Deleting => "Nothing: it is being deleted.",
        State::Degraded => {
            "Nothing yet: the operator has not said what it will do. Check again in a few seconds."
        }
        State::Stalled
        | State::Unavailable
        | State::Starting
        | State::Handover
        | State::Pending
        | State::Outdated
        | State::Restoring
        | State::Replacing
        | State::Updating
        | State::Scaling => "Check again in a few seconds.",
        State::Healthy | State::Undecided | State::Paused | State::Asleep => "Nothing to do.",
    }
}

fn overview_row(cluster: &EtcdCluster, summary: &Summary, style: &Style) -> Vec<Cell> {
    let status = cluster.status.as_ref();
    let or_dash = |text: Option<String>| match text {
        Some(text) => (strip_control_characters(&text), Ink::Plain),
        None => ("-".to_owned(), Ink::Faint),
    };
    let what = match status.and_then(|status| KnownDefects::of(&cluster.spec, status)) {
        Some(known) => (format!("{}; etcd has known defects", summary.phrase), defect_ink(&known)),
        None => (summary.phrase.clone(), Ink::Plain),
    };
    vec![
        (cluster.name_any(), Ink::Plain),
        (summary.state.word().to_owned(), ink_for_state(summary.state)),
        or_dash(status.and_then(|status| status.ready.clone())),
        or_dash(status.and_then(|status| status.leader.clone())),
        (format_version(cluster), Ink::Plain),
        or_dash(status.and_then(|status| status.db.clone())),
        or_dash(format_age(cluster, style)),
        what,
    ]
}
