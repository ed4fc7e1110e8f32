//! Compares the members that a command has reached, as the operator does.

use std::collections::BTreeSet;

use quorate_client::survey::{hashes, survey};
use quorate_diagnosis::doctor::agreement::{Data, name_of, split};
use quorate_etcd::hash::{Compared, Depth, Participant, Participants, Subject};
use quorate_etcd::survey::{Answer, Survey};
use quorate_etcd::version::Minor;

use crate::reach::Members;

/// Member lists also differ if a member joins or leaves between two answers. So the members are asked again.
pub(crate) async fn settled(members: &Members, mut answers: Survey) -> Survey {
    for _ in 0..3 {
        if split(&answers).is_some() {
            answers = survey(members.addresses.clone(), &members.dialer).await;
        }
    }
    answers
}

/// The voters that read with quorum, and the learners that answer.
pub(crate) fn participants(members: &Members, survey: &Survey) -> Participants {
    let participant = |name: &String| {
        let answer =
            survey.get(name)?.as_ref().ok().filter(|answer| answer.quorum.is_some() || answer.learner)?;
        let address = members.addresses.get(name)?.clone();
        Some((
            answer.member_id,
            Participant { address, learner: answer.learner, is_large: answer.is_large() },
        ))
    };
    survey.keys().filter_map(participant).collect()
}

/// Compares the voters. A learner may still be copying the data.
pub(crate) async fn compare(members: &Members, survey: &Survey, depth: Depth) -> Data {
    let mut voters = participants(members, survey);
    voters.retain(|_, member| !member.learner);
    if voters.len() < 2 || split(survey).is_some() {
        return Data::NotAsked;
    }
    match quorate_client::compare::compare(&voters, &members.dialer, depth).await {
        Ok(compared) if compared.differs() => Data::Compared(compared),
        Ok(equal) => {
            Data::Compared(history(members, survey, &voters).await.filter(Compared::differs).unwrap_or(equal))
        }
        Err(error) => Data::Failed(error.message(|id| Some(name_of(survey, id)))),
    }
}

/// Only etcd's own hash covers old values. It keeps the clients of a large member waiting, and may differ between minor versions.
async fn history(members: &Members, survey: &Survey, voters: &Participants) -> Option<Compared> {
    let answers = || survey.values().flatten().filter(|answer| voters.contains_key(&answer.member_id));
    let minors: BTreeSet<_> = answers().map(|answer| Minor::of(&answer.version)).collect();
    if minors.len() > 1 || answers().any(Answer::is_large) {
        return None;
    }
    let addresses = voters.iter().map(|(id, voter)| (id.to_string(), voter.address.clone())).collect();
    let found = hashes(addresses, &members.dialer, answers().map(|answer| answer.revision).min()?).await;
    let hashes = found.into_iter().filter_map(|(id, hash)| Some((id.parse().ok()?, hash.ok()?))).collect();
    Some(Compared { subject: Subject::History, hashes })
}
