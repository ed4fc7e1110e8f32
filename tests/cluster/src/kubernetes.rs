//! The versions of Kubernetes that a cluster can have. 1.37 is one of the Go modules in `programs/`, and takes a quarter
//! of an hour to build. The others are downloaded from conda-forge in less than a minute, for x86-64 only.

use std::fmt::{Display, Formatter};

use serde::{Deserialize, Serialize};

/// A version of Kubernetes.
#[derive(
    clap::ValueEnum, Clone, Copy, Debug, Default, Serialize, Deserialize, PartialEq, Eq, PartialOrd, Ord,
)]
pub(crate) enum Kubernetes {
    /// The oldest that Quorate supports.
    #[value(name = "1.30")]
    Oldest,
    /// The first that resizes running Pods.
    #[value(name = "1.33")]
    Resizing,
    /// That of `cargo verify`.
    #[value(name = "1.34")]
    Downloaded,
    /// Built from source.
    #[default]
    #[value(name = "1.37", alias = "1.36")]
    Built,
}

impl Display for Kubernetes {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(match self {
            Self::Oldest => "1.30",
            Self::Resizing => "1.33",
            Self::Downloaded => "1.34",
            Self::Built => "1.37",
        })
    }
}
