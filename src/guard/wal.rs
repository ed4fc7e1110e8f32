//! Parses etcd's write-ahead log from bytes. This module opens and changes no files.
//!
//! A segment is a sequence of frames. A frame has a 64-bit little-endian length, the record, and padding. The lower 56
//! bits of the length are the record's size; if the sign bit is set, bits 56–58 are the padding to 8 bytes. A record is
//! a protobuf `{type, crc, data}`. Its crc is CRC-32C over the data of *all* records so far, so it chains records and
//! segments: every segment starts with a record that repeats the current value, followed by the metadata. A length of
//! zero marks the preallocated rest of a segment. (etcd `server/storage/wal`: the format is the same in 3.5, 3.6 and
//! 3.7.)
//!
//! The results agree with etcd's, with one exception. If a record is longer than the rest of the last segment, or
//! contains a whole sector of zeros, etcd takes it for a torn write and cuts the log there. A single flipped bit in a
//! length has the same effect, and removes everything acknowledged after it. Here a write counts as torn only if the
//! first bytes are a valid beginning of a record, or are themselves a sector of zeros; everything else is damage.

use std::io::{self, Read};

use crate::identity::{HexId, Identity};

/// Bytes of a frame's length field.
const LENGTH_BYTES: u64 = 8;

/// Disks write whole sectors, so a torn write lacks whole sectors. etcd's `minSectorSize`.
const SECTOR_BYTES: u64 = 512;

/// Longest record header: two tags and two or three numbers before the data.
const HEADER_BYTES: usize = 24;

/// Bytes that are read of a record beyond the end of its segment, enough to check its header.
const CUT_RECORD_READ_BYTES: u64 = 2 * SECTOR_BYTES;

/// Largest record that is read into memory. etcd advises against requests above 10 MiB, but limits a record only by its
/// file.
pub(crate) const MAX_RECORD_BYTES: u64 = 128 * 1024 * 1024;

/// A position in a raft log, ordered as raft compares logs: by term, then by index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Position {
    /// Term of an entry.
    pub term: u64,
    /// Index of the entry.
    pub index: u64,
}

/// The state that a raft member must keep besides its entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HardState {
    /// The highest term that the member has seen.
    pub term: u64,
    /// The member that got this member's vote in that term, or 0.
    pub vote: u64,
    /// The last index known to be committed.
    pub commit: u64,
}

/// Damage in a segment.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    /// The disk returned an error.
    #[error("it cannot be read")]
    Io(#[source] io::Error),
    /// The data have changed since they were written.
    #[error("the record's checksum does not match its data")]
    Checksum,
    /// The bytes are not a record.
    #[error("there is no valid record")]
    Undecodable,
    /// The record is longer than any that etcd writes.
    #[error("the record claims to be {0} bytes long")]
    Length(u64),
    /// The checksum chain over all records is broken.
    #[error("the checksum chain is broken: what came before is incomplete or was changed")]
    Chain,
    /// The log mixes records of two members.
    #[error("its metadata differ from those before")]
    Metadata,
    /// The segment has no metadata; etcd syncs them before it gives a segment its name.
    #[error("it has no metadata")]
    Headless,
    /// etcd has no such record type.
    #[error("the record is of the unknown type {0}")]
    UnknownType(u64),
    /// Entries are missing.
    #[error("entry {found} follows entry {last}")]
    Gap {
        /// The last index before the gap.
        last: u64,
        /// The next index found.
        found: u64,
    },
    /// The log lacks committed entries.
    #[error("entries are committed up to {commit}, but the last one is {last}")]
    Commit {
        /// The last committed index.
        commit: u64,
        /// The last index in the log.
        last: u64,
    },
    /// The segment with this number is missing between two others.
    #[error("segment {0} is missing")]
    Missing(u64),
}

/// Position of a read within a segment.
#[derive(Debug, Clone, Copy)]
pub struct Extent {
    /// The offset in the segment at which the reader stands.
    pub offset: u64,
    /// The size of the segment's file.
    pub size: u64,
    /// Whether this is the last segment: only its end can be a torn write.
    pub last: bool,
}

