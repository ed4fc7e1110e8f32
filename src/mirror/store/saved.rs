//! Values that an approved scan has discarded. Each is the value of a key `/__quorate/mirror/~saved/ID/KEY@REVISION`.
//!
//! The revision is that of the value's put. The mirror never deletes these keys.

use crate::config::MirrorId;
use crate::keyspace::SAVED_KEYS;

/// Limit of the bytes that one approval saves.
pub const MAX_SAVED_BYTES: usize = 16 << 20;

/// The prefix of a mirror's saved values.
pub fn prefix(id: &MirrorId) -> Vec<u8> {
    [SAVED_KEYS, id.as_str().as_bytes(), b"/"].concat()
}

/// Where the value is saved that `key` got at `revision`.
pub fn name(id: &MirrorId, key: &[u8], revision: i64) -> Vec<u8> {
    [&prefix(id), key, format!("@{revision}").as_bytes()].concat()
}

/// The key and the revision of a saved value; `None` if `name` is not that of one.
pub fn parse<'a>(id: &MirrorId, name: &'a [u8]) -> Option<(&'a [u8], i64)> {
    let mut parts = name.strip_prefix(prefix(id).as_slice())?.rsplitn(2, |byte| *byte == b'@');
    let revision = str::from_utf8(parts.next()?).ok()?.parse().ok()?;
    Some((parts.next()?, revision))
}
