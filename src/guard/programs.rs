//! Finds etcd's programs in an image of any layout.

use std::env;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

/// etcd and the programs that come with it.
#[derive(Debug, Clone, Default)]
pub struct Programs {
    /// The directory of the etcd in the Pod's command, and then those of `PATH`.
    directories: Vec<PathBuf>,
}

impl Programs {
    pub fn new(etcd: &Path, search_path: Option<&OsStr>) -> Self {
        let beside = etcd.parent().unwrap_or(Path::new("")).to_owned();
        // A relative directory would be one of the volume, or of any other working directory.
        let others =
            search_path.into_iter().flat_map(env::split_paths).filter(|directory| directory.is_absolute());
        Self { directories: std::iter::once(beside).chain(others).collect() }
    }

    /// The path of a program, if the image has it.
    pub fn find(&self, name: impl AsRef<Path>) -> Option<PathBuf> {
        self.directories.iter().map(|directory| directory.join(&name)).find(|path| path.is_file())
    }

    /// The path of a program; if the image lacks the program, the path beside etcd.
    pub fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        let beside = || self.directories.first().map_or_default(|directory| directory.join(&name));
        self.find(&name).unwrap_or_else(beside)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_program_beside_etcd_comes_before_one_on_the_path() {
        let image = tempfile::tempdir().unwrap();
        let [usual, other] = ["usr/local/bin", "opt/bitnami/etcd/bin"].map(|path| image.path().join(path));
        for file in [usual.join("etcdctl"), other.join("etcdctl"), other.join("etcd")] {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "").unwrap();
        }
        let programs = Programs::new(&usual.join("etcd"), Some(other.as_os_str()));
        assert_eq!(programs.path("etcd"), other.join("etcd"));
        assert_eq!(programs.path("etcdctl"), usual.join("etcdctl"));
        assert_eq!((programs.find("etcdutl"), programs.path("etcdutl")), (None, usual.join("etcdutl")));
    }
}