/// How a segment ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// At the end of the file, or with preallocated zeros.
    Clean,
    /// In an incomplete write after a crash, which etcd removes.
    Torn,
}

/// State of a log, built record by record. More records can be added later.
#[derive(Debug, Clone, Default)]
pub struct Log {
    /// The CRC of all records so far.
    checksum: u32,
    has_chain_begun: bool,
    /// Whether the current segment has had its metadata record.
    has_metadata: bool,
    identity: Option<Identity>,
    last_entry: Option<Position>,
    snapshot: Position,
    /// A snapshot above the committed index, which counts once a hard state commits it.
    unconfirmed_snapshot: Option<Position>,
    hard: HardState,
}

/// Summary of a log for the guard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    /// IDs of the log's member and cluster.
    pub identity: Identity,
    /// The last hard state.
    pub hard: HardState,
    /// The last entry, or the snapshot that replaces all entries before it.
    pub last: Position,
}

impl Summary {
    /// Whether the log has no hard state. etcd syncs the first hard state together with the first entries, before it
    /// votes or acknowledges anything. So no other member or client relies on a blank log.
    pub(crate) fn is_blank(&self) -> bool {
        self.hard == HardState::default()
    }
}

/// Record types in a segment.
const METADATA: u64 = 1;
const ENTRY: u64 = 2;
const STATE: u64 = 3;
const CHECKSUM: u64 = 4;
const SNAPSHOT: u64 = 5;

impl Log {
    /// Call before a segment is read from its beginning.
    pub(crate) fn begin_segment(&mut self) {
        self.has_metadata = false;
    }

    /// Checks the end of a segment that no etcd is writing.
    pub(crate) fn check_segment(&self) -> Result<(), Problem> {
        if self.has_metadata { Ok(()) } else { Err(Problem::Headless) }
    }

    /// The current summary; `None` before the first metadata record.
    pub fn summary(&self) -> Option<Summary> {
        let last = self.last_entry.unwrap_or_default().max(self.snapshot);
        self.identity.map(|identity| Summary { identity, hard: self.hard, last })
    }

    /// Checks the end of a log that no etcd is writing.
    pub(crate) fn check_end(&self) -> Result<(), Problem> {
        let last = self.last_entry.unwrap_or_default().index.max(self.snapshot.index);
        self.check_segment()?;
        if self.hard.commit > last {
            return Err(Problem::Commit { commit: self.hard.commit, last });
        }
        Ok(())
    }

    /// The frame that, as the next one of this log, commits all its entries.
    pub(crate) fn commit_of_all(&self) -> Vec<u8> {
        let last = self.last_entry.unwrap_or_default().max(self.snapshot);
        // etcd writes entries before the hard state that has their term.
        let state =
            encode_varints(&[0x08, self.hard.term.max(last.term), 0x10, self.hard.vote, 0x18, last.index]);
        let checksum = crc32c::crc32c_append(self.checksum, &state);
        let mut record = encode_varints(&[0x08, STATE, 0x10, checksum.into(), 0x1a, state.len() as u64]);
        record.extend(state);
        let size = record.len() as u64;
        record.resize(record.len().next_multiple_of(8), 0);
        let padding = record.len() as u64 - size;
        let length = if padding == 0 { size } else { size | ((0x80 | padding) << 56) };
        length.to_le_bytes().into_iter().chain(record).collect()
    }

    /// Adds one record. After an error the state is unchanged.
    fn fold(&mut self, record: &[u8]) -> Result<(), Problem> {
        let record = Record::decode(record)?;
        if record.kind == CHECKSUM {
            return self.fold_checksum(record.checksum);
        }
        let checksum = crc32c::crc32c_append(self.checksum, record.data);
        if checksum != record.checksum {
            return Err(Problem::Checksum);
        }
        match record.kind {
            METADATA => self.fold_metadata(record.data)?,
            ENTRY => self.fold_entry(record.data)?,
            STATE => self.fold_state(record.data)?,
            SNAPSHOT => self.fold_snapshot(record.data)?,
            unknown => return Err(Problem::UnknownType(unknown)),
        }
        self.checksum = checksum;
        Ok(())
    }

