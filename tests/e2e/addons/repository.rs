//! A Git repository with a server, from which Flux and Argo CD read.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use quorate_real_etcd::programs::{Running, own_addresses};
use tempfile::TempDir;

pub(super) struct Repository {
    pub(super) url: String,
    _server: Running,
    directory: TempDir,
}

impl Repository {
    pub(super) fn start() -> Self {
        let (directory, [address, _]) = (TempDir::new().unwrap(), own_addresses());
        let server =
            Running::start(super::command("git-server").arg(address.to_string()).arg(directory.path()));
        let repository = Self { url: format!("http://{address}/repository"), _server: server, directory };
        fs::create_dir(repository.path()).unwrap();
        repository.git(&["init", "--initial-branch=main"]);
        // Flux needs a file that stays.
        fs::write(repository.path().join("README"), "Clusters\n").unwrap();
        repository
    }

    pub(super) fn path(&self) -> PathBuf {
        self.directory.path().join("repository")
    }

    /// Writes or removes the file NAME.yaml, and commits that. Returns the commit's hash.
    pub(super) fn commit_file(&self, name: &str, text: Option<&str>) -> String {
        let file = self.path().join(format!("{name}.yaml"));
        text.map_or_else(|| fs::remove_file(&file), |text| fs::write(&file, text)).unwrap();
        self.commit(name)
    }

    pub(super) fn commit(&self, message: &str) -> String {
        self.git(&["add", "--all"]);
        self.git(&["commit", "--allow-empty", "--message", message]);
        self.git(&["rev-parse", "HEAD"])
    }

    fn git(&self, arguments: &[&str]) -> String {
        let mut git = Command::new("git");
        git.current_dir(self.path()).env("GIT_CONFIG_GLOBAL", "/dev/null");
        // A Git hook sets these, and the commits would go to the developer's repository.
        git.env_remove("GIT_DIR").env_remove("GIT_WORK_TREE").env_remove("GIT_INDEX_FILE");
        let output = git
            .args(["-c", "user.name=test", "-c", "user.email=test@example.com"])
            .args(arguments)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }
}
