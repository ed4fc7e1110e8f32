//! How far a running replacement has come.

use jiff::{SignedDuration, Timestamp};
use quorate_api::consistency::RemovalCheckState;
use quorate_api::replacement::{Phase, ReplacementStrategy, ReplacementVolume};

use super::assessment::{Assessment, has_usable_volume};
use super::messages::{Outcome, Progress, Timeout};
use crate::desired::duration_or;
use crate::facts::replacement::{How, RunningReplacement};
use crate::facts::roster::Roster;
use crate::facts::safety;
use crate::facts::safety::{Disruption, DisruptionBlocker};
use crate::observed::replacement::Replacement;
use crate::observed::{Inputs, Observed};

/// The time limit if `spec.timeLimit` is invalid.
const DEFAULT_TIME_LIMIT: SignedDuration = SignedDuration::from_hours(1);

/// The progress of a running replacement.
pub(crate) fn assess_running(
    inputs: Inputs,
    roster: Option<&Roster>,
    replacement: &Replacement,
    deferred: Option<&str>,
) -> Assessment {
    let observed = inputs.observed;
    let step = replacement.status.step.clone().unwrap_or_default();
    let (Some(roster), Some(running)) = (roster, RunningReplacement::of(observed)) else {
        let until = deferred.unwrap_or("the cluster has quorum");
        return Assessment::new(Phase::Running, known_step(&step), Progress::Interrupted(until));
    };
    let new = new_member(roster, &running);
    let mut assessment = assess_current_phase(roster, &running, new.as_deref());
    assessment.new_member = new;
    if assessment.phase == Phase::Running
        && let Some(volume) = failed_meanwhile(roster, &running)
    {
        assessment.strategy = Some(ReplacementStrategy::RemoveFirst);
        assessment.volume = Some(volume);
        assessment.message = Progress::FailedMeanwhile(running.name).to_string();
        return assessment;
    }
    let is_pod_overdue = observed.pods.get(running.name).is_some_and(|pod| pod.is_overdue(observed.now));
    if assessment.phase == Phase::Running
        && running.how == How::SameVolume
        && (is_pod_overdue || !has_usable_volume(inputs, running.name))
    {
        assessment.volume = Some(ReplacementVolume::New);
        let why = if is_pod_overdue {
            Progress::VolumeHeld(running.name)
        } else {
            Progress::VolumeGone(running.name)
        };
        assessment.message = why.to_string();
    } else if assessment.phase == Phase::Running && is_overdue(observed, replacement) {
        handle_timeout(roster, &running, &mut assessment);
    }
    assessment
}

const STEPS: [&str; 6] = ["Preflight", "Stop", "RemoveOld", "AddLearner", "CatchUp", "Done"];

/// If the member was to leave last, but is down or has bad data now, it may have to leave first. Returns which volume the new member
/// gets then; `None` if the order stays.
fn failed_meanwhile(roster: &Roster, replacement: &RunningReplacement) -> Option<ReplacementVolume> {
    let old = replacement
        .member(roster)
        .filter(|old| replacement.how == How::AddFirst && (old.is_down() || old.discarded))?;
    if old.discarded || !has_usable_volume(roster.inputs, replacement.name) {
        return Some(ReplacementVolume::New);
    }
    let asked = &replacement.object.spec;
    let keeps = asked.storage.is_none() && asked.placement.is_none();
    let bad = old.has_bad_data();
    bad.then_some(if keeps { ReplacementVolume::Keep } else { ReplacementVolume::New })
}

fn known_step(name: &str) -> &'static str {
    STEPS.into_iter().find(|step| *step == name).unwrap_or("Preflight")
}

pub(crate) fn new_member(roster: &Roster, replacement: &RunningReplacement) -> Option<String> {
    let observed = roster.inputs.observed;
    if replacement.how == How::SameVolume {
        return roster
            .members()
            .find(|member| member.name == replacement.name && member.id != replacement.id)
            .map(|member| member.name.clone());
    }
    let is_successor =
        |volume: &crate::observed::member_volume::Volume| volume.replaces == Some(replacement.id);
    let mut names =
        observed.volumes.iter().filter(|(_, volume)| is_successor(volume)).map(|(name, _)| name.clone());
    names.find(|name| roster.member(name).is_some()).or_else(|| replacement.object.status.new_member.clone())
}

/// Whether the new member already votes. If the volume is used again, it has the name of the old one.
pub(crate) fn new_member_votes(roster: &Roster, replacement: &RunningReplacement, new: Option<&str>) -> bool {
    new.is_some_and(|new| {
        roster.voters.iter().any(|member| member.name == new && member.id != replacement.id)
    })
}

