//! Failures of real etcds: each is provoked, reported by the real guard, stored and classified.
//!
//! `tests/fixtures/failures/<minor>/<Failure>[-<how>].json` is the guard's termination message, byte for byte.
//! `UPDATE_EXPECT=1` writes these files. Without it the failures are provoked again, and each report must be classified
//! like the fixture of that name. No fixture is written by hand.

mod lone;
mod provoke;
mod trio;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::{env, fs, thread};

use quorate_real_etcd::guarded::programs::on_every_minor;

use crate::failure_fixtures::{failure_named, fixtures, folder, sorted};

/// The reports of one minor's guards, by the name of the fixture.
struct Reports {
    minor: &'static str,
    taken: Mutex<BTreeMap<String, String>>,
}

impl Reports {
    /// Stores a report, which must be classified as its name says.
    fn take(&self, name: &str, message: &str) {
        let minor = self.minor;
        assert_eq!(sorted(message), failure_named(name), "{minor}/{name}: {message}");
        let mut taken = self.taken.lock().unwrap();
        assert!(taken.insert(name.to_owned(), message.to_owned()).is_none(), "{name} is taken twice");
    }

    /// Writes the fixtures, or checks that none is missing or left over.
    fn compare(self) {
        let (folder, taken) = (folder().join(self.minor), self.taken.into_inner().unwrap());
        if env::var_os("UPDATE_EXPECT").is_some() {
            drop(fs::remove_dir_all(&folder));
            fs::create_dir_all(&folder).unwrap();
            for (name, message) in &taken {
                fs::write(folder.join(format!("{name}.json")), message).unwrap();
            }
        }
        let fixtures: BTreeSet<String> = fixtures(self.minor).into_keys().collect();
        let taken: BTreeSet<String> = taken.into_keys().collect();
        assert_eq!(fixtures, taken, "left: fixtures of {}; right: what was provoked", self.minor);
    }
}

#[test]
fn failures_of_real_etcds_are_classified() {
    on_every_minor(|minor| {
        let reports = Reports { minor, taken: Mutex::default() };
        thread::scope(|scope| {
            let provoked = [scope.spawn(|| lone::provoke(&reports)), scope.spawn(|| trio::provoke(&reports))];
            for provoked in provoked {
                assert!(provoked.join().is_ok(), "failed on etcd {minor}; its panic is above");
            }
        });
        reports.compare();
    });
}
