//! Which etcd version the members run, and how they go down to a lower minor version.
//!
//! When all members run a minor version, etcd writes their data in its format, and an older etcd ends at once on such data.
//! So members go down in this order. The state is `status.version`, with what the members answer:
//!
//! | state | next |
//! |---|---|
//! | the spec asks for a lower minor version than `resolved` | `downgrade` names it; new Pods keep the present version |
//! | `downgrade` is in the status | etcd is told to store the data in the older format |
//! | all members do so | `resolved` becomes the lower version |
//! | members run a higher version than `resolved` | they restart one at a time, as for any other edit |
//! | all run the lower version | etcd ends the downgrade by itself, and `downgrade` goes |
//! | the edit is taken back in between | etcd is told to end the downgrade; members that went down restart again |
//!
//! **Invariant (I-13):** no Pod is created with an etcd that cannot open its member's data.

pub mod choice;
pub mod defects;

use std::sync::OnceLock;

use quorate_api::cluster::VersionStatus;
use quorate_etcd::version::{Minor, Version};

use crate::desired::Desired;
use crate::observed::{Inputs, Observed};
use crate::versions::choice::{Release, VersionChoice};

impl Release {
    /// The status after an observation.
    pub fn status(&self, observed: &Observed) -> VersionStatus {
        // What etcd does counts, also if another client has asked for it, or an earlier status was lost.
        // etcd 3.5 does not tell; if only such members answer, the downgrade is over.
        let going_on = going_down(observed).unwrap_or_else(|| {
            if running_versions(observed).next().is_none() { self.downgrade } else { None }
        });
        let (now, downgrade) = match &self.next {
            Some(next) if can_open(observed, next.version.minor) => (next.clone(), going_on),
            Some(next) => (self.now.clone(), Some(next.version.minor)),
            None => (self.too_new(observed).unwrap_or_else(|| self.now.clone()), going_on),
        };
        Self { now, next: None, downgrade }.recorded()
    }

    /// What the members run, if their data are too new for what new Pods would run: the spec was edited while they started for
    /// the first time, or another client has ended the downgrade.
    fn too_new(&self, observed: &Observed) -> Option<VersionChoice> {
        let minor = self.now.version.minor;
        let lowest = running_versions(observed).map(|(version, _, name)| (version, name)).min();
        let (version, name) = lowest.or_else(|| ended_in_bootstrap(observed).min())?;
        // During the first start the data may get that format at any moment.
        let is_newer = observed.record.cluster_id.is_none()
            || running_versions(observed).any(|(_, format, _)| format.is_some_and(|format| format > minor));
        let image = observed.pods.get(name).and_then(|pod| pod.image.as_deref());
        let digest = image.and_then(|image| Some(image.split_once('@')?.1.to_owned()));
        let requested = version.minor.text().to_owned();
        (version.minor > minor && is_newer).then_some(VersionChoice { requested, version, digest })
    }

    /// Whether the members' data are too new for what new Pods would run. The status then names another version.
    pub fn is_too_old(&self, observed: &Observed) -> bool {
        self.next.is_none() && self.too_new(observed).is_some()
    }

    /// Whether a member must take another patch of its version before its data can be stored in an older format.
    pub fn must_be_updated(&self, observed: &Observed, name: &str) -> bool {
        self.next.is_some()
            && self.now.version.can_go_down()
            && running_versions(observed).any(|(version, _, of)| of == name && !version.can_go_down())
    }
}

/// What a member joins with while voters still run a higher minor version than the spec's: theirs. It goes down together with
/// them.
///
/// etcd 3.5 refuses a second learner also when it reads in the log of 3.6 that there were two, and then lacks that member in its
/// list (`ValidateConfigurationChange` in server/etcdserver/api/membership/cluster.go).
pub fn of_joiner(inputs: Inputs) -> Option<Desired> {
    let Inputs { desired, observed } = inputs;
    let voters = observed.known_answers().filter(|(_, answer)| !answer.learner);
    let versions = voters.filter_map(|(name, answer)| Some((answer.version.parse::<Version>().ok()?, name)));
    let (version, name) = versions.max().filter(|(version, _)| version.minor > desired.version.minor)?;
    let image = observed.pods.get(name)?.image.clone()?;
    Some(Desired { version, image, template: OnceLock::new(), settings: OnceLock::new(), ..desired.clone() })
}

/// The versions that the members run, with the formats of their data, and the members' names. Until the cluster is on record, all
/// answers count.
fn running_versions(observed: &Observed) -> impl Iterator<Item = (Version, Option<Minor>, &String)> {
    let survey = if observed.record.cluster_id.is_none() { Some(&observed.survey) } else { None };
    let first = survey.into_iter().flatten().filter_map(|(name, answer)| Some((name, answer.as_ref().ok()?)));
    let answers = observed.known_answers().chain(first);
    answers.filter_map(|(name, answer)| Some((answer.version.parse().ok()?, answer.format, name)))
}

/// The versions with which members have opened their data and ended, before the cluster is on record. They may never have answered.
fn ended_in_bootstrap(observed: &Observed) -> impl Iterator<Item = (Version, &String)> {
    let ended =
        observed.pods.iter().filter(|(_, pod)| observed.record.cluster_id.is_none() && pod.has_opened_data());
    ended.filter_map(|(name, pod)| Some((pod.release.as_deref()?.parse().ok()?, name)))
}

/// Whether all members that answer run a version whose data can be stored in an older format.
pub fn can_go_down(observed: &Observed) -> bool {
    running_versions(observed).all(|(version, ..)| version.can_go_down())
}

/// The lower minor version for which etcd keeps the data now, if any; `None` if no member tells.
pub fn going_down(observed: &Observed) -> Option<Option<Minor>> {
    let reports_downgrade = |version: &str| Minor::of(version) > Some(Minor::V3_5);
    let answers = observed.known_answers().filter(|(_, answer)| reports_downgrade(&answer.version));
    let mut answers = answers.map(|(_, answer)| answer.downgrade).peekable();
    answers.peek()?;
    Some(answers.flatten().next())
}

/// Whether etcd of this minor version can open the data of every member.
///
/// It can while a member runs it, or has run it last and is down: the format changes only when the leader knows that all members
/// run a higher version. So an upgrade that does not get through can be taken back.
pub fn can_open(observed: &Observed, minor: Minor) -> bool {
    let Some(lowest) = running_versions(observed).map(|(runs, ..)| runs.minor).min() else {
        return observed.record.versions.values().any(|version| version.minor <= minor);
    };
    let is_in_format =
        running_versions(observed).all(|(_, format, _)| format.is_some_and(|format| format <= minor));
    // One that only the operator cannot reach may run a higher version by now.
    let is_down = |name: &String| {
        observed.pods.get(name).is_none_or(|pod| !pod.running)
            && !running_versions(observed).any(|(.., of)| of == name)
    };
    let mut down = observed.record.versions.iter().filter(|(name, _)| is_down(name));
    let is_prepared = going_down(observed) == Some(Some(minor))
        && running_versions(observed).count() == observed.record.members.len();
    lowest <= minor || (is_in_format && (is_prepared || down.any(|(_, ran)| ran.minor <= minor)))
}