fn assess_current_phase(roster: &Roster, replacement: &RunningReplacement, new: Option<&str>) -> Assessment {
    let Inputs { desired, observed } = roster.inputs;
    let old = replacement.member(roster);
    let votes = new_member_votes(roster, replacement, new);
    let voters = roster.voters.len();
    let has_all_voters = voters >= desired.replicas;
    let name = replacement.name;
    let running = |step, progress: Progress| Assessment::new(Phase::Running, step, progress);
    // The number of voters is restored by `membership`, which waits until all voters are healthy. So the replacement
    // ends here, because no other member can be replaced while it runs.
    if old.is_none() && !votes && !has_all_voters && !voters.is_multiple_of(2) {
        return Assessment::new(
            Phase::Complete,
            "Done",
            Outcome::OthersJoin { name, wanted: desired.replicas },
        );
    }
    if old.is_none() && (votes || has_all_voters) {
        let outcome = match new {
            Some(new) if votes && new == name => Outcome::SameVolume(name),
            Some(new) if votes => Outcome::Replaced { name, new },
            Some(_) | None => Outcome::ScaledDown(name),
        };
        return Assessment::new(Phase::Complete, "Done", outcome);
    }
    if (replacement.how != How::AddFirst || votes)
        && let Some(old) = old
    {
        // A new member that votes already is one voter more than the list will have.
        let list = if replacement.how == How::AddFirst { voters - 1 } else { voters };
        if let Err(why) = safety::check_disruption(roster, Disruption::Leave { member: old, list }) {
            return running("RemoveOld", Progress::DisruptionBlocker(name, why));
        }
        if replacement.how == How::SameVolume && observed.pods.contains_key(name) {
            return running("Stop", Progress::Stopping(name));
        }
        return running("RemoveOld", Progress::Removing(name));
    }
    // The next copy of equal voters would probably differ, too.
    if let Some(learner) = roster.learners.iter().find(|learner| learner.discarded)
        && old.is_some()
        && !roster.voters.iter().any(|voter| voter.discarded)
    {
        return Assessment::new(
            Phase::Failed,
            "Done",
            Progress::CopyDiffers { learner: &learner.name, name },
        );
    }
    if old.is_some() && observed.record.dispute.is_some() {
        return running("CatchUp", Progress::DisruptionBlocker(name, DisruptionBlocker::DataDiffer));
    }
    if old.is_some() && observed.record.removal_state() == Some(RemovalCheckState::Waiting) {
        return running("CatchUp", Progress::DisruptionBlocker(name, DisruptionBlocker::NotCompared));
    }
    let learner = new.and_then(|new| roster.learners.iter().find(|member| member.name == new));
    let Some(learner) = learner else {
        return running("AddLearner", Progress::Preparing(name));
    };
    if let Some(why) = learner.pod.and_then(|pod| pod.unschedulable.as_deref()) {
        return running("CatchUp", Progress::Unschedulable { learner: &learner.name, why });
    }
    let newest_index = roster
        .voters
        .iter()
        .filter_map(|member| Some(member.answer?.applied_index))
        .max()
        .unwrap_or_default();
    let learner_index = learner.answer.map_or(0, |answer| answer.applied_index);
    let percent = learner_index.saturating_mul(100).checked_div(newest_index).unwrap_or_default().min(100);
    // The progress is rounded to steps of ten, because each change is a write.
    let rounded_percent = percent / 10 * 10;
    let mut assessment =
        running("CatchUp", Progress::Copying { learner: &learner.name, percent: rounded_percent });
    assessment.progress = Some(format!("{rounded_percent}%"));
    assessment
}

fn is_overdue(observed: &Observed, replacement: &Replacement) -> bool {
    let limit = duration_or(&replacement.spec.time_limit, DEFAULT_TIME_LIMIT);
    let begun: Option<Timestamp> = replacement.status.started_at.as_ref().and_then(|at| at.parse().ok());
    // The time starts at the creation of the replacement at the earliest, even if the clock of an earlier operator was
    // wrong.
    begun.is_some_and(|begun| observed.now.duration_since(begun.max(replacement.created)) > limit)
}

/// After the time limit the replacement is undone if the old member is still listed. Otherwise one on the same volume continues with
/// a new volume, and any other fails.
fn handle_timeout(roster: &Roster, replacement: &RunningReplacement, assessment: &mut Assessment) {
    let is_listed = replacement.member(roster).is_some();
    let timeout = if is_listed && new_member_votes(roster, replacement, assessment.new_member.as_deref()) {
        assessment.phase = Phase::Failed;
        Timeout::TooLate(replacement.name)
    } else if is_listed {
        assessment.phase = Phase::Failed;
        Timeout::Undone(replacement.name)
    } else if replacement.how == How::SameVolume {
        assessment.volume = Some(ReplacementVolume::New);
        Timeout::Retried
    } else {
        // The replacement ends, because no other member could be replaced while it runs.
        assessment.phase = Phase::Failed;
        Timeout::Abandoned(replacement.name)
    };
    let limit = &replacement.object.spec.time_limit;
    assessment.message = Progress::TimedOut { limit, state: &assessment.message, timeout }.to_string();
}
