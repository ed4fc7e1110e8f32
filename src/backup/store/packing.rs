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
pub(super) fn is_packed(head: &[u8]) -> bool {
    [MAGIC, ZSTD, GZIP, ZIP].iter().any(|magic| head.starts_with(magic))
}

/// Writes the content of a file, which may have at most `max_bytes` bytes.
pub(super) fn unpack(
    from: impl Read + Seek,
    identities: &[PrivateKey],
    max_bytes: u64,
    into: &mut impl Write,
) -> Result<(), OpenError> {
    let mut from = BufReader::with_capacity(BUFFER_BYTES, from);
    let head = from.fill_buf()?;
    if head.starts_with(ZIP) {
        let mut archive = zip::ZipArchive::new(from).map_err(|_| OpenError::Damaged)?;
        if archive.len() != 1 {
            return Err(io::Error::other("it is a zip archive of several files: unpack the snapshot").into());
        }
        let file = archive.by_index(0).map_err(io::Error::other)?;
        decompress(BufReader::with_capacity(BUFFER_BYTES, file), max_bytes, into)
    } else if head.starts_with(MAGIC) {
        decompress(
            BufReader::with_capacity(BUFFER_BYTES, decrypting_reader(identities, from)?),
            max_bytes,
            into,
        )
    } else {
        decompress(from, max_bytes, into)
    }
}

fn decompress(mut from: impl BufRead, max_bytes: u64, into: &mut impl Write) -> Result<(), OpenError> {
    let head = from.fill_buf().map_err(OpenError::of)?;
    let mut from: Box<dyn Read> = if head.starts_with(ZSTD) {
        Box::new(zstd::stream::read::Decoder::with_buffer(from)?)
    } else if head.starts_with(GZIP) {
        Box::new(flate2::bufread::MultiGzDecoder::new(from))
    } else {
        Box::new(from)
    };
    if io::copy(&mut from.by_ref().take(max_bytes + 1), into).map_err(OpenError::of)? > max_bytes {
        return Err(io::Error::other(format!(
            "it has more than {} GiB when it is unpacked",
            max_bytes >> 30
        ))
        .into());
    }
    Ok(())
}
