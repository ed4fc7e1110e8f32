//! Programs that are downloaded, which takes seconds where a build takes minutes. None of this needs root.

use std::fs::{self, File};
use std::io::Read;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::process::finish;
use crate::{images, progress};

const FOLDER: &str = "https://conda.anaconda.org/conda-forge/linux-64";

/// A package in that directory.
#[derive(Debug)]
pub(crate) struct Package {
    file: &'static str,
    /// Its SHA-256.
    digest: &'static str,
    /// The programs in it that are needed. A path that ends with a slash is a whole directory.
    programs: &'static [&'static str],
}

/// Kubernetes 1.34.
pub(crate) const KUBERNETES: &[Package] = &[
    Package {
        file: "kubernetes-client-1.34.0-h6950dcc_0.conda",
        digest: "a6ea465425d8789a5210839c2ebfc1c8fbd6af5b99c786881229ca8b8d2e579e",
        programs: &["bin/kubectl"],
    },
    Package {
        file: "kubernetes-node-1.34.0-h6950dcc_0.conda",
        digest: "464c7f3aa374e023cdb066b32e1715141a8c41c71a9c4c21e3a3e31199cda5cf",
        programs: &["bin/kubelet", "bin/kube-proxy", "bin/kubeadm"],
    },
    Package {
        file: "kubernetes-server-1.34.0-h6950dcc_0.conda",
        digest: "4c17b091d4a19ee33caf4bb0a693f200acdef2509956cbdf400f7fce4b35852a",
        programs: &["bin/kube-apiserver", "bin/kube-controller-manager", "bin/kube-scheduler"],
    },
];

pub(crate) const KUBERNETES_1_30: &[Package] = &[
    Package {
        file: "kubernetes-client-1.30.3-haa56f51_0.conda",
        digest: "88b0ac855600f255ae60a4c58a11ceee2258e520e3f9d2a90dead86ffe89f1a5",
        programs: &["bin/kubectl"],
    },
    Package {
        file: "kubernetes-node-1.30.3-haa56f51_0.conda",
        digest: "f68ae0e802d5db2bdbdb46b512a7b64fcf3eac339c10330ce77e48ec2581595e",
        programs: &["bin/kubelet", "bin/kube-proxy"],
    },
    Package {
        file: "kubernetes-server-1.30.3-haa56f51_0.conda",
        digest: "f56586392571c56af013cdf364167ae8dc7d7ab93acc06bab90d5133f62a60f6",
        programs: &["bin/kube-apiserver", "bin/kube-controller-manager", "bin/kube-scheduler"],
    },
];

pub(crate) const KUBERNETES_1_33: &[Package] = &[
    Package {
        file: "kubernetes-client-1.33.4-hc050d84_0.conda",
        digest: "70e226ee1a834aa3d9d7010cdeebc5f51f52b0c370fb34e62a8ff1c8b4af32a1",
        programs: &["bin/kubectl"],
    },
    Package {
        file: "kubernetes-node-1.33.4-hc050d84_0.conda",
        digest: "9b18045f00f969cfd1691a7744bdd536e531c80b01178b73fadfc3fc181cb8aa",
        programs: &["bin/kubelet", "bin/kube-proxy"],
    },
    Package {
        file: "kubernetes-server-1.33.4-hc050d84_0.conda",
        digest: "a961963d4f91b4763933e3ca79fe67572a9a3a3826b1dfea4e159d0aca2f4cb9",
        programs: &["bin/kube-apiserver", "bin/kube-controller-manager", "bin/kube-scheduler"],
    },
];

pub(crate) const HELM: &[Package] = &[Package {
    file: "kubernetes-helm-4.2.0-h519d9b9_0.conda",
    digest: "3ffe57d53a8e727ac8c896efad0c2cd334bda2aa9d79332a0b63beccbbff693b",
    programs: &["bin/helm"],
}];

pub(crate) const GO: &[Package] = &[Package {
    file: "go-1.26.3-h282a287_0.conda",
    digest: "55e33ea26cb7d52150b3fa7f8cab54a114ba26171d81fd62740c90ca20a86c73",
    programs: &["go/"],
}];

