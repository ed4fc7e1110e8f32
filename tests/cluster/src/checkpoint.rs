//! What a part of `cargo verify --full` has shown so far, so that a run that was stopped or has failed repeats no story
//! that has passed.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::rights::Rights;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    /// The names of the stories that have passed.
    pub(crate) passed: BTreeSet<String>,
    /// The permissions that the operator has used in them.
    pub(crate) rights: Rights,
    /// What has failed in any run so far. A later pass must not hide it.
    pub(crate) failures: Vec<String>,
    /// The time of all runs so far.
    pub(crate) time: Duration,
}

impl Checkpoint {
    /// With a missing or incomplete file the part begins anew.
    pub(crate) fn load(file: &Path) -> Self {
        serde_json::from_slice(&fs::read(file).unwrap_or_default()).unwrap_or_default()
    }

    /// Writes the file in place, so that it stays the user's when root does this.
    pub(crate) fn save(&self, file: &Path) -> Result<()> {
        fs::write(file, serde_json::to_vec(self)?).with_context(|| format!("cannot write {}", file.display()))
    }
}
