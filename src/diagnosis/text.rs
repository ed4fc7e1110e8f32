//! Values as text. They are bytes from outside, and no control character in them may reach a terminal.

use std::time::{Duration, Instant};

use quorate_etcd::key::escaped;
use serde_json::Value;
use similar::ChangeTag;
use similar::algorithms::{Capture, Compact, Replace, myers};

/// After this time a diff is made coarser, not shorter.
const DIFF_DEADLINE: Duration = Duration::from_millis(500);
/// Unchanged lines around a change.
const CONTEXT_LINES: usize = 2;
/// In a binary value, so many printable bytes in a row count as text.
const MIN_TEXT: usize = 3;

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
        .filter(|run| run.len() >= MIN_TEXT)
        .map(escaped)
        .collect()
}

/// Lines that begin with `-`, `+` or a space, and `...` where unchanged ones are left out.
pub fn difference(old: &[u8], new: &[u8]) -> Vec<String> {
    let old_lines = value_as_lines(old);
    let new_lines = value_as_lines(new);
    if old_lines == new_lines {
        return vec![
            if old == new { "  (the same value)" } else { "  (only binary data or formatting differ)" }
                .to_owned(),
        ];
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
        shown.extend((!shown.is_empty()).then(|| "  ...".to_owned()));
        for change in group.iter().flat_map(|operation| operation.iter_changes(&old_lines, &new_lines)) {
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
    use super::*;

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
