//! The guard's program. It uses no other crate, because the test cluster links it without cargo.

fn main() -> std::process::ExitCode {
    quorate_guard::command::main()
}