    /// The first remaining segment starts the chain, because older ones are purged; every other one continues it.
    fn fold_checksum(&mut self, checksum: u32) -> Result<(), Problem> {
        if self.has_chain_begun && checksum != self.checksum {
            return Err(Problem::Chain);
        }
        self.has_chain_begun = true;
        self.checksum = checksum;
        Ok(())
    }

    fn fold_metadata(&mut self, data: &[u8]) -> Result<(), Problem> {
        let [member, cluster] = decode_numbers(data, [1, 2])?;
        let identity = Identity { cluster: HexId(cluster), member: HexId(member) };
        if self.identity.is_some_and(|known| known != identity) {
            return Err(Problem::Metadata);
        }
        self.identity = Some(identity);
        self.has_chain_begun = true;
        self.has_metadata = true;
        Ok(())
    }

    /// A later entry with the same or a lower index replaces all entries from that index on: a new leader corrects a
    /// log this way.
    fn fold_entry(&mut self, data: &[u8]) -> Result<(), Problem> {
        let [term, index] = decode_numbers(data, [2, 3])?;
        if let Some(last_entry) = self.last_entry {
            let last = [Some(last_entry), Some(self.snapshot), self.unconfirmed_snapshot]
                .into_iter()
                .flatten()
                .map(|position| position.index)
                .max()
                .unwrap_or_default();
            if index > last.saturating_add(1) {
                return Err(Problem::Gap { last, found: index });
            }
        }
        self.last_entry = Some(Position { term, index });
        Ok(())
    }

    fn fold_state(&mut self, data: &[u8]) -> Result<(), Problem> {
        let [term, vote, commit] = decode_numbers(data, [1, 2, 3])?;
        self.hard = HardState { term, vote, commit };
        self.confirm_snapshot();
        Ok(())
    }

    fn fold_snapshot(&mut self, data: &[u8]) -> Result<(), Problem> {
        let [index, term] = decode_numbers(data, [1, 2])?;
        self.unconfirmed_snapshot = Some(Position { term, index });
        self.confirm_snapshot();
        Ok(())
    }

    /// etcd ignores a snapshot beyond the committed index: it crashed before it had applied that snapshot.
    fn confirm_snapshot(&mut self) {
        if let Some(snapshot) =
            self.unconfirmed_snapshot.take_if(|snapshot| snapshot.index <= self.hard.commit)
        {
            self.snapshot = self.snapshot.max(snapshot);
        }
    }
}

/// Reads records until the segment ends. Returns the offset after the last valid record, and how the segment ended. In
/// any case the log then has exactly the records before that offset.
pub fn read_records(
    source: &mut impl Read,
    extent: Extent,
    log: &mut Log,
    buffer: &mut Vec<u8>,
) -> (u64, Result<End, Problem>) {
    let mut offset = extent.offset;
    loop {
        match read_record(source, Extent { offset, ..extent }, log, buffer) {
            Ok(Step::Record { bytes }) => offset += bytes,
            Ok(Step::End(end)) => return (offset, Ok(end)),
            Err(problem) => return (offset, Err(problem)),
        }
    }
}

/// Result of one read.
enum Step {
    Record { bytes: u64 },
    End(End),
}

