//! The checks that compare the members' answers with each other. `health` uses them, too.

use std::collections::{BTreeMap, BTreeSet};

use quorate_api::cluster::EtcdClusterStatus;
use quorate_api::reason::Reason;
use quorate_etcd::MemberId;
use quorate_etcd::hash::{Compared, group_by_hash};
use quorate_etcd::survey::{Answer, NoAnswer, Survey};

use super::report::Check;

/// The comparison of the voters' data.
pub enum Data {
    /// Fewer than two voters serve, or they are not one cluster.
    NotAsked,
    Failed(NoAnswer),
    Compared(Compared),
}

/// The name or URL under which a member has answered.
pub fn name_of(survey: &Survey, id: MemberId) -> String {
    let found = survey.iter().find(|(_, answer)| answer.as_ref().is_ok_and(|answer| answer.member_id == id));
    found.map_or_else(|| id.to_string(), |(name, _)| name.clone())
}

/// A message if the members are not one cluster: their cluster IDs or their member lists differ.
pub fn describe_split(survey: &Survey) -> Option<String> {
    let list = |answer: &Answer| {
        let members = answer.quorum.as_ref()?.members.iter();
        let members =
            members.map(|member| format!("{}{}", member.id, if member.learner { " (learner)" } else { "" }));
        Some(format!("[{}]", join_sorted(members, ", ")))
    };
    if let Some(sides) = describe_sides(survey, |answer| Some(answer.cluster_id.to_string())) {
        return Some(format!("the endpoints belong to different clusters: {sides}"));
    }
    describe_sides(survey, list).map(|sides| format!("the member lists differ: {sides}"))
}

/// Each value of a property with the members that have reported it; `None` if all agree.
fn describe_sides(survey: &Survey, property: impl Fn(&Answer) -> Option<String>) -> Option<String> {
    let mut sides: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (name, answer) in survey {
        if let Some(value) = answer.as_ref().ok().and_then(&property) {
            sides.entry(value).or_default().push(name);
        }
    }
    (sides.len() > 1).then(|| {
        join_sorted(sides.iter().map(|(value, names)| format!("{value} at {}", names.join(", "))), "; ")
    })
}

fn join_sorted(parts: impl Iterator<Item = String>, separator: &str) -> String {
    Vec::from_iter(parts.collect::<BTreeSet<_>>()).join(separator)
}

/// The voters of the member list, also those that were not asked.
pub fn voters(survey: &Survey) -> BTreeSet<MemberId> {
    let listed = survey
        .values()
        .flatten()
        .filter_map(|answer| answer.quorum.as_ref())
        .flat_map(|quorum| &quorum.members);
    listed.filter(|member| !member.learner).map(|member| member.id).collect()
}

impl Data {
    /// The finding if the data differ, or the comparison has failed. Only `status` shows which members are unverified copies.
    pub fn problem(&self, survey: &Survey, status: Option<&EtcdClusterStatus>) -> Option<(Check, String)> {
        match self {
            Self::Failed(cause) => Some((
                Check::Status(Reason::DataNotCompared),
                format!("the members' data were not compared: {cause}"),
            )),
            Self::Compared(compared) if compared.differs() => {
                Some((Check::Status(Reason::DataDiffer), describe_difference(compared, survey, status)))
            }
            Self::Compared(_) | Self::NotAsked => None,
        }
    }
}

fn describe_difference(
    Compared { subject, hashes }: &Compared,
    survey: &Survey,
    status: Option<&EtcdClusterStatus>,
) -> String {
    let is_witness = |id: &MemberId| {
        status.is_none_or(|status| {
            !status.members.iter().any(|member| member.unverified && member.member_id == Some(id.to_string()))
        })
    };
    let (witnesses, copies): (BTreeSet<_>, BTreeSet<_>) = voters(survey).into_iter().partition(is_witness);
    // The count in `status.dispute` is the minimum, so that a witness that has left does not turn a tie into a majority.
    let recorded_witnesses =
        status.and_then(|status| usize::try_from(status.dispute.as_ref()?.witnesses).ok());
    let needed = (witnesses.len().max(recorded_witnesses.unwrap_or_default()) / 2 + 1).max(2);
    let names = |ids: &BTreeSet<MemberId>| join_sorted(ids.iter().map(|id| name_of(survey, *id)), ", ");
    let groups = group_by_hash(hashes);
    if let Some(majority) = groups.iter().find(|group| group.intersection(&witnesses).count() >= needed) {
        let others = hashes.keys().filter(|id| !majority.contains(id)).copied().collect();
        return format!("the data of {} differ from the majority's ({subject})", names(&others));
    }
    let sides = join_sorted(groups.iter().map(names), " against ");
    let copies = if copies.is_empty() {
        String::new()
    } else {
        format!(". Unverified copies do not count: {}", names(&copies))
    };
    format!("the members have different data ({subject}), and no majority has the same: {sides}{copies}")
}
