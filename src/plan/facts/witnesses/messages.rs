//! The messages for users while data differ, or are being compared.

use std::collections::BTreeMap;
use std::fmt;

use quorate_api::cluster::RepairMode;
use quorate_api::consistency::{Dispute, DisputedMember};

use super::removal::DEADLINE;
use crate::actions::finding::Finding;
use crate::actions::reason::ClusterReason;
use crate::observed::Inputs;

pub(crate) struct Disputed<'a> {
    pub(crate) inputs: Inputs<'a>,
    pub(crate) dispute: &'a Dispute,
}

impl Disputed<'_> {
    /// The names of the current members whose data are discarded or, if `discarded` is false, were compared and are kept.
    fn names(&self, discarded: bool) -> Vec<&str> {
        let record = &self.inputs.observed.record;
        let is_selected = |member: &&DisputedMember| {
            let is_known = discarded || member.group.is_some() || self.dispute.chosen.is_some();
            member.discarded == discarded
                && is_known
                && member.member_id.parse().is_ok_and(|id| record.has(id))
        };
        self.dispute.members.iter().filter(is_selected).map(|member| member.name.as_str()).collect()
    }

    fn groups(&self) -> String {
        let record = &self.inputs.observed.record;
        let mut groups: BTreeMap<i32, Vec<String>> = BTreeMap::new();
        for member in &self.dispute.members {
            let Some(group) = member.group else { continue };
            let note = match member.member_id.parse() {
                Ok(id) if record.is_witness(id) => "",
                Ok(id) if record.has(id) => " (an unverified copy)",
                Ok(_) | Err(_) => " (removed since)",
            };
            groups.entry(group).or_default().push(format!("{}{note}", member.name));
        }
        groups.values().map(|names| names.join(" and ")).collect::<Vec<_>>().join(" against ")
    }

    /// Whether the witnesses have decided, but the operator may not act without the user.
    fn needs_consent(&self) -> bool {
        let Inputs { desired, observed } = self.inputs;
        let votes = |name: &&str| !observed.record.joining.contains(*name);
        desired.spec.repair.mode == RepairMode::Manual
            && self.dispute.chosen.is_none()
            && self.names(true).iter().any(votes)
    }
}

impl From<Disputed<'_>> for Finding {
    fn from(state: Disputed) -> Self {
        if state.dispute.is_tie() || state.needs_consent() {
            Self::stalled(ClusterReason::RepairRefused, state)
        } else {
            Self::waiting(ClusterReason::DataDiffer, state)
        }
    }
}

impl fmt::Display for Disputed<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let cluster = &self.inputs.desired.name;
        let subject = &self.dispute.subject;
        if self.dispute.is_tie() {
            return write!(
                formatter,
                "The members' {subject} differ, and no majority of verified members agrees: {}. Clients may get different answers. No member is removed and no old data expire until you decide. See the differences with `kubectl quorate diff {cluster} --members`, then choose with `kubectl quorate resolve {cluster} --keep MEMBER`.",
                self.groups()
            );
        }
        let discarded = self.names(true).join(", ");
        let kept_names = self.names(false);
        let by = if self.dispute.chosen.is_some() { "whose data you have chosen" } else { "which agree" };
        write!(
            formatter,
            "The members' {subject} differ: {discarded} must be rebuilt from {}, {by}.",
            kept_names.join(", ")
        )?;
        if let Some(name) = kept_names.first()
            && self.needs_consent()
        {
            write!(
                formatter,
                " spec.repair.mode is Manual, so start that with `kubectl quorate resolve {cluster} --keep {name}`."
            )?;
        }
        Ok(())
    }
}

pub(crate) fn removal_waits() -> Finding {
    let message = format!(
        "The members' data are compared before a healthy voter leaves. If that keeps failing for {} minutes, it leaves all the same, and its volume is kept.",
        DEADLINE.as_mins()
    );
    Finding::waiting(ClusterReason::ComparingData, message)
}