pub(crate) const CNI: &[Package] = &[Package {
    file: "cni-plugins-1.3.0-ha8f183a_0.conda",
    digest: "0bc7985c802700112d0e6de90bebf300518a7bf68d2767b5654ce7f90bc98245",
    programs: &["lib/cni/host-local", "lib/cni/loopback", "lib/cni/ptp"],
}];

pub(crate) const COREDNS: &[Package] = &[Package {
    file: "coredns-1.8.4-ha8f183a_0.tar.bz2",
    digest: "c08a38880c25d4e5ac2be81f308530d3be55a25b7ee6cbeea67552a449273c7e",
    programs: &["bin/coredns"],
}];

/// What `deploy/release` needs besides Docker and Helm.
pub(crate) const FOR_RELEASES: &[Package] = &[
    Package {
        file: "cosign-3.0.4-ha1ccbab_0.conda",
        digest: "047e710de2ebe65c847d811f9f9d8cc39fec1ecca160ef2d38522bd5e825793b",
        programs: &["bin/cosign"],
    },
    Package {
        file: "syft-1.44.0-hfc2019e_0.conda",
        digest: "52dd0df33a38f6c4d226431bba6da36e6af9a7ed85d1f30c6909bb307bca5f90",
        programs: &["bin/syft"],
    },
];

pub(crate) const ACTIONLINT: &[Package] = &[Package {
    file: "actionlint-1.7.12-h8bc977c_0.conda",
    digest: "1fff5ee0d83045ef90104ca83f52b4c44feb4ab2036fc7903fe9733f50721209",
    programs: &["bin/actionlint"],
}];

