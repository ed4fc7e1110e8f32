//! The text of stored values, and their checksums.

use serde::Serialize;
use sha2::{Digest, Sha256};

/// A stored value is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    /// Not JSON, or not of the expected form.
    #[error("it cannot be read: {0}")]
    Form(String),
    /// The checksum does not match.
    #[error("the checksum does not match: the value was edited by hand")]
    Sum,
}

pub(crate) fn to_json(value: &impl Serialize) -> String {
    // serde_json fails only for maps whose keys are not strings; there are none.
    serde_json::to_string(value).unwrap_or_default()
}

/// The first hex digits of SHA-256.
pub(crate) fn short_digest(text: &str, digits: usize) -> String {
    let hash = Sha256::digest(text.as_bytes());
    let bytes = hash.iter().take(digits / 2);
    bytes.fold(String::new(), |text, byte| text + &format!("{byte:02x}"))
}
