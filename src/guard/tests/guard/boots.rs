//! The copy of the guard that a Pod makes before etcd starts.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

#[test]
fn the_program_installs_itself() {
    let folder = TempDir::new().unwrap();
    for _again in 0..2 {
        let mut install = Command::new(env!("CARGO_BIN_EXE_quorate-guard"));
        assert!(install.arg("install").arg(folder.path()).status().unwrap().success());
    }
    let installed = folder.path().join("quorate-guard");
    let usage = Command::new(&installed).output().unwrap();
    assert_eq!(usage.status.code(), Some(64));
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1, "no draft is left");
}