/// For programs that conda-forge lacks. apt downloads them, and checks them against the distribution's signature. If the
/// machine's package lists are missing or outdated, it gets lists of its own. Nothing is installed, which would start a
/// server, or replace the containerd of the user's Docker. Before Debian 13 promtool is in the package prometheus. Hooks of
/// `update` may fail without root.
const FROM_DEBIAN: &str = r#"
mkdir -p apt/lists/partial
cd apt
with_system_lists() { timeout 300 apt-get -qq "$@"; }
with_own_lists() { with_system_lists -o "Dir::State::lists=$PWD/lists" -o "Dir::Cache=$PWD" "$@"; }
download() { "$1" download "$0" || { [ "$0" = promtool ] && "$1" download prometheus; }; }
if ! download with_system_lists; then
    rm -f ./*.deb
    with_own_lists update || true
    download with_own_lists
fi
dpkg-deb --extract ./*.deb files
for program; do mv "$(find files -type f -path "*bin/$program")" ..; done
cd ..
rm -r apt
"#;

/// Downloads programs of one of the distribution's packages into a directory.
pub(crate) fn from_debian(package: &str, programs: &[&str], directory: &Path) -> Result<()> {
    if !Path::new("/usr/bin/apt-get").exists() {
        bail!("this machine has no apt-get");
    }
    let mut script = Command::new("sh");
    script.args(["-ec", FROM_DEBIAN, package]).args(programs).current_dir(directory);
    let output = progress::step(&format!("downloading {package}"), || script.output())?;
    if !output.status.success() {
        bail!("apt-get: {}", String::from_utf8_lossy(&output.stderr).lines().last().unwrap_or_default());
    }
    Ok(())
}

/// The oldest etcd 3.4 of conda-forge and the oldest 3.5 of Debian, each with its SHA-256 and the command that unpacks it.
const OLD_ETCDS: [(&str, &str, &str); 2] = [
    (
        "https://conda.anaconda.org/conda-forge/linux-64/etcd-3.4.3-h375a9b1_0.tar.bz2",
        "4c28e1d6d856477de5920cdafbf7feeda71bfac1c148b743fbc22e9e380a977e",
        "busybox tar -xjOf package bin/etcd > 3.4",
    ),
    (
        "https://deb.debian.org/debian/pool/main/e/etcd/etcd-server_3.5.16-4_amd64.deb",
        "0875921bb0d023f2af9b8e15cdfbe417a03e65731345fb832c40f9c2dd72967b",
        "dpkg-deb --fsys-tarfile package | tar -xO ./usr/bin/etcd > 3.5",
    ),
];

/// Downloads them into a directory, under the names of their minor versions.
pub(crate) fn old_etcds(directory: &Path) -> Result<()> {
    check_machine()?;
    for (url, digest, unpack) in OLD_ETCDS {
        fetch(url, digest, &directory.join("package"))?;
        finish(Command::new("sh").args(["-ec", unpack]).current_dir(directory))?;
    }
    Ok(fs::remove_file(directory.join("package"))?)
}

/// Fails on a machine that cannot run the packages.
pub(crate) fn check_machine() -> Result<()> {
    if cfg!(not(all(target_os = "linux", target_arch = "x86_64"))) {
        bail!("the packages are for Linux on x86-64 only");
    }
    Ok(())
}

/// Downloads the programs of these packages into a directory.
pub(crate) fn download(packages: &[Package], folder: &Path) -> Result<()> {
    for package in packages {
        let file = folder.join(package.file);
        let url = format!("{FOLDER}/{}", package.file);
        progress::step(&format!("downloading {}", package.file), || fetch(&url, package.digest, &file))?;
        unpack(&file, package.programs, folder).with_context(|| format!("cannot unpack {}", package.file))?;
        fs::remove_file(file)?;
    }
    Ok(())
}

/// A package is a zip archive that contains a tar archive, compressed with zstd. An old one is compressed with bzip2.
fn unpack(file: &Path, wanted: &[&str], directory: &Path) -> Result<()> {
    if file.extension().is_some_and(|extension| extension == "bz2") {
        let archive = file.with_extension("");
        finish(Command::new("busybox").arg("bzcat").arg(file).stdout(File::create(&archive)?))?;
        unpack_tar(File::open(&archive)?, wanted, directory)?;
        return Ok(fs::remove_file(archive)?);
    }
    let name = format!("pkg-{}.tar.zst", file.file_stem().unwrap_or_default().display());
    let mut outer = zip::ZipArchive::new(File::open(file)?)?;
    unpack_tar(zstd::Decoder::new(outer.by_name(&name)?)?, wanted, directory)
}

fn unpack_tar(archive: impl Read, wanted: &[&str], directory: &Path) -> Result<()> {
    let mut archive = tar::Archive::new(archive);
    let mut missing = wanted.to_vec();
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        let Some(found) = wanted.iter().find(|wanted| path.starts_with(wanted)) else { continue };
        if found.ends_with('/') {
            entry.unpack_in(directory)?;
        } else {
            entry.unpack(directory.join(path.file_name().unwrap_or_default()))?;
        }
        missing.retain(|wanted| wanted != found);
    }
    if !missing.is_empty() {
        bail!("it has no {}", missing.join(" and no "));
    }
    Ok(())
}

/// Downloads a file, and refuses it unless it has this SHA-256.
fn fetch(url: &str, digest: &str, file: &Path) -> Result<()> {
    let output = Command::new("curl")
        .args(["--fail", "--silent", "--show-error", "--location", "--connect-timeout", "20"])
        .args(["--max-time", "300", "--max-filesize", "100M", "--output"])
        .arg(file)
        .arg(url)
        .output()
        .context("cannot run curl")?;
    if !output.status.success() {
        bail!("{url}: {}", String::from_utf8_lossy(&output.stderr).trim());
    }
    let found = images::digest(file)?;
    if found != digest {
        bail!("{url} is refused: its SHA-256 is {found}, not {digest}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::fetch;

    #[test]
    fn a_file_with_another_digest_is_refused() {
        const DIGEST: &str = "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824"; // of "hello"
        let folder = std::env::temp_dir().join(format!("quorate-fetch-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let url = format!("file://{}/from", folder.display());
        let to = folder.join("to");
        let mut outcomes = Vec::new();
        for content in ["hello", "another"] {
            fs::write(folder.join("from"), content).unwrap();
            outcomes.push(fetch(&url, DIGEST, &to).map_err(|error| error.to_string()));
        }
        fs::remove_dir_all(&folder).unwrap();
        assert_eq!(outcomes[0], Ok(()));
        assert!(outcomes[1].as_ref().is_err_and(|error| error.contains("is refused")), "{outcomes:?}");
    }
}
