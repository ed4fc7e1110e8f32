//! The known security holes and losses of data in patches of etcd.

use crate::version::{Minor, Version};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Defect {
    /// The defects of patches below [`Minor::floor`].
    OldRelease,
    /// A Range with an explicit, empty `range_end` is authorized as one key, and returns all keys from there on (`mkGteRange`).
    /// etcd 3.7 has the same code until 3.7.5, but decodes such a field as absent.
    RangeBypassesAuth,
    /// An alarm replaces the applier that checks permissions (`Alarm` in server/etcdserver/apply.go).
    AlarmBypassesAuth,
    /// The directory is not synced after the new database file has got its name (`defrag` in backend.go).
    DefragmentationNotDurable,
}

impl Defect {
    /// The most serious first.
    const ALL: [Self; 4] =
        [Self::OldRelease, Self::RangeBypassesAuth, Self::AlarmBypassesAuth, Self::DefragmentationNotDurable];

    pub fn of(version: Version) -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(move |defect| version.patch < defect.first_good_patch(version.minor))
    }

    fn first_good_patch(self, minor: Minor) -> u32 {
        let [v3_5, v3_6, v3_7] = match self {
            Self::OldRelease => return minor.floor().patch,
            Self::RangeBypassesAuth => [37, 18, 0],
            Self::AlarmBypassesAuth => [36, 0, 0],
            Self::DefragmentationNotDurable => [37, 18, 5],
        };
        match minor {
            Minor::V3_5 => v3_5,
            Minor::V3_6 => v3_6,
            Minor::V3_7 => v3_7,
        }
    }

    /// Whether the defect lets a user exceed its permissions, and so matters only with auth.
    pub fn bypasses_auth(self) -> bool {
        matches!(self, Self::RangeBypassesAuth | Self::AlarmBypassesAuth)
    }

    /// What can happen, to follow "In etcd 3.6.16,".
    fn effect(self) -> &'static str {
        match self {
            Self::OldRelease => "known bugs lose data or allow unauthorized access",
            Self::RangeBypassesAuth => "a user who may read one key can read all keys that sort after it",
            Self::AlarmBypassesAuth => "any user can delete keys and get the role root during an alarm",
            Self::DefragmentationNotDurable => {
                "a power failure just after a defragmentation can undo a member's newest writes"
            }
        }
    }
}

/// The effects of some defects, as a part of a sentence.
pub fn describe(defects: &[Defect]) -> String {
    defects.iter().map(|defect| defect.effect()).collect::<Vec<_>>().join(", and ")
}

#[cfg(test)]
mod tests {
    use super::Defect::{AlarmBypassesAuth, DefragmentationNotDurable, OldRelease, RangeBypassesAuth};
    use super::*;

    #[test]
    fn the_defaults_have_no_known_defect() {
        for minor in [Minor::V3_5, Minor::V3_6, Minor::V3_7] {
            assert_eq!(Defect::of(minor.newest()).next(), None, "{minor:?}");
        }
    }

    #[test]
    fn each_minor_has_its_own_defects() {
        let of = |text: &str| Defect::of(text.parse().unwrap()).collect::<Vec<_>>();
        assert_eq!(of("3.5.35"), [RangeBypassesAuth, AlarmBypassesAuth, DefragmentationNotDurable]);
        assert_eq!(of("3.6.17"), [RangeBypassesAuth, DefragmentationNotDurable]);
        assert_eq!(of("3.7.0"), [OldRelease, DefragmentationNotDurable]);
    }
}
