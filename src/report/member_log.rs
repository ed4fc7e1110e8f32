//! A member's log without what could be a key, a value or a secret.

use serde_json::{Map, Value};

/// Stands in place of what was removed.
pub const REMOVED: &str = "(removed)";
/// Beginnings of the first line of a crash report of Go, which quotes no data.
const CRASHES: [&str; 2] = ["panic: runtime error", "fatal error: "];
/// Maximum number of lines in a summary, and of characters in each.
const MAX_LINES: usize = 30;
const MAX_LINE_LENGTH: usize = 300;

/// Fields of etcd's log lines whose text is kept. Others may quote a request, and so keys, values and users.
const LOG_TEXTS: [&str; 12] = [
    "level",
    "ts",
    "logger",
    "caller",
    "msg",
    "error",
    "took",
    "duration",
    "expected-duration",
    "stacktrace",
    "from",
    "to",
];

/// Redacts a line of a member's log. A line that is not JSON is kept only if it belongs to a crash report of Go.
pub fn redact(line: &str) -> String {
    let Ok(mut fields) = serde_json::from_str::<Map<String, Value>>(line) else {
        let is_of_a_crash =
            CRASHES.iter().chain(&["goroutine ", "go.etcd.io/"]).any(|start| line.starts_with(start))
                || line.starts_with('\t') && line.contains(".go:");
        return if is_of_a_crash { line } else { REMOVED }.to_owned();
    };
    for (name, value) in &mut fields {
        if !(value.is_number()
            || value.is_boolean()
            || LOG_TEXTS.contains(&name.as_str())
            || name.ends_with("-id"))
        {
            *value = REMOVED.into();
        }
    }
    Value::Object(fields).to_string()
}

/// The last lines of a log, each reduced to its time, level, message and error. Of a crash report only the first line stays.
pub fn summary(log: &str) -> Vec<String> {
    let reduce = |line: &str| {
        let Ok(fields) = serde_json::from_str::<Map<String, Value>>(line) else {
            return CRASHES.iter().any(|start| line.starts_with(start)).then(|| line.to_owned());
        };
        let text = |name| fields.get(name)?.as_str();
        let words = [text("ts"), text("level"), Some(text("msg")?)]
            .into_iter()
            .flatten()
            .collect::<Vec<_>>()
            .join(" ");
        Some(text("error").map_or(words.clone(), |error| format!("{words}: {error}")))
    };
    let shorten = |line: String| {
        line.chars().filter(|character| !character.is_control()).take(MAX_LINE_LENGTH).collect()
    };
    let mut lines: Vec<String> = log.lines().rev().filter_map(reduce).take(MAX_LINES).map(shorten).collect();
    lines.reverse();
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_has_the_last_messages_and_no_request() {
        let line =
            r#"{"level":"warn","ts":"noon","msg":"failed to apply","request":"SECRET","error":"no space"}"#;
        let log = format!(
            "{}panic: SECRET\nfatal error: fault\ngoroutine 7 [running]:",
            format!("{line}\n").repeat(99)
        );
        let lines = summary(&log);
        assert_eq!(lines[MAX_LINES - 2..], ["noon warn failed to apply: no space", "fatal error: fault"]);
    }

    #[test]
    fn requests_are_removed_from_logs() {
        let line = r#"{"msg":"apply request took too long","request":"put:<key:\"SECRET\">","size":3,"steps":["SECRET"],"took":"1s"}"#;
        assert_eq!(
            redact(line),
            r#"{"msg":"apply request took too long","request":"(removed)","size":3,"steps":"(removed)","took":"1s"}"#
        );
        assert_eq!([r#"{"cut":"SECRET"#, "panic: SECRET"].map(redact), [REMOVED; 2]);
        assert_eq!(redact("goroutine 7 [running]:"), "goroutine 7 [running]:");
    }
}
