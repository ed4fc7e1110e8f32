//! The members that a command has reached, with their answers.

use std::collections::{BTreeMap, BTreeSet};

use quorate_etcd::ClusterId;
use quorate_etcd::address::Address;
use quorate_etcd::error::MemberError;
use quorate_etcd::survey::{Answer, Survey};

use crate::connect::Dialer;
use crate::survey::survey;

pub struct Reached {
    /// By the names of the members, or by their URLs.
    pub addresses: BTreeMap<String, Address>,
    pub dialer: Dialer,
    pub survey: Survey,
    /// The members whose data were found wrong, and that have not left yet.
    pub discarded: BTreeSet<String>,
    /// Whether the operator has recorded that the members' data differ.
    pub differ: bool,
    /// Whether it is undecided whose data are right.
    pub is_tie: bool,
}

/// No member reads with quorum. The text has the state of each member.
#[derive(Debug, thiserror::Error)]
#[error("no member reads with quorum ({0})")]
pub struct NoQuorum(String);

impl Reached {
    pub async fn at(addresses: BTreeMap<String, Address>, dialer: Dialer) -> Self {
        let survey = survey(addresses.clone(), &dialer).await;
        Self { addresses, dialer, survey, discarded: BTreeSet::new(), differ: false, is_tie: false }
    }

    /// The members that read with quorum and are not discarded, followers first, since a command burdens the one that it asks.
    pub fn reading(&self) -> Vec<(&String, &Answer)> {
        let answers = self.survey.iter().filter_map(|(name, answer)| Some((name, answer.as_ref().ok()?)));
        let mut reading: Vec<_> = answers
            .filter(|(name, answer)| answer.quorum.is_some() && !self.discarded.contains(*name))
            .collect();
        reading.sort_by_key(|(_, answer)| answer.leader == Some(answer.member_id));
        reading
    }

    /// The cluster ID, and the highest revision that a member with quorum had when it was reached.
    pub fn head(&self) -> Result<(ClusterId, i64), NoQuorum> {
        let answers = self.reading().into_iter().map(|(_, answer)| (answer.cluster_id, answer.revision));
        answers.max_by_key(|(_, revision)| *revision).ok_or_else(|| self.no_quorum())
    }

    /// The name and the address of the first member that reads with quorum.
    pub fn best(&self) -> Result<(&String, &Address), NoQuorum> {
        let first = self.reading().first().and_then(|(name, _)| self.addresses.get_key_value(*name));
        first.ok_or_else(|| self.no_quorum())
    }

    fn no_quorum(&self) -> NoQuorum {
        let state = |(name, answer): (&String, &Result<Answer, MemberError>)| match answer {
            Ok(_) if self.discarded.contains(name) => format!("{name} has wrong data"),
            Ok(_) => format!("{name} has no quorum"),
            Err(why) => format!("{name}: {why}"),
        };
        NoQuorum(self.survey.iter().map(state).collect::<Vec<_>>().join("; "))
    }
}
