//! How large the tests are. The parts of `cargo verify --full` set the variables.

/// The supported minor versions of etcd.
pub const MINORS: [&str; 3] = ["3.5", "3.6", "3.7"];

/// `QUORATE_FULL=1`: the numbers that take hours.
pub fn full() -> bool {
    is_set("QUORATE_FULL")
}

/// `QUORATE_THOROUGH=1`, or [`full`]: ten times the seeds or more, and every minor version of etcd.
pub fn thorough() -> bool {
    is_set("QUORATE_THOROUGH") || full()
}

/// One of two values, by [`thorough`].
pub fn quick_or_thorough<T>(quick: T, thorough: T) -> T {
    if self::thorough() { thorough } else { quick }
}

/// The minor versions on which a test runs that treats all of them alike.
pub fn minors() -> impl Iterator<Item = &'static str> {
    MINORS.into_iter().filter(|minor| *minor == "3.6" || thorough())
}

fn is_set(variable: &str) -> bool {
    std::env::var_os(variable).is_some_and(|value| value == "1")
}
