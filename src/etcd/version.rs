//! etcd versions: which ones this operator supports, and which patch a minor means.

use std::fmt;
use std::str::FromStr;

/// A supported minor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Minor {
    V3_5,
    V3_6,
    V3_7,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    pub minor: Minor,
    pub patch: u32,
}

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum InvalidVersion {
    /// Not of the form 3.x or 3.x.y with a known x.
    #[error("version {0:?} is not known: use 3.5, 3.6 or 3.7, or a patch of them such as 3.6.18")]
    Unknown(String),
    /// Older than the oldest allowed patch.
    #[error("version {version} is below {floor}, the oldest that is accepted: use {}", .version.minor.newest())]
    BelowFloor { version: Version, floor: Version },
}

impl Minor {
    const ALL: [Self; 3] = [Self::V3_5, Self::V3_6, Self::V3_7];

    /// The minor version with this text, such as "3.6".
    pub fn named(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|minor| minor.text() == text)
    }

    /// The minor version of a full version, such as "3.6.0"; `None` if it is not known.
    pub fn of(version: &str) -> Option<Self> {
        version.parse().ok().map(|version: Version| version.minor)
    }

    /// The minor version as text, such as "3.6".
    pub fn text(self) -> &'static str {
        match self {
            Self::V3_5 => "3.5",
            Self::V3_6 => "3.6",
            Self::V3_7 => "3.7",
        }
    }

    /// The newest patch that was tested with this operator.
    pub fn newest(self) -> Version {
        let patch = match self {
            Self::V3_5 => 37,
            Self::V3_6 => 18,
            Self::V3_7 => 5,
        };
        Version { minor: self, patch }
    }

    /// The oldest patch that a user may choose (etcd issues 19557, 20793, 20967; GHSA-xg4h-6gfc-h4m8, GHSA-6vch-q96h-7gc3).
    /// The floor is never raised, because manifests in Git name these patches. Later defects are reported instead (`defects.rs`).
    pub fn floor(self) -> Version {
        let patch = match self {
            Self::V3_5 => 33,
            Self::V3_6 => 14,
            Self::V3_7 => 1,
        };
        Version { minor: self, patch }
    }
}

impl Version {
    /// Resolves `spec.version`: a minor means its newest known patch, a patch means itself.
    pub fn resolve(text: &str) -> Result<Self, InvalidVersion> {
        let unknown = || InvalidVersion::Unknown(text.to_owned());
        if let Some(minor) = Minor::named(text) {
            return Ok(minor.newest());
        }
        let version: Self = text.parse().map_err(|()| unknown())?;
        let floor = version.minor.floor();
        if version < floor { Err(InvalidVersion::BelowFloor { version, floor }) } else { Ok(version) }
    }

    /// Whether the data of this version can be stored in the format of the minor version below. Before 3.7.2 etcd may read
    /// an outdated snapshot for that (etcd pull request 22201).
    pub fn supports_downgrade(self) -> bool {
        self.minor != Minor::V3_7 || self.patch >= 2
    }
}

impl FromStr for Version {
    type Err = ();
    fn from_str(text: &str) -> Result<Self, ()> {
        let (minor, patch) = text.rsplit_once('.').ok_or(())?;
        let minor = Minor::named(minor).ok_or(())?;
        Ok(Self { minor, patch: patch.parse().map_err(|_| ())? })
    }
}

impl fmt::Display for Version {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}", self.minor.text(), self.patch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_minor_means_its_newest_patch_and_a_patch_means_itself() {
        let resolved = |text| Version::resolve(text).map(|version| version.to_string());
        assert_eq!(resolved("3.6"), Ok("3.6.18".to_owned()));
        assert_eq!(resolved("3.5.34"), Ok("3.5.34".to_owned()));
        assert!(matches!(resolved("3.4"), Err(InvalidVersion::Unknown(_))));
        assert!(matches!(resolved("3.6.4"), Err(InvalidVersion::BelowFloor { .. })));
    }
}
