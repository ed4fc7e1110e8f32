//! Builds and starts `tests/cluster`, for the aliases in `.cargo/config.toml`.
//!
//! An alias that selected that package would compile its dependencies with other features than Quorate's, and so twice. And it
//! would print either hundreds of lines or, for a minute, nothing. This program has no dependencies, so it starts at once.

use std::env;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

const TOOL: &str = "quorate-cluster";

fn main() -> ExitCode {
    if env::current_exe().is_ok_and(|launcher| !launcher.with_file_name(TOOL).exists()) {
        eprintln!(
            "Compiling the tool for the demo and the tests, once. It takes a minute or two, and may then ask for sudo."
        );
    }
    let workspace =
        Path::new(&env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default()).join("../../Cargo.toml");
    let mut cargo = Command::new("cargo");
    // Build scripts that read these variables of `cargo run` would run again.
    for (name, _) in env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            cargo.env_remove(name);
        }
    }
    cargo.args(["run", "--quiet", "--bin", TOOL, "--manifest-path"]).arg(workspace);
    let error = cargo.arg("--").args(env::args_os().skip(1)).exec();
    eprintln!("error: cannot run cargo: {error}");
    ExitCode::FAILURE
}
