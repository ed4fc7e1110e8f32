//! The living keys of a snapshot in their order. etcd stores them by revision, so they are sorted in runs, which are written to
//! temporary files and merged.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Seek as _, Write as _};

use prost::Message;

use crate::contents::{KeyValue, decode_record, for_each_record};
use crate::inspect::Snapshot;
use quorate_etcd::bolt::Damage;

/// The approximate memory of one run.
const RUN_BYTES: usize = 16 << 20;
/// The memory that an entry takes besides its key.
const ENTRY_BYTES: usize = 128;

/// A living key, with only a hash of its value.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
pub(crate) struct Entry {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) key: Vec<u8>,
    /// Name of the key's record.
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) record: Vec<u8>,
    #[prost(fixed64, tag = "3")]
    value_hash: u64,
    #[prost(bool, tag = "4")]
    pub(crate) leased: bool,
}

pub(crate) struct SortedKeys {
    runs: Vec<BufReader<File>>,
    /// The next entry of each run.
    heads: BinaryHeap<Reverse<(Entry, usize)>>,
    hasher: RandomState,
}

impl SortedKeys {
    pub(crate) fn under(snapshot: &Snapshot, prefix: &[u8]) -> Result<Self, Damage> {
        let mut keys = Self { runs: Vec::new(), heads: BinaryHeap::new(), hasher: RandomState::new() };
        let mut run = Vec::new();
        let mut bytes = 0;
        for_each_record(&snapshot.database, |name, at, _, record| {
            let KeyValue { key, value, lease } = decode_record(record)?;
            // `etcdutl` leaves a record without a key when it raises the revision.
            if !key.is_empty() && key.starts_with(prefix) && snapshot.contents.is_living(&key, at) {
                bytes += ENTRY_BYTES + key.len();
                let value_hash = keys.hasher.hash_one(value.as_slice());
                run.push(Entry { key, record: name.to_vec(), value_hash, leased: lease != 0 });
            }
            if bytes > RUN_BYTES {
                keys.add_run(std::mem::take(&mut run))?;
                bytes = 0;
            }
            Ok(())
        })?;
        keys.add_run(run)?;
        Ok(keys)
    }

    fn add_run(&mut self, mut run: Vec<Entry>) -> io::Result<()> {
        run.sort_unstable();
        let mut file = BufWriter::new(tempfile::tempfile()?);
        for entry in run {
            file.write_all(&entry.encoded_len().to_le_bytes())?;
            file.write_all(&entry.encode_to_vec())?;
        }
        let mut file = file.into_inner().map_err(io::IntoInnerError::into_error)?;
        file.rewind()?;
        self.runs.push(BufReader::new(file));
        self.refill(self.runs.len() - 1)
    }

    fn refill(&mut self, run: usize) -> io::Result<()> {
        let Some(file) = self.runs.get_mut(run) else { return Ok(()) };
        if file.fill_buf()?.is_empty() {
            return Ok(());
        }
        let mut length = [0; size_of::<usize>()];
        file.read_exact(&mut length)?;
        let mut bytes = vec![0; usize::from_le_bytes(length)];
        file.read_exact(&mut bytes)?;
        self.heads.push(Reverse((Entry::decode(bytes.as_slice())?, run)));
        Ok(())
    }

    /// Takes the next key, if it is not after `last`.
    pub(crate) fn next_up_to(&mut self, last: Option<&[u8]>) -> Result<Option<Entry>, Damage> {
        if self.heads.peek().zip(last).is_some_and(|(Reverse((next, _)), last)| next.key.as_slice() > last) {
            return Ok(None);
        }
        let Some(Reverse((entry, run))) = self.heads.pop() else { return Ok(None) };
        self.refill(run)?;
        Ok(Some(entry))
    }

    pub(crate) fn has_value(&self, entry: &Entry, value: &[u8]) -> bool {
        entry.value_hash == self.hasher.hash_one(value)
    }
}
