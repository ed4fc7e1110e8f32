//! What a running member lacks, what the operator does about it, and what to check.

use quorate_api::illness::Illness;
use quorate_etcd::flags::{CATCH_UP, CATCH_UP_ENTRIES};

use crate::actions::Draft;
use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::actions::wait::Wait;
use crate::cluster::Cluster;
use crate::desired::Desired;
use crate::facts::illness::{
    SlowMember, SlowRestart, avoided_member, cause_of_silence, current_silence_note, second_slow_member,
};
use crate::facts::restart_cause::is_replaced_instead;
use crate::observed::Inputs;
use crate::observed::member_pod::MemberPod;

pub(crate) fn rule(cluster: &Cluster, plan: &mut Draft) {
    let Inputs { desired, observed } = cluster.inputs;
    let slow = SlowMember::current(observed);
    let wait = plan.slow_member_wait.take();
    for (name, pod) in
        observed.record.members.keys().filter_map(|name| Some((name, observed.pods.get(name)?)))
    {
        let node = pod.node.as_deref().unwrap_or_default();
        let mut report = |state: IllnessReport| plan.report(Finding::from(state).about(name.as_str()));
        if let Some(cause) = cause_of_silence(observed, name) {
            report(IllnessReport::Silent {
                name,
                node,
                cause,
                clients: describe_effect_on_clients(pod),
                desired,
            });
        }
        if let Some(slow) = slow.filter(|slow| slow.name == name) {
            report(IllnessReport::Slow {
                slow,
                node,
                action: describe_action(cluster.inputs, slow, pod, wait.as_ref()),
                desired,
            });
        }
        if let Some((_, cause)) = second_slow_member(observed).filter(|(slow, _)| slow == name) {
            report(IllnessReport::SecondSlow { name, node, cause, desired });
        }
        if observed.members.vitals.short_of_memory.contains(name) {
            report(IllnessReport::MemoryLow { name, node, desired });
        }
        if observed.members.vitals.keeps_copying.contains(name)
            && let Some(entries) = shortened_log(desired, pod)
        {
            report(IllnessReport::ShortLog { name, entries, cluster: &desired.name });
        }
    }
    let is_on_probation = |name: &&str| observed.serves(name) && slow.is_none_or(|slow| slow.name != *name);
    plan.report_all(avoided_member(cluster.inputs).filter(is_on_probation).map(IllnessReport::Probation));
}

/// What the operator does about the slow member.
fn describe_action(inputs: Inputs, slow: SlowMember, pod: &MemberPod, wait: Option<&Wait>) -> String {
    if !slow.should_yield_leadership(inputs) {
        return String::new();
    }
    if !slow.loses_clients(inputs) {
        return " It gives up the leadership.".to_owned();
    }
    if avoided_member(inputs) != Some(slow.name) {
        return " It gives up the leadership, but stays in the Service until all other members serve."
            .to_owned();
    }
    let restart = match slow.restart(inputs.observed, pod) {
        SlowRestart::Done => " It has restarted, which ended its clients' connections.".to_owned(),
        _ if is_replaced_instead(inputs, slow.name) => String::new(),
        SlowRestart::Unconfirmed => String::new(),
        SlowRestart::EarlierRelease => {
            " It is not restarted, because its Pod is from an earlier release.".to_owned()
        }
        SlowRestart::NoClients => " It has no clients, so it is not restarted.".to_owned(),
        SlowRestart::TooEarly(start) => format!(
            " A start with its large database takes long, so it is restarted to move its clients only when it has been slow for {start:#}."
        ),
        SlowRestart::Due => wait.map_or_else(
            || " It is restarted, so that its clients move.".to_owned(),
            |wait| format!(" A restart would move its clients, but waits, because {wait}."),
        ),
    };
    format!(" It gives up the leadership and gets no new clients.{restart}")
}

/// How many entries the member's log keeps, if the operator has made that fewer than etcd's default. `None` if the user has set the flag.
fn shortened_log(desired: &Desired, pod: &MemberPod) -> Option<u64> {
    let is_set_by_user = desired.spec.extra_args.keys().any(|flag| flag.ends_with(CATCH_UP));
    pod.catch_up_entries.filter(|entries| *entries < CATCH_UP_ENTRIES && !is_set_by_user)
}

fn describe_effect_on_clients(pod: &MemberPod) -> &'static str {
    match current_silence_note(pod) {
        _ if !pod.takes_orders => {
            " Connected clients keep waiting for it, because its Pod is from an earlier release; a new Pod lets the operator disconnect them."
        }
        Some(note) if note.is_order() => {
            " Its guard was told to stop etcd, so that its clients move to the other members."
        }
        Some(_) | None => "",
    }
}

