//! Reads generated logs, for states that a real etcd reaches rarely.

use std::fs;

use quorate_guard::identity::{HexId, Identity};
use quorate_guard::wal::Summary;
use quorate_real_etcd::guarded::wal::{IDENTITY, Writer, hard, position, read};
use tempfile::TempDir;

fn read_written(log: &Writer) -> Result<Summary, String> {
    let folder = TempDir::new().unwrap();
    log.write(folder.path());
    read(folder.path())
}

#[test]
fn a_later_entry_replaces_all_from_its_index_on() {
    let log = Writer::new().entries(1, 1..=9).state(hard(1, 4)).entries(2, 6..=7).state(hard(2, 5));
    assert_eq!(
        read_written(&log),
        Ok(Summary { identity: IDENTITY, hard: hard(2, 5), last: position(2, 7) })
    );
}

#[test]
fn a_snapshot_counts_once_it_is_committed() {
    let received = Writer::new().entries(1, 1..=3).state(hard(1, 3)).snapshot(2, 500);
    assert_eq!(
        read_written(&received).map(|log| log.last),
        Ok(position(1, 3)),
        "it crashed before it took it over"
    );
    let taken_over = received.clone().state(hard(2, 500));
    assert_eq!(read_written(&taken_over).map(|log| log.last), Ok(position(2, 500)));
    let went_on = taken_over.entries(2, 501..=502).state(hard(2, 502));
    assert_eq!(read_written(&went_on).map(|log| log.last), Ok(position(2, 502)));
    let went_on_without = received.entries(2, 4..=5).state(hard(2, 5));
    assert_eq!(read_written(&went_on_without).map(|log| log.last), Ok(position(2, 5)));
}

#[test]
fn segments_form_one_chain() {
    let log =
        Writer::new().entries(1, 1..=5).state(hard(1, 5)).cut(IDENTITY).entries(1, 6..=9).state(hard(1, 9));
    let log = log.cut(IDENTITY).state(hard(1, 9)).entry(1, 10).state(hard(1, 10));
    assert_eq!(read_written(&log).map(|log| log.last), Ok(position(1, 10)));
    assert_eq!(
        read_written(&log.clone().purge()).map(|log| log.last),
        Ok(position(1, 10)),
        "older ones may be purged"
    );

    let folder = TempDir::new().unwrap();
    log.write(folder.path());
    fs::remove_file(folder.path().join("0000000000000001-0000000000000064.wal")).unwrap();
    let missing = "segment 0000000000000002-00000000000000c8.wal is damaged at byte 0: segment 1 is missing";
    assert_eq!(read(folder.path()), Err(missing.to_owned()));

    let other = Writer::new().entries(1, 1..=5).state(hard(1, 4));
    other.write(folder.path());
    fs::rename(
        folder.path().join("0000000000000000-0000000000000000.wal"),
        folder.path().join("0000000000000001-0000000000000064.wal"),
    )
    .unwrap();
    let chain = "segment 0000000000000002-00000000000000c8.wal is damaged at byte 0: \
        the checksum chain is broken: what came before is incomplete or was changed";
    assert_eq!(read(folder.path()), Err(chain.to_owned()));
}

#[test]
fn whole_records_that_contradict_each_other_are_damage() {
    let other = Identity { cluster: HexId(0xc1), member: HexId(0xa2) };
    let start = || Writer::new().entries(1, 1..=3).state(hard(1, 3));
    for (log, problem) in [
        (start().cut(other), "its metadata differ from those before"),
        (start().entry(1, 5), "entry 5 follows entry 3"),
        (start().state(hard(1, 4)), "entries are committed up to 4, but the last one is 3"),
        (start().record(9, b"x"), "the record is of the unknown type 9"),
        (start().record(2, &[0x18]), "there is no valid record"),
    ] {
        let error = read_written(&log).unwrap_err();
        assert!(error.ends_with(problem), "{error}");
    }
}

#[test]
fn a_segment_without_metadata_is_damage_even_if_it_is_the_last() {
    let folder = TempDir::new().unwrap();
    Writer::new().entries(1, 1..=3).cut(IDENTITY).write(folder.path());
    for content in [vec![], vec![0; 4096]] {
        fs::write(folder.path().join("0000000000000001-0000000000000064.wal"), content).unwrap();
        let error = read(folder.path()).unwrap_err();
        assert!(error.ends_with("damaged at byte 0: it has no metadata"), "{error}");
    }
}
