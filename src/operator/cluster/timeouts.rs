//! How long an observation waits for members. With the full deadline, a zone of silent members would occupy all places of the queue
//! for minutes, and clients would wait for a slow leader. What needs the answers of those members is decided on a second observation.

/// The members for which an observation does not wait the full deadline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ShortTimeout {
    #[default]
    None,
    /// The members whose heartbeat has just timed out.
    Silent,
    /// All members, because one is so slow that its clients fail. Under a slow leader, members that are well also answer late.
    All,
}

#[derive(Default)]
pub(super) struct Timeouts {
    /// The members for which the last observation has used the short timeout.
    used: ShortTimeout,
    /// The members for which the next observation may use the short timeout; `None` for all.
    limit: Option<ShortTimeout>,
}

impl Timeouts {
    /// Begins an observation, and returns the members for which it may use the short timeout.
    pub(super) fn begin(&mut self) -> ShortTimeout {
        std::mem::take(self).limit.unwrap_or(ShortTimeout::All)
    }

    pub(super) fn note(&mut self, used: ShortTimeout) {
        self.used = self.used.max(used);
    }

    /// Whether the last observation used the short timeout for more members than its plan tolerates. If so, the next one does not.
    pub(super) fn must_ask_again(&mut self, tolerated: ShortTimeout) -> bool {
        self.limit = (self.used > tolerated).then_some(tolerated);
        self.limit.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_observation_waits_only_for_the_members_that_its_plan_needs() {
        let mut timeouts = Timeouts::default();
        assert_eq!(timeouts.begin(), ShortTimeout::All);
        timeouts.note(ShortTimeout::All);
        timeouts.note(ShortTimeout::Silent);
        assert!(timeouts.must_ask_again(ShortTimeout::Silent));

        assert_eq!(timeouts.begin(), ShortTimeout::Silent);
        timeouts.note(ShortTimeout::Silent);
        assert!(timeouts.must_ask_again(ShortTimeout::None));

        assert_eq!(timeouts.begin(), ShortTimeout::None);
        assert!(!timeouts.must_ask_again(ShortTimeout::None));
        assert_eq!(timeouts.begin(), ShortTimeout::All);
    }
}
