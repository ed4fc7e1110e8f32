//! How long an observation waits for members. With the full deadline, a zone of silent members would keep all places of the queue
//! for minutes, and clients would wait for a slow leader. What needs the answers of those members is decided on a second observation.

/// The members for which an observation does not wait the full deadline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Haste {
    #[default]
    None,
    /// Those for which a heartbeat has just waited in vain.
    Silent,
    /// All, because a member is so slow that its clients fail. Under a slow leader, members that are well also answer late.
    All,
}

#[derive(Default)]
pub(super) struct Hurry {
    /// Of the last observation.
    used: Haste,
    /// For the next one.
    limit: Option<Haste>,
}

impl Hurry {
    /// Begins an observation, and returns the haste that it may use.
    pub(super) fn begin(&mut self) -> Haste {
        std::mem::take(self).limit.unwrap_or(Haste::All)
    }

    pub(super) fn note(&mut self, used: Haste) {
        self.used = self.used.max(used);
    }

    /// Whether the last observation was more hasty than its plan tolerates. If so, the next one is not.
    pub(super) fn must_ask_again(&mut self, tolerated: Haste) -> bool {
        self.limit = Some(tolerated).filter(|tolerated| self.used > *tolerated);
        self.limit.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_observation_waits_only_for_the_members_that_its_plan_needs() {
        let mut hurry = Hurry::default();
        assert_eq!(hurry.begin(), Haste::All);
        hurry.note(Haste::All);
        hurry.note(Haste::Silent);
        assert!(hurry.must_ask_again(Haste::Silent));

        assert_eq!(hurry.begin(), Haste::Silent);
        hurry.note(Haste::Silent);
        assert!(hurry.must_ask_again(Haste::None));

        assert_eq!(hurry.begin(), Haste::None);
        assert!(!hurry.must_ask_again(Haste::None));
        assert_eq!(hurry.begin(), Haste::All);
    }
}
