//! Keys and values as text. They are bytes from outside, and no control character in them may reach a terminal.

use std::fmt::Write as _;
use std::time::Duration;

use serde_json::Value;
use similar::{ChangeTag, TextDiff};

/// After this time a diff is made coarser, not shorter.
const DIFF_DEADLINE: Duration = Duration::from_millis(500);
/// Unchanged lines around a change.
const CONTEXT: usize = 2;
/// In a binary value, so many printable bytes in a row count as text.
const SHORTEST_TEXT: usize = 3;

/// Writes the bytes of all that is not printable as `\xNN`, and a backslash as two. [`unescaped`] reads that.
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

/// `None` if a backslash is followed by neither another one nor `xNN`.
pub fn unescaped(mut text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some((before, after)) = text.split_once('\\') {
        bytes.extend(before.bytes());
        let (byte, rest) = match after.strip_prefix('\\') {
            Some(rest) => (b'\\', rest),
            None => after.strip_prefix('x')?.split_at_checked(2).and_then(|(digits, rest)| {
                Some((u8::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'))?, rest))
            })?,
        };
        bytes.push(byte);
        text = rest;
    }
    bytes.extend(text.bytes());
    Some(bytes)
}

/// A value as lines: JSON is indented, and of a binary value, such as Kubernetes' protobuf, only the text is taken.
fn lines(value: &[u8]) -> Vec<String> {
    let of_text = |text: &str| text.split_terminator('\n').map(|line| escaped(line.as_bytes())).collect();
    if let Ok(json @ (Value::Object(_) | Value::Array(_))) = serde_json::from_slice(value) {
        return of_text(&format!("{json:#}"));
    }
    if let Some(text) = str::from_utf8(value).ok().filter(|text| !text.contains('\0')) {
        return of_text(text);
    }
    value
        .split(|byte| !(b' '..=b'~').contains(byte))
        .filter(|run| run.len() >= SHORTEST_TEXT)
        .map(escaped)
        .collect()
}

/// Lines that begin with `-`, `+` or a space, and `...` where unchanged ones are left out.
pub fn difference(old: &[u8], new: &[u8]) -> Vec<String> {
    let (old_lines, new_lines) = (lines(old), lines(new));
    if old_lines == new_lines {
        return vec![
            if old == new { "  (the same value)" } else { "  (only binary data or formatting differ)" }
                .to_owned(),
        ];
    }
    let [old, new] =
        [&old_lines, &new_lines].map(|lines| lines.iter().map(String::as_str).collect::<Vec<_>>());
    let (diff, mut shown) =
        (TextDiff::configure().timeout(DIFF_DEADLINE).diff_slices(&old, &new), Vec::new());
    for group in diff.grouped_ops(CONTEXT) {
        shown.extend((!shown.is_empty()).then(|| "  ...".to_owned()));
        for change in group.iter().flat_map(|operation| diff.iter_changes(operation)) {
            let sign = match change.tag() {
                ChangeTag::Equal => ' ',
                ChangeTag::Delete => '-',
                ChangeTag::Insert => '+',
            };
            shown.push(format!("{sign} {}", change.value()));
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn any_key_is_printable_and_can_be_typed_again() {
        assert_eq!(
            escaped("/ä \"\u{1b}[2J\u{9b}\u{202e}\\".as_bytes()),
            r#"/ä "\x1b[2J\xc2\x9b\xe2\x80\xae\\"#
        );
        let random = &mut StdRng::seed_from_u64(1);
        for _ in 0..2000 {
            let key = random.random::<[u8; 12]>();
            assert!(!escaped(&key).contains(char::is_control));
            assert_eq!(unescaped(&escaped(&key)).unwrap(), key);
        }
        assert_eq!([r"a\", r"\n", r"\x1", r"\x+1", r"\xä"].map(unescaped), [const { None }; 5]);
    }

    #[test]
    fn values_are_compared_by_lines() {
        assert_eq!(
            difference(br#"{"a":1,"b":2}"#, br#"{"a":1,"b":3}"#),
            ["  {", r#"    "a": 1,"#, r#"-   "b": 2"#, r#"+   "b": 3"#, "  }"]
        );
        assert_eq!(difference(b"k8s\0\x01web", b"k8s\0\x01shop"), ["  k8s", "- web", "+ shop"]);
        assert_eq!(difference(b"\0\x01", b"\0\x02"), ["  (only binary data or formatting differ)"]);
        assert_eq!(difference(b"", b"\x1b[2J"), [r"+ \x1b[2J"]);
    }
}
