//! The guard's program. This file uses no crate but the guard's library, because the test cluster links it without cargo.

fn main() -> std::process::ExitCode {
    quorate_guard::command::main()
}
