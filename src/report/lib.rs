//! What Quorate's programs in Pods are given and report, as plain data that both they and the planner use.

pub mod backup;
pub mod mirror;

/// For `src/released`, some of whose signatures have JSON values.
#[doc(hidden)]
pub use serde_json;

/// The port of `/metrics`, `/livez` and `/readyz`: of the operator, of a mirror's agent and of a schedule's follower.
pub const PORT: u16 = 8080;

/// Formats a number as `18,233,412`.
pub fn grouped(number: i64) -> String {
    let digits = number.unsigned_abs().to_string();
    let mut text = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    if number < 0 { format!("-{text}") } else { text }
}
