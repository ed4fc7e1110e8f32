//! A store of backups that a test makes up. The snapshots are empty files.

use jiff::Timestamp;
use quorate_backup::series::Series;
use quorate_report::backup::manifest::{Manifest, beside};
use serde_json::json;
use tempfile::TempDir;

/// Milliseconds since 1970 of a second of the test, which begins on Monday, 2026-09-21, at 00:00.
pub(crate) fn at(second: i64) -> i64 {
    (1_789_948_800 + second) * 1000
}

pub(crate) struct Files(pub(crate) TempDir);

impl Files {
    pub(crate) fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.0.path().join(name), content).unwrap();
    }

    pub(crate) fn backup(&self, series: &Series, second: i64, revision: i64) -> String {
        self.backup_as(series, second, revision, (true, false))
    }

    pub(crate) fn backup_as(
        &self,
        series: &Series,
        second: i64,
        revision: i64,
        (proven, lasting): (bool, bool),
    ) -> String {
        let file = series.next(Timestamp::from_millisecond(at(second)).unwrap(), proven, lasting);
        let manifest = Manifest {
            file: file.clone(),
            revision,
            proven,
            reached: Some(at(second) + 500),
            ..Manifest::default()
        };
        self.write(&file, "");
        self.write(&beside(&file), json!(manifest).to_string());
        file
    }

    /// Changes the manifest of a backup.
    pub(crate) fn edit(&self, file: &str, edit: impl FnOnce(&mut Manifest)) {
        let mut manifest =
            serde_json::from_slice(&std::fs::read(self.0.path().join(beside(file))).unwrap()).unwrap();
        edit(&mut manifest);
        self.write(&beside(file), json!(manifest).to_string());
    }
}
