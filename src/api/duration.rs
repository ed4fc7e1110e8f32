//! Durations in the fields of the custom resources, and on the command line.

use std::time::Duration;

use jiff::{Span, SpanRelativeTo};

/// The text is not a duration.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("{0:?} is not a duration: use numbers with h, m and s, such as 1h30m")]
pub struct InvalidDuration(String);

/// Parses a field: whole numbers with h, m and s, such as `1h30m`. Go and CEL read these in the same way.
pub fn parse_duration(text: &str) -> Result<Duration, InvalidDuration> {
    let is_field =
        !text.contains("ms") && text.chars().all(|one| one.is_ascii_digit() || "hms".contains(one));
    if is_field && let Some(duration) = parse_any_unit(text) {
        Ok(duration)
    } else {
        Err(InvalidDuration(text.to_owned()))
    }
}

/// Parses a duration with any unit or a fraction, such as `1d`, `500ms` and `1.5h`. A day has 24 hours.
pub fn parse_any_unit(text: &str) -> Option<Duration> {
    // Go takes units in any order and more than once, and jiff does not. So each part is parsed alone.
    let parts = text.as_bytes().chunk_by(|one, next| !(one.is_ascii_alphabetic() && next.is_ascii_digit()));
    let parse = |part| {
        let span: Span = str::from_utf8(part).ok()?.parse().ok()?;
        Duration::try_from(span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?).ok()
    };
    parts.map(parse).reduce(|sum, part| sum?.checked_add(part?))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_go_writes_them() {
        assert_eq!(parse_duration("1h30m"), Ok(Duration::from_mins(90)));
        assert_eq!(parse_duration("90m000001h1h0s"), Ok(Duration::from_mins(210)));
        for text in ["", "5", "5x", "m", "1h5", "5hs", "1d", "500ms", "1.5h", "-1s", "+1s", "1h 5m"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }
}
