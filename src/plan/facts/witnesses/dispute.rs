//! The states of `status.dispute`.
//!
//! | state | what happens | next |
//! |---|---|---|
//! | none, or a tie | a comparison finds a difference | decided if a majority of the witnesses agrees; otherwise a tie |
//! | any | a user chooses a voter | decided |
//! | any | a comparison finds all equal | none |
//! | decided | the discarded members have left | none |
//! | decided | all other voters have left | a tie |
//!
//! A comparison changes a dispute only if it has covered a witness of each group, and the number of witnesses stays that of the
//! beginning. So a tie is settled neither by the loss of a member, nor by one that gets the leader's database.

use std::collections::BTreeSet;

use quorate_api::consistency::{Dispute, DisputedMember};
use quorate_etcd::MemberId;
use quorate_etcd::hash::{Hashes, Subject, group_by_hash};
use quorate_etcd::survey::Alarm;

use crate::facts::roster::{Member, Roster};
use crate::observed::{Inputs, Observed};

/// The value of `status.dispute` after this observation.
pub(crate) fn next_dispute(roster: &Roster) -> Option<Dispute> {
    let Inputs { desired, observed } = roster.inputs;
    let open = observed.record.dispute.as_ref();
    let hashes = observed
        .comparison
        .hashes
        .as_ref()
        .filter(|hashes| open.is_none_or(|open| comparison_covers(observed, hashes, open)));
    if hashes.is_some() && !observed.data_differ() && roster.has_equal_voters() {
        return None;
    }
    let mut dispute = match hashes {
        Some(hashes) if observed.data_differ() && open.is_none_or(Dispute::is_tie) => {
            dispute_from_hashes(roster, hashes, open)
        }
        Some(_) | None => open?.clone(),
    };
    let is_chosen_by_user =
        |voter: &&Member| desired.data_choice == Some(dispute.choice_of(&voter.id.to_string()));
    if let Some(voter) = roster.voters.iter().find(is_chosen_by_user) {
        keep_chosen_data(roster, &mut dispute, voter.id);
    }
    let is_discarded =
        |member: &Member| dispute.member(&member.id.to_string()).is_some_and(|one| one.discarded);
    if !dispute.is_tie() && !roster.members().any(is_discarded) {
        return None;
    }
    if roster.voters.iter().all(is_discarded) {
        dispute.chosen = None;
        dispute.members.iter_mut().for_each(|member| member.discarded = false);
    }
    Some(dispute)
}

fn is_witness(observed: &Observed, id: MemberId) -> bool {
    observed.record.is_witness(id) && !observed.comparison.copied.contains(&id)
}

/// Whether a comparison could have found the difference again.
fn comparison_covers(observed: &Observed, hashes: &Hashes, dispute: &Dispute) -> bool {
    let misses_history =
        dispute.subject == Subject::History.to_string() && observed.comparison.subject != Subject::History;
    if misses_history && !observed.data_differ() {
        return false;
    }
    let witnesses = hashes.keys().filter(|id| is_witness(observed, **id));
    let compared: BTreeSet<i32> = witnesses.filter_map(|id| dispute.member(&id.to_string())?.group).collect();
    dispute.members.iter().filter_map(|member| member.group).all(|group| compared.contains(&group))
}

/// The dispute that follows from differing hashes. It is decided only by a strict majority of two or more witnesses (W-2).
fn dispute_from_hashes(roster: &Roster, hashes: &Hashes, open: Option<&Dispute>) -> Dispute {
    let observed = roster.inputs.observed;
    let record = &observed.record;
    let count_witnesses = |ids: &BTreeSet<MemberId>| {
        i32::try_from(ids.iter().filter(|id| is_witness(observed, **id)).count()).unwrap_or_default()
    };
    let witnesses = open
        .map_or_else(|| count_witnesses(&record.members.values().copied().collect()), |open| open.witnesses);
    // etcd names no member if its own comparison has found no majority.
    let mut answers = observed.serving().filter_map(|answer| answer.quorum.as_ref());
    let is_unclear = answers.any(|quorum| quorum.alarms.contains(&(MemberId(0), Alarm::Corrupt)));
    let groups = group_by_hash(hashes);
    let majority = groups
        .iter()
        .find(|group| !is_unclear && count_witnesses(group) >= 2 && count_witnesses(group) * 2 > witnesses);
    let entry = |(name, id): (&String, &MemberId)| {
        let group = (1..).zip(&groups).find(|(_, group)| group.contains(id)).map(|(number, _)| number);
        // A learner that was not compared may have copied any member.
        let is_suspect = group.is_some() || record.joining.contains(name);
        let discarded = is_suspect && majority.is_some_and(|majority| !majority.contains(id));
        DisputedMember { name: name.clone(), member_id: id.to_string(), group, discarded }
    };
    Dispute {
        since: open.map_or_else(|| observed.now.to_string(), |open| open.since.clone()),
        subject: observed.comparison.subject.to_string(),
        witnesses,
        members: record.members.iter().map(entry).collect(),
        chosen: None,
    }
}

/// Discards every member that is not known to have the data of the chosen one.
fn keep_chosen_data(roster: &Roster, dispute: &mut Dispute, chosen: MemberId) {
    for member in roster.members() {
        let member_id = member.id.to_string();
        if dispute.member(&member_id).is_none() {
            dispute.members.push(DisputedMember {
                name: member.name.clone(),
                member_id,
                ..DisputedMember::default()
            });
        }
    }
    let chosen = chosen.to_string();
    let group = dispute.member(&chosen).and_then(|member| member.group);
    for member in &mut dispute.members {
        member.discarded = member.member_id != chosen && (group.is_none() || member.group != group);
    }
    dispute.chosen = Some(chosen);
}