fn read_record(
    source: &mut impl Read,
    extent: Extent,
    log: &mut Log,
    buffer: &mut Vec<u8>,
) -> Result<Step, Problem> {
    let mut length = [0; 8];
    match read_fully(source, &mut length)? {
        0 => return Ok(Step::End(End::Clean)),
        8 => (),
        _ if extent.last => return Ok(Step::End(End::Torn)),
        _ => return Err(Problem::Undecodable),
    }
    let length = u64::from_le_bytes(length);
    if length == 0 {
        return Ok(Step::End(End::Clean));
    }
    let (record, padding) = decode_frame_sizes(length);
    let rest = extent.size.saturating_sub(extent.offset + LENGTH_BYTES);
    let is_cut = record + padding > rest;
    if record > MAX_RECORD_BYTES && !is_cut {
        return Err(Problem::Length(record));
    }
    let wanted = if is_cut { rest.min(CUT_RECORD_READ_BYTES) } else { record + padding };
    let body = read_body(source, wanted, buffer)?;
    let is_cut = is_cut || (body.len() as u64) < wanted;
    let whole =
        if is_cut { None } else { usize::try_from(record).ok().and_then(|record| body.get(..record)) };
    let problem = match whole {
        Some(bytes) => match log.fold(bytes) {
            Ok(()) => return Ok(Step::Record { bytes: LENGTH_BYTES + record + padding }),
            Err(problem) => problem,
        },
        None => Problem::Length(record),
    };
    if extent.last && is_torn(body, record, extent.offset + LENGTH_BYTES, is_cut, &problem) {
        return Ok(Step::End(End::Torn));
    }
    Err(problem)
}

/// Decodes the sizes of record and padding from a frame's length.
fn decode_frame_sizes(length: u64) -> (u64, u64) {
    let padding = if length >> 63 == 1 { (length >> 56) & 0x7 } else { 0 };
    (length & 0x00ff_ffff_ffff_ffff, padding)
}

/// Reads `wanted` bytes, or fewer at the end of the file, into the shared buffer.
fn read_body<'a>(source: &mut impl Read, wanted: u64, buffer: &'a mut Vec<u8>) -> Result<&'a [u8], Problem> {
    let wanted = usize::try_from(wanted).map_err(|_| Problem::Length(wanted))?;
    if buffer.len() < wanted {
        buffer.resize(wanted, 0);
    }
    let body = buffer.get_mut(..wanted).unwrap_or_default();
    let filled = read_fully(source, body)?;
    Ok(body.get(..filled).unwrap_or_default())
}

/// Reads until the target is full or the file ends.
fn read_fully(source: &mut impl Read, mut target: &mut [u8]) -> Result<usize, Problem> {
    let wanted = target.len();
    while !target.is_empty() {
        match source.read(target) {
            Ok(0) => break,
            Ok(count) => target = target.get_mut(count..).unwrap_or_default(),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => (),
            Err(error) => return Err(Problem::Io(error)),
        }
    }
    Ok(wanted - target.len())
}

/// Whether a crash while writing explains the bytes: some sectors of the record were never written. A crash does not explain
/// records that are complete but contradictory.
fn is_torn(body: &[u8], record_bytes: u64, at: u64, is_cut: bool, problem: &Problem) -> bool {
    let torn_kind = match problem {
        Problem::Checksum | Problem::Undecodable | Problem::Length(_) => true,
        Problem::Io(_)
        | Problem::Chain
        | Problem::Metadata
        | Problem::Headless
        | Problem::UnknownType(_)
        | Problem::Gap { .. }
        | Problem::Commit { .. }
        | Problem::Missing(_) => false,
    };
    let has_plausible_header = begins_record(body, record_bytes) || has_zero_sector(body, at, HEADER_BYTES);
    torn_kind && has_plausible_header && (is_cut || has_zero_sector(body, at, body.len()))
}

/// Whether the bytes are the beginning of a header of a record with this size.
fn begins_record(body: &[u8], record: u64) -> bool {
    let ends_in_header = body.len() < HEADER_BYTES && (body.len() as u64) < record;
    let mut rest = body;
    ends_in_header
        || take_header(&mut rest).is_some_and(|data| (body.len() - rest.len()) as u64 + data == record)
}

/// Reads the header in front of a record's data, as etcd writes it, and returns the size of the data.
fn take_header(rest: &mut &[u8]) -> Option<u64> {
    take_byte(rest).filter(|tag| *tag == 0x08)?;
    take_number(rest).filter(|kind| (METADATA..=SNAPSHOT).contains(kind))?;
    take_byte(rest).filter(|tag| *tag == 0x10)?;
    take_number(rest).filter(|checksum| u32::try_from(*checksum).is_ok())?;
    match rest.first() {
        Some(0x1a) => take_byte(rest).and_then(|_| take_number(rest)),
        Some(_) | None => Some(0),
    }
}

