//! Runs the program `quorate`.

use std::process::Command;

use tempfile::TempDir;

/// A key that `age-keygen` has made for the tests.
pub(crate) const SECRET: &str = "AGE-SECRET-KEY-1UPYP3Y02TVHEMKL2ZLATYF5FREC0MSZNJUMLV4VWKPQCGAFXVEXSEP5QLZ";

/// Runs the program; returns its exit code and all that it prints.
pub(crate) fn quorate(arguments: &[&str]) -> (Option<i32>, String) {
    run(Command::new(env!("CARGO_BIN_EXE_quorate")).args(arguments))
}

pub(crate) fn run(command: &mut Command) -> (Option<i32>, String) {
    let output = command.output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout) + &text(&output.stderr))
}

/// Runs the program with these settings of a bucket as the files of a Secret.
pub(crate) fn with_credentials(settings: &[(&str, &str)], arguments: &[&str]) -> (Option<i32>, String) {
    let folder = TempDir::new().unwrap();
    for (name, value) in settings {
        std::fs::write(folder.path().join(name), format!("{value}\n")).unwrap();
    }
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(arguments).arg("--credentials").arg(folder.path());
    // Nothing listens here. If the program asked for a token, it would get none, and no other host would be reached.
    for host in ["GCE_METADATA_HOST", "GCE_METADATA_IP"] {
        command.env(host, "127.0.0.1:1");
    }
    run(&mut command)
}
