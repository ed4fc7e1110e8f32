//! Values as text. Values are bytes from outside, and no control character in them may reach a terminal.

use std::fmt;
use std::time::{Duration, Instant};

use quorate_etcd::key::escaped;
use serde_json::Value;
use similar::ChangeTag;
use similar::algorithms::{Capture, Compact, Replace, myers};

/// After this time the search for a minimal diff ends. The diff is then coarser, but still complete.
const DIFF_DEADLINE: Duration = Duration::from_millis(500);
/// Unchanged lines around a change.
const CONTEXT_LINES: usize = 2;
/// In a binary value, so many printable bytes in a row count as text.
const MIN_TEXT_BYTES: usize = 3;

/// A value as lines: JSON is indented, and of a binary value, such as Kubernetes' protobuf, only the text is taken.
fn value_as_lines(value: &[u8]) -> Vec<String> {
    let of_text = |text: &str| text.split_terminator('\n').map(|line| escaped(line.as_bytes())).collect();
    if let Ok(json @ (Value::Object(_) | Value::Array(_))) = serde_json::from_slice(value) {
        return of_text(&format!("{json:#}"));
    }
    if let Some(text) = str::from_utf8(value).ok().filter(|text| !text.contains('\0')) {
        return of_text(text);
    }
    value
        .split(|byte| !(b' '..=b'~').contains(byte))
        .filter(|run| run.len() >= MIN_TEXT_BYTES)
        .map(escaped)
        .collect()
}

/// A line of the difference between two values.
#[derive(Debug)]
pub enum DiffLine {
    Removed(String),
    Added(String),
    /// An unchanged line, `...` where such lines are left out, or a note that no line differs.
    Context(String),
}

impl fmt::Display for DiffLine {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Removed(text) => write!(formatter, "- {text}"),
            Self::Added(text) => write!(formatter, "+ {text}"),
            Self::Context(text) => write!(formatter, "  {text}"),
        }
    }
}

pub fn difference(old: &[u8], new: &[u8]) -> Vec<DiffLine> {
    let old_lines = value_as_lines(old);
    let new_lines = value_as_lines(new);
    if old_lines == new_lines {
        let note = if old == new { "(the same value)" } else { "(only binary data or formatting differ)" };
        return vec![DiffLine::Context(note.to_owned())];
    }
    // `similar::TextDiff` chooses among its algorithms at run time, so it would compile 2 MB of code for the other ones.
    let mut edits = Compact::new(Replace::new(Capture::new()), &old_lines, &new_lines);
    let deadline = Some(Instant::now() + DIFF_DEADLINE);
    let Ok(()) = myers::diff_deadline(
        &mut edits,
        &old_lines,
        0..old_lines.len(),
        &new_lines,
        0..new_lines.len(),
        deadline,
    );
    let mut shown = Vec::new();
    for group in edits.into_inner().into_inner().into_grouped_ops(CONTEXT_LINES) {
        if !shown.is_empty() {
            shown.push(DiffLine::Context("...".to_owned()));
        }
        for change in group.iter().flat_map(|operation| operation.iter_changes(&old_lines, &new_lines)) {
            shown.push(match change.tag() {
                ChangeTag::Equal => DiffLine::Context(change.value()),
                ChangeTag::Delete => DiffLine::Removed(change.value()),
                ChangeTag::Insert => DiffLine::Added(change.value()),
            });
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    fn difference(old: &[u8], new: &[u8]) -> Vec<String> {
        super::difference(old, new).iter().map(ToString::to_string).collect()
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
