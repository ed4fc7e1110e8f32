//! Keys as text: readable characters stay, every other byte becomes `%` and two hex digits.
//!
//! Mirrors have stored and reported keys in this form since 0.1.0 (format 1), because JSON cannot hold a key that is not
//! UTF-8. Other commands use [`quorate_etcd::key`].

use serde::{Deserialize, Deserializer, Serializer};

/// A key as text.
pub fn shown(key: &[u8]) -> String {
    let mut text = String::with_capacity(key.len());
    for byte in key {
        let plain = byte.is_ascii_graphic() && !matches!(byte, b'%' | b'"' | b'\\');
        if plain { text.push(char::from(*byte)) } else { text.push_str(&format!("%{byte:02X}")) }
    }
    text
}

/// What stands for the last part of a key that must not be named.
const HIDDEN: &[u8] = b"...";

/// The parent prefix of a key, with dots for the rest. The last part of a name may be a secret, such as a token, and anyone who
/// reaches a mirror's port can read its messages.
pub(crate) fn hidden(key: &[u8]) -> Vec<u8> {
    let name = key.strip_suffix(b"/").unwrap_or(key);
    let parent_length = name.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1);
    [name.get(..parent_length).unwrap_or_default(), HIDDEN].concat()
}

/// The distinct parent prefixes of keys that are text already, in their order. See [`hidden`].
pub(crate) fn hidden_names(names: &[impl AsRef<str>]) -> Vec<String> {
    let mut prefixes = Vec::new();
    for name in names {
        let prefix = String::from_utf8_lossy(&hidden(name.as_ref().as_bytes())).into_owned();
        if !prefixes.contains(&prefix) {
            prefixes.push(prefix);
        }
    }
    prefixes
}

/// Converts text to a key; `None` if a `%` is not followed by two hex digits.
pub fn read(text: &str) -> Option<Vec<u8>> {
    let mut key = Vec::with_capacity(text.len());
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        key.push(if byte == b'%' {
            hex_digit(bytes.next()?)? << 4 | hex_digit(bytes.next()?)?
        } else {
            byte
        });
    }
    Some(key)
}

fn hex_digit(byte: u8) -> Option<u8> {
    char::from(byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok())
}

/// For `#[serde(with = …)]`.
pub(super) mod key {
    use super::{Deserialize, Deserializer, Serializer};

    #[expect(clippy::ref_option, reason = "serde gives a reference")]
    pub(in super::super) fn serialize<S: Serializer>(
        key: &Option<Vec<u8>>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        match key {
            Some(key) => to.serialize_some(&super::shown(key)),
            None => to.serialize_none(),
        }
    }

    pub(in super::super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Vec<u8>>, D::Error> {
        let text = Option::<String>::deserialize(from)?;
        text.map(|text| super::read(&text).ok_or_else(|| super::invalid_text::<D::Error>(&text))).transpose()
    }
}

fn invalid_text<E: serde::de::Error>(text: &str) -> E {
    E::custom(format!("{text:?} is no key: after % two hex digits are expected"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_parent_of_a_hidden_key_is_left() {
        let names = ["/a/token", "/a/other", "/b/token/", "token", "/token", ""];
        assert_eq!(hidden_names(&names), ["/a/...", "/b/...", "...", "/..."]);
    }

    #[test]
    fn every_key_comes_back() {
        let all: Vec<u8> = (0..=255).collect();
        assert_eq!(read(&shown(&all)), Some(all));
        assert_eq!(shown(b"/a%\"\xff "), "/a%25%22%FF%20");
        assert_eq!((read("%4"), read("%zz"), read("%+1")), (None, None, None));
    }
}
