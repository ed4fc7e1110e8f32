//! Stores as the programs of ff134e3 and 5312979 have written them with `backup follow` and `backup save`: encrypted, and with a second
//! cluster ID after a restore. The later one is compressed, and was restored to an earlier revision. `revisions.txt` has the keys that `etcdctl get` printed at each revision.

use std::collections::BTreeMap;

use prost::Message as _;
use quorate_backup::inspect::inspect;
use tempfile::TempDir;

use crate::key_value::Record;
use crate::program::{SECRET, with_credentials};

const STORE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/ff134e3/store");
const REVISIONS: &str = include_str!("../fixtures/ff134e3/revisions.txt");
const LATER_STORE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/5312979/store");
const LATER_REVISIONS: &str = include_str!("../fixtures/5312979/revisions.txt");

/// The state that a flag names, as a line of `revisions.txt`.
fn fetched(store: &str, flag: &str) -> String {
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("new.db");
    let (code, output) = with_credentials(
        &[("AGE_IDENTITY", SECRET)],
        &["backup", "fetch", store, file.to_str().unwrap(), flag],
    );
    assert_eq!(code, Some(0), "{flag}: {output}");
    let (snapshot, mut keys) = (inspect(&file).unwrap(), BTreeMap::new());
    let mut add = |name: &[u8], record: &[u8]| {
        let Record { key, value, .. } = Record::decode(record).unwrap();
        // A delete has a longer name, and a raised revision no key.
        let is_put = name.len() == 17 && !key.is_empty();
        keys.insert(key.clone(), is_put.then(|| format!(" {}={}", key.escape_ascii(), value.escape_ascii())));
        Ok(())
    };
    snapshot.database.for_each(b"key", &mut add).unwrap();
    snapshot.contents.revision.to_string() + &keys.into_values().flatten().collect::<String>()
}

#[test]
fn every_revision_comes_back() {
    for (store, revisions, count) in [(STORE, REVISIONS, 26), (LATER_STORE, LATER_REVISIONS, 22)] {
        assert_eq!(revisions.lines().count(), count);
        for line in revisions.lines() {
            assert_eq!(fetched(store, &format!("--revision={}", line.split(' ').next().unwrap())), line);
        }
        assert_eq!(fetched(store, "--at=latest"), revisions.lines().last().unwrap());
    }
    assert!(fetched(STORE, "--at=2026-12-26T12:11:00Z").starts_with("7 "));
    assert!(fetched(STORE, "--at=2026-12-26T12:11:38Z").starts_with("1000000019 "));
}

#[test]
fn its_backups_and_changes_pass_the_check() {
    for store in [STORE, LATER_STORE] {
        let (code, output) = with_credentials(&[("AGE_IDENTITY", SECRET)], &["backup", "check", store]);
        assert_eq!(code, Some(0), "{output}");
    }
    let (code, output) = with_credentials(&[], &["backup", "check", STORE]);
    assert!(code == Some(2) && output.contains("not checked") && !output.contains("DAMAGED"), "{output}");
}