/// Whether a sector that touches the first `within` bytes is all zeros, as far as the record lies in it.
fn has_zero_sector(body: &[u8], at: u64, within: usize) -> bool {
    let first = usize::try_from(SECTOR_BYTES - at % SECTOR_BYTES).unwrap_or(usize::MAX);
    let (head, tail) = body.split_at_checked(first).unwrap_or((body, &[]));
    let zero = |sector: &[u8]| !sector.is_empty() && sector.iter().all(|byte| *byte == 0);
    let reached = within.saturating_sub(first).div_ceil(512);
    zero(head) || tail.chunks(512).take(reached).any(zero)
}

/// A parsed record, which borrows its data from the buffer.
struct Record<'a> {
    kind: u64,
    checksum: u32,
    data: &'a [u8],
}

impl<'a> Record<'a> {
    fn decode(mut rest: &'a [u8]) -> Result<Self, Problem> {
        let mut record = Self { kind: 0, checksum: 0, data: &[] };
        while !rest.is_empty() {
            match take_field(&mut rest).ok_or(Problem::Undecodable)? {
                (1, Value::Number(kind)) => record.kind = kind,
                (2, Value::Number(checksum)) => {
                    record.checksum = u32::try_from(checksum).map_err(|_| Problem::Undecodable)?;
                }
                (3, Value::Bytes(data)) => record.data = data,
                (1..=3, _) => return Err(Problem::Undecodable),
                _ => (),
            }
        }
        Ok(record)
    }
}

/// Value of a protobuf field. Fixed-size numbers are only skipped, because etcd's records have none.
enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// The numbers in the given fields of a message; 0 for missing ones.
fn decode_numbers<const COUNT: usize>(
    mut rest: &[u8],
    fields: [u64; COUNT],
) -> Result<[u64; COUNT], Problem> {
    let mut found = [0; COUNT];
    while !rest.is_empty() {
        if let (field, Value::Number(value)) = take_field(&mut rest).ok_or(Problem::Undecodable)? {
            let wanted = fields.iter().zip(&mut found).find(|(wanted, _)| **wanted == field);
            if let Some((_, place)) = wanted {
                *place = value;
            }
        }
    }
    Ok(found)
}

fn take_field<'a>(rest: &mut &'a [u8]) -> Option<(u64, Value<'a>)> {
    let tag = take_number(rest)?;
    let value = match tag & 7 {
        0 => Value::Number(take_number(rest)?),
        1 => Value::Bytes(take_bytes(rest, 8)?),
        2 => {
            let length = take_number(rest)?;
            Value::Bytes(take_bytes(rest, usize::try_from(length).ok()?)?)
        }
        5 => Value::Bytes(take_bytes(rest, 4)?),
        _ => return None,
    };
    Some((tag >> 3, value))
}

/// Writes tags and numbers of a message.
fn encode_varints(values: &[u64]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for mut value in values.iter().copied() {
        while value > 0x7f {
            bytes.push(value.to_le_bytes()[0] | 0x80);
            value >>= 7;
        }
        bytes.push(value.to_le_bytes()[0]);
    }
    bytes
}

/// Reads a varint: seven bits per byte, lowest first, at most ten bytes.
fn take_number(rest: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..70).step_by(7) {
        let byte = take_byte(rest)?;
        value |= u64::from(byte & 0x7f).checked_shl(shift).unwrap_or_default();
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

fn take_byte(rest: &mut &[u8]) -> Option<u8> {
    let (&first, after) = rest.split_first()?;
    *rest = after;
    Some(first)
}

fn take_bytes<'a>(rest: &mut &'a [u8], count: usize) -> Option<&'a [u8]> {
    let (taken, after) = rest.split_at_checked(count)?;
    *rest = after;
    Some(taken)
}
