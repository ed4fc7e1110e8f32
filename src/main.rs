//! The `quorate` program: parses the command line, runs one subcommand and returns its exit code.

use std::process::ExitCode;

fn main() -> ExitCode {
    quorate_cli::main(std::env::args_os().collect())
}
