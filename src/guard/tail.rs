//! Follows a log through its segments: reads it once from the beginning, and then only the new records.
//!
//! **Invariant:** everything that a tail has read is on disk: each segment with records was synced after the read, unless
//! the tail was made by [`Tail::without_syncs`].

use std::fs::{self, File};
use std::io::{self, BufReader, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use crate::durable;
use crate::wal::{End, Extent, Log, Problem, read_records};

/// Size of one read. Segments are 64 MB, and larger reads are not faster.
const BUFFER_BYTES: usize = 256 * 1024;

/// etcd keeps about five segments, until a snapshot covers them. A directory with more files than this is not a log.
const MAX_SEGMENTS: usize = 100_000;

/// A segment's file name: `<sequence>-<index of its first entry>.wal`, both 16 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Segment {
    sequence: u64,
    index: u64,
}

/// The log cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TailError {
    /// The directory does not exist.
    #[error("there is no log at {0}")]
    Absent(PathBuf),
    /// The directory has no segments.
    #[error("the log at {0} has no segments")]
    Empty(PathBuf),
    /// The directory cannot be read.
    #[error("could not list {path}")]
    List {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// A segment is damaged.
    #[error("segment {segment} is damaged at byte {offset}")]
    Damaged {
        /// File name of the segment.
        segment: String,
        /// Offset of the first bad record.
        offset: u64,
        #[source]
        problem: Problem,
    },
}

/// A position in a log directory, and the log up to that position.
#[derive(Debug)]
pub struct Tail {
    directory: PathBuf,
    at: Option<(Segment, u64)>,
    log: Log,
    buffer: Vec<u8>,
    syncs: bool,
}

impl Tail {
    /// Starts at the beginning of the log. The directory need not exist yet.
    pub fn new(directory: PathBuf) -> Self {
        Self { directory, at: None, log: Log::default(), buffer: Vec::new(), syncs: true }
    }

    /// Starts at the beginning of the log on a volume that is only read, where a sync may fail.
    pub(crate) fn without_syncs(directory: PathBuf) -> Self {
        Self { syncs: false, ..Self::new(directory) }
    }

    /// File name of the last segment that was read, and the offset behind its last good record.
    pub fn end(&self) -> Option<(String, u64)> {
        self.at.map(|(segment, offset)| (segment.to_string(), offset))
    }

    /// The log as far as it was read.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Reads a log that no etcd is writing, and checks it as a whole.
    pub fn read_all(&mut self) -> Result<(), TailError> {
        self.advance()?;
        let (segment, offset) = self.at.unwrap_or((Segment { sequence: 0, index: 0 }, 0));
        self.log.check_end().map_err(|problem| segment.damaged(offset, problem))
    }

    /// Reads new records. While etcd is writing, an error only means that the last record is incomplete: the earlier
    /// ones are kept, and the next call continues there.
    pub fn advance(&mut self) -> Result<(), TailError> {
        let segments = list_segments(&self.directory)?;
        let known = self.at.and_then(|(segment, _)| segments.iter().position(|other| *other == segment));
        if known.is_none() {
            // This is the first call, or etcd has purged the current segment.
            self.at = None;
            self.log = Log::default();
        }
        let mut rest = segments.into_iter().skip(known.unwrap_or_default()).peekable();
        while let Some(segment) = rest.next() {
            self.read_segment(segment, rest.peek().is_none())?;
        }
        Ok(())
    }

    fn read_segment(&mut self, segment: Segment, last: bool) -> Result<(), TailError> {
        let offset = match self.at {
            Some((current, offset)) if current == segment => offset,
            Some(_) | None => {
                self.log.begin_segment();
                0
            }
        };
        let path = self.directory.join(segment.to_string());
        let at_offset = |problem| segment.damaged(offset, problem);
        let (file, size) = open_at(&path, offset).map_err(Problem::Io).map_err(at_offset)?;
        let mut source = BufReader::with_capacity(BUFFER_BYTES, &file);
        let extent = Extent { offset, size, last };
        let (reached, end) = read_records(&mut source, extent, &mut self.log, &mut self.buffer);
        self.at = Some((segment, reached));
        if reached > offset && self.syncs {
            self.sync(&file, offset == 0)
                .map_err(Problem::Io)
                .map_err(|problem| segment.damaged(reached, problem))?;
        }
        match end {
            Ok(End::Clean) if !last => self.log.check_segment(),
            Ok(End::Clean | End::Torn) => Ok(()),
            Err(problem) => Err(problem),
        }
        .map_err(|problem| segment.damaged(reached, problem))
    }

    /// Syncs a segment, and for a new one also the directory, which makes its name durable.
    fn sync(&self, file: &File, new: bool) -> io::Result<()> {
        file.sync_data()?;
        if new { durable::sync_directory(&self.directory) } else { Ok(()) }
    }
}

impl Segment {
    /// Parses a file name; `None` if it is not that of a segment.
    fn parse(name: &str) -> Option<Self> {
        let (sequence, index) = name.strip_suffix(".wal")?.split_once('-')?;
        let number = |digits: &str| u64::from_str_radix(digits, 16).ok();
        let segment = Self { sequence: number(sequence)?, index: number(index)? };
        (segment.to_string() == name).then_some(segment)
    }

    fn damaged(self, offset: u64, problem: Problem) -> TailError {
        TailError::Damaged { segment: self.to_string(), offset, problem }
    }
}

impl std::fmt::Display for Segment {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{:016x}-{:016x}.wal", self.sequence, self.index)
    }
}

/// The segments in order; an error if one is missing in between.
fn list_segments(directory: &Path) -> Result<Vec<Segment>, TailError> {
    let failed = |source: io::Error| {
        let path = directory.to_owned();
        if source.kind() == io::ErrorKind::NotFound {
            TailError::Absent(path)
        } else {
            TailError::List { path, source }
        }
    };
    let mut segments = Vec::new();
    for entry in fs::read_dir(directory).map_err(failed)?.take(MAX_SEGMENTS) {
        let name = entry.map_err(failed)?.file_name();
        segments.extend(name.to_str().and_then(Segment::parse));
    }
    segments.sort_unstable();
    let next = |segment: &Segment| segment.sequence.saturating_add(1);
    match segments.iter().zip(segments.iter().skip(1)).find(|(one, other)| next(one) != other.sequence) {
        Some((one, other)) => Err(other.damaged(0, Problem::Missing(next(one)))),
        None if segments.is_empty() => Err(TailError::Empty(directory.to_owned())),
        None => Ok(segments),
    }
}

fn open_at(path: &Path, offset: u64) -> io::Result<(File, u64)> {
    let mut file = File::open(path)?;
    let size = file.metadata()?.len();
    file.seek(SeekFrom::Start(offset))?;
    Ok((file, size))
}

#[cfg(test)]
mod tests {
    use super::Segment;

    #[test]
    fn only_names_that_etcd_writes_are_segments() {
        let name = "000000000000000a-0000000000000f00.wal";
        assert_eq!(Segment::parse(name).map(|segment| segment.to_string()).as_deref(), Some(name));
        for other in
            ["0.tmp", "0-0.wal", "000000000000000A-0000000000000f00.wal", "x.wal", "a-b.wal.broken", ".wal"]
        {
            assert_eq!(Segment::parse(other), None, "{other}");
        }
    }
}