#[derive(Debug, thiserror::Error)]
enum IllnessReport<'a> {
    #[error("{}{clients} {}", describe_silent_member(.name, .node, *.cause), advice_for_illness(*.cause, .desired))]
    Silent { name: &'a str, node: &'a str, cause: Illness, clients: &'static str, desired: &'a Desired },
    #[error("{} is slow on the node {node}: {} {} ms, and {} ms at the other members.{action} {}", .slow.name, describe_slow_operation(.slow.cause), .slow.record.milliseconds, .slow.record.others_milliseconds, advice_for_illness(.slow.cause, .desired))]
    Slow { slow: SlowMember<'a>, node: &'a str, action: String, desired: &'a Desired },
    #[error("{name} is slow on the node {node}: {} much longer than at the other members. Another member was found slow less than ten minutes ago, so this one is only reported. {}", describe_slow_operation(*.cause), advice_for_illness(*.cause, .desired))]
    SecondSlow { name: &'a str, node: &'a str, cause: Illness, desired: &'a Desired },
    #[error(
        "{name} on the node {node} uses 85 % or more of its Pod's memory limit, and would be killed at that limit. {} `kubectl quorate top {}` shows what its clients do.",
        advice_for_illness(Illness::Memory, .desired),
        .desired.name
    )]
    MemoryLow { name: &'a str, node: &'a str, desired: &'a Desired },
    #[error(
        "{name} keeps copying the leader's database while its clients wait, because the log keeps only {entries} entries to fit into the memory limit. Raise that limit in spec.resources and run `kubectl quorate restart {cluster}`; or, if all requests are small, lower max-request-bytes in spec.extraArgs."
    )]
    ShortLog { name: &'a str, entries: u64, cluster: &'a str },
    #[error("{0} has recovered. It gets new clients after ten minutes, or as soon as another member fails.")]
    Probation(&'a str),
}

fn describe_silent_member(name: &str, node: &str, cause: Illness) -> String {
    match cause {
        Illness::Disk => {
            format!("{name} does not serve, because its disk on the node {node} does not complete writes.")
        }
        Illness::Network => format!(
            "{name} does not serve, because the network does not connect its node {node} with the leader."
        ),
        Illness::Cpu | Illness::CpuLimit => {
            format!("{name} does not serve, because it lacks CPU on the node {node}.")
        }
        Illness::Memory | Illness::Unresponsive => {
            format!("{name} on the node {node} answers neither its peers nor the operator.")
        }
    }
}

fn describe_slow_operation(cause: Illness) -> &'static str {
    match cause {
        Illness::Disk => "a sync of its disk takes",
        Illness::Network => "a round trip over the network takes",
        Illness::Cpu | Illness::CpuLimit | Illness::Memory | Illness::Unresponsive => {
            "a request waits for CPU for"
        }
    }
}

fn advice_for_illness(cause: Illness, desired: &Desired) -> &'static str {
    match cause {
        Illness::CpuLimit if desired.limits().millicores.is_none() => {
            "Its Pod has a CPU limit that is not in the spec, as from a LimitRange. Set a higher one in spec.resources."
        }
        Illness::Memory if desired.limits().memory_bytes.is_none() => {
            "That limit is not in the spec, and may be from a LimitRange. Set a higher one in spec.resources."
        }
        Illness::Disk => "Check the volume of the same name, and what else uses that disk.",
        Illness::Network => {
            "Check the node's network, and that NetworkPolicies let the members reach each other on port 2380."
        }
        Illness::Cpu => "Check what else runs on the node, and request CPU in spec.resources.",
        Illness::CpuLimit => "Raise or remove the CPU limit in spec.resources.",
        Illness::Memory => "Raise the memory limit in spec.resources.",
        Illness::Unresponsive => "Check that the node runs and has CPU and memory left, and then its disk.",
    }
}

impl From<IllnessReport<'_>> for Finding {
    fn from(state: IllnessReport) -> Self {
        let reason = match state {
            IllnessReport::Silent { .. } => ClusterReason::MemberDown,
            IllnessReport::Slow { .. } | IllnessReport::SecondSlow { .. } => ClusterReason::MemberSlow,
            IllnessReport::MemoryLow { .. } | IllnessReport::ShortLog { .. } => ClusterReason::MemoryLow,
            IllnessReport::Probation(_) => ClusterReason::MemberIll,
        };
        Self::waiting(reason, state)
    }
}
