//! How a file is stored: compressed, then encrypted. Both are recognized by the first bytes, as are the archives of other tools.

use std::io::{self, BufRead, BufReader, Read, Seek, Write};

use crate::encryption::{MAGIC, OpenError, PrivateKey, Recipient, decrypting_reader, seal};

const ZSTD: &[u8] = b"\x28\xb5\x2f\xfd";
const GZIP: &[u8] = b"\x1f\x8b";
const ZIP: &[u8] = b"PK\x03\x04";
/// zstd's fastest regular level: a backup should not take longer for being compressed.
const COMPRESSION_LEVEL: i32 = 1;
const BUFFER_BYTES: usize = 256 << 10;

pub(super) fn pack(
    from: impl Read,
    compresses: bool,
    recipients: &[Recipient],
    into: &mut impl Write,
) -> io::Result<()> {
    let from = BufReader::with_capacity(BUFFER_BYTES, from);
    let mut from: Box<dyn Read> = if compresses {
        Box::new(zstd::stream::read::Encoder::with_buffer(from, COMPRESSION_LEVEL)?)
    } else {
        Box::new(from)
    };
    if recipients.is_empty() {
        io::copy(&mut from, into).map(drop)
    } else {
        seal(recipients, &mut from, into)
    }
}

/// Whether a file with these first bytes must be unpacked.
pub(super) fn is_packed(begin: &[u8]) -> bool {
    [MAGIC, ZSTD, GZIP, ZIP].iter().any(|magic| begin.starts_with(magic))
}

/// Writes the content of a file, which may have at most `largest` bytes.
pub(super) fn unpack(
    from: impl Read + Seek,
    identities: &[PrivateKey],
    largest: u64,
    into: &mut impl Write,
) -> Result<(), OpenError> {
    let mut from = BufReader::with_capacity(BUFFER_BYTES, from);
    let begin = from.fill_buf()?;
    if begin.starts_with(ZIP) {
        let mut archive = zip::ZipArchive::new(from).map_err(|_| OpenError::Damaged)?;
        if archive.len() != 1 {
            return Err(io::Error::other("it is a zip archive of several files: unpack the snapshot").into());
        }
        let file = archive.by_index(0).map_err(io::Error::other)?;
        decompress(BufReader::with_capacity(BUFFER_BYTES, file), largest, into)
    } else if begin.starts_with(MAGIC) {
        decompress(
            BufReader::with_capacity(BUFFER_BYTES, decrypting_reader(identities, from)?),
            largest,
            into,
        )
    } else {
        decompress(from, largest, into)
    }
}

fn decompress(mut from: impl BufRead, largest: u64, into: &mut impl Write) -> Result<(), OpenError> {
    let begin = from.fill_buf().map_err(OpenError::of)?;
    let mut from: Box<dyn Read> = if begin.starts_with(ZSTD) {
        Box::new(zstd::stream::read::Decoder::with_buffer(from)?)
    } else if begin.starts_with(GZIP) {
        Box::new(flate2::bufread::MultiGzDecoder::new(from))
    } else {
        Box::new(from)
    };
    if io::copy(&mut from.by_ref().take(largest + 1), into).map_err(OpenError::of)? > largest {
        return Err(
            io::Error::other(format!("it has more than {} GiB when it is unpacked", largest >> 30)).into()
        );
    }
    Ok(())
}
