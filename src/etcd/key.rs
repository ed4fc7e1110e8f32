//! Keys as users read and type them. They are bytes from outside, and no control character in them may reach a terminal.

use std::fmt::{self, Write as _};
use std::str::FromStr;

/// A key or a prefix. Different keys have different texts, and each text is parsed as its key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Key(pub Vec<u8>);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(r"write a backslash as \\, and any byte as \xNN")]
pub struct InvalidKey;

/// Writes the bytes of all that is not printable as `\xNN`, and a backslash as two. A [`Key`] is parsed from that.
pub fn escaped(bytes: &[u8]) -> String {
    let mut text = String::new();
    let hex = |text: &mut String, bytes: &[u8]| {
        bytes.iter().try_for_each(|byte| write!(text, "\\x{byte:02x}")).unwrap_or_default();
    };
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\\' => text.push_str("\\\\"),
                '"' | '\'' => text.push(character),
                // This also covers what changes the direction of text, or has no width.
                _ if character.escape_debug().len() > 1 => {
                    hex(&mut text, character.encode_utf8(&mut [0; 4]).as_bytes());
                }
                _ => text.push(character),
            }
        }
        hex(&mut text, chunk.invalid());
    }
    text
}

impl fmt::Display for Key {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&escaped(&self.0))
    }
}

impl FromStr for Key {
    type Err = InvalidKey;

    fn from_str(mut text: &str) -> Result<Self, InvalidKey> {
        fn escape(text: &str) -> Option<(u8, &str)> {
            if let Some(rest) = text.strip_prefix('\\') {
                return Some((b'\\', rest));
            }
            let (digits, rest) = text.strip_prefix('x')?.split_at_checked(2)?;
            if digits.starts_with('+') {
                return None;
            }
            Some((u8::from_str_radix(digits, 16).ok()?, rest))
        }
        let mut bytes = Vec::new();
        while let Some((before, after)) = text.split_once('\\') {
            let (byte, rest) = escape(after).ok_or(InvalidKey)?;
            bytes.extend(before.bytes().chain([byte]));
            text = rest;
        }
        bytes.extend(text.bytes());
        Ok(Self(bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_key_is_printable_and_can_be_typed_again() {
        let text = "/ä \"\u{1b}[2J\u{9b}\u{202e}\\";
        assert_eq!(escaped(text.as_bytes()), r#"/ä "\x1b[2J\xc2\x9b\xe2\x80\xae\\"#);
        for [first, second] in (0..=u16::MAX).map(u16::to_be_bytes) {
            let key = Key(vec![first, second, second, first, second]);
            assert!(!key.to_string().contains(char::is_control));
            assert_eq!(key.to_string().parse(), Ok(key));
        }
        assert_eq!(
            [r"a\", r"\n", r"\x1", r"\x+1", r"\xä"].map(Key::from_str),
            [const { Err(InvalidKey) }; 5]
        );
    }
}
