//! The guard's own log lines, in etcd's format: one JSON object per line on standard error.

use std::error::Error;

use crate::output::{STDERR, line};

/// Logs a change.
pub fn info(message: &str) {
    write("info", message);
}

/// Logs a problem that the guard can handle.
pub(crate) fn warn(message: &str) {
    write("warn", message);
}

/// Logs a problem that needs a user.
pub fn error(message: &str) {
    write("error", message);
}

/// An error with its causes.
pub fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(source) = next {
        text.push_str(": ");
        text.push_str(&source.to_string());
        next = source.source();
    }
    text
}

fn write(level: &str, message: &str) {
    STDERR.push(line(level, message).as_bytes());
}
