//! Torn, truncated and damaged logs: etcd starts if a crash explains the state, and is refused otherwise.

use std::fs;
use std::path::Path;

use quorate_real_etcd::guarded::wal::{Writer, frames, hard, position, read};
use quorate_real_etcd::programs::quick_folder;
use quorate_support::size::MINORS;
use tempfile::TempDir;

/// Segments written by real etcds (see `fixtures/README.md`), without the preallocated zeros.
pub(crate) fn fixtures() -> Vec<Vec<u8>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures");
    MINORS.map(|minor| fs::read(folder.join(format!("etcd-{minor}.wal"))).unwrap()).into()
}

/// Reads bytes as the only segment of a log.
fn read_bytes(folder: &TempDir, bytes: &[u8]) -> Result<quorate_guard::wal::Summary, String> {
    fs::write(folder.path().join("0000000000000000-0000000000000000.wal"), bytes).unwrap();
    read(folder.path())
}

#[test]
fn a_log_may_end_at_every_byte_after_its_head() {
    let folder = quick_folder();
    for bytes in fixtures() {
        let offsets = frames(&bytes);
        assert_eq!(offsets.last(), Some(&bytes.len()), "the fixture is whole");
        let (head, ends) = offsets.split_at(3);
        // An entry is written before the hard state that commits it, so every prefix of a log is a valid log.
        let mut last = read_bytes(&folder, &bytes[..head[2]]).unwrap();
        for (begin, end) in head[2..].iter().chain(ends).zip(ends) {
            for cut in [begin + 1, begin + 7, begin + 8, begin + 9, begin + 15, end - 8, end - 1] {
                assert_eq!(read_bytes(&folder, &bytes[..cut]), Ok(last), "cut at {cut}");
                let sector = cut / 512 * 512;
                if sector >= head[2] {
                    let mut zeroed = bytes[..sector].to_vec();
                    zeroed.resize(bytes.len() + 4096, 0);
                    assert!(read_bytes(&folder, &zeroed).is_ok(), "zeros from {sector} on");
                }
            }
            last = read_bytes(&folder, &bytes[..*end]).unwrap();
        }
    }
}

#[test]
fn every_byte_of_the_last_record_may_be_missing() {
    let folder = quick_folder();
    for bytes in fixtures() {
        let offsets = frames(&bytes);
        let begin = offsets[offsets.len() - 2];
        let before = read_bytes(&folder, &bytes[..begin]).unwrap();
        for cut in begin..bytes.len() {
            assert_eq!(read_bytes(&folder, &bytes[..cut]), Ok(before), "cut at {cut} of {}", bytes.len());
        }
    }
}

#[test]
fn sectors_that_were_never_written_are_a_torn_write() {
    let folder = quick_folder();
    let start = Writer::new().entries(1, 1..=5).state(hard(1, 5));
    let log = start.clone().large_entry(1, 6, &[7; 5000]).state(hard(1, 6));
    let begin = start.last().len();
    let bytes = log.last();
    for sector in (begin + 8).div_ceil(512)..(begin + 5000) / 512 {
        let mut torn = bytes.to_vec();
        torn[sector * 512..(sector + 1) * 512].fill(0);
        assert_eq!(read_bytes(&folder, &torn).map(|log| log.last), Ok(position(1, 5)), "sector {sector}");
    }
}

#[test]
fn a_flipped_bit_anywhere_before_the_end_is_damage() {
    let folder = quick_folder();
    for bytes in fixtures() {
        let offsets = frames(&bytes);
        // etcd also ignores padding and (in a frame without any) the last byte of a length; and the record's type, byte
        // 9, is not part of its checksum, so a hard state can look like an entry.
        let frame = offsets.len() / 2;
        let begin = offsets[frame];
        let end = offsets[frame + 1];
        let meaningful = begin..end - padding(&bytes, begin);
        let mut unnoticed = Vec::new();
        for (at, bit) in meaningful.flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1 << bit;
            damaged.resize(bytes.len() + 4096, 0);
            if read_bytes(&folder, &damaged).is_ok() {
                unnoticed.push((at - begin, bit));
            }
        }
        assert!(unnoticed.iter().all(|(at, _)| [7, 9].contains(at)), "{unnoticed:?}");
    }
}

fn padding(bytes: &[u8], frame: usize) -> usize {
    let flags = bytes[frame + 7];
    if flags & 0x80 == 0 { 0 } else { usize::from(flags & 7) }
}
