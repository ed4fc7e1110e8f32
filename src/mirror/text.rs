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
    fn every_key_comes_back() {
        let all: Vec<u8> = (0..=255).collect();
        assert_eq!(read(&shown(&all)), Some(all));
        assert_eq!(shown(b"/a%\"\xff "), "/a%25%22%FF%20");
        assert_eq!((read("%4"), read("%zz"), read("%+1")), (None, None, None));
    }
}
