//! Kubernetes, containerd, etcd and other programs, built from the Go modules in `programs/`. Kubernetes and Helm can also
//! be downloaded, see [`packages`].
//!
//! Each module is built once, into a folder whose name is the hash of all its sources. It is built in a temporary
//! folder and then renamed, under a lock, so an incomplete build is never used.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result};
use sha2::{Digest, Sha256};

use crate::kubernetes::Kubernetes;
use crate::packages::{self, Package};
use crate::process::{finish, finish_aloud};

/// A Go module in `programs/`, and the programs that are built from it.
struct Module {
    /// The name of its folder, also below `bin` if `apart` is set.
    name: &'static str,
    /// Whether its programs are in a separate folder.
    apart: bool,
    packages: &'static [&'static str],
    /// Flags of `go build`.
    flags: &'static [&'static str],
    /// Whether it needs a C compiler.
    c: bool,
    /// The first extent that includes this module.
    extent: Extent,
}

/// Which programs are needed. Each extent includes the ones before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Extent {
    /// The programs of a member with the default version.
    Members,
    /// Also Kubernetes.
    Demo,
    /// Also the other versions of etcd, and Helm.
    Tests,
    /// Also kind, and what its nodes need besides Kubernetes.
    Kind,
}

const SMALL: &[&str] = &["-ldflags", "-s -w"];
/// kubectl and the kubelet complain if a program does not know its version.
const KUBERNETES: &[&str] = &[
    "-ldflags",
    "-s -w -X k8s.io/component-base/version.gitVersion=v1.36.3 -X k8s.io/component-base/version.gitMajor=1 -X k8s.io/component-base/version.gitMinor=36",
];
/// Without the seccomp tag runc cannot start a Pod with RuntimeDefault.
const RUNC: &[&str] = &["-tags", "seccomp", "-ldflags", "-s -w"];

/// The modules that are most likely to fail come first.
const MODULES: &[Module] = &[
    Module {
        name: "runc",
        apart: false,
        packages: &["github.com/opencontainers/runc"],
        flags: RUNC,
        c: true,
        extent: Extent::Demo,
    },
    Module {
        name: "cni",
        apart: true,
        packages: &[
            "github.com/containernetworking/plugins/plugins/ipam/host-local",
            "github.com/containernetworking/plugins/plugins/main/ptp",
            "github.com/containernetworking/plugins/plugins/main/loopback",
            "github.com/containernetworking/plugins/plugins/meta/portmap",
        ],
        flags: SMALL,
        c: false,
        extent: Extent::Demo,
    },
    etcd("etcd-3.6", Extent::Members),
    etcd("etcd-3.5", Extent::Tests),
    etcd("etcd-3.7", Extent::Tests),
    Module {
        name: "containerd",
        apart: false,
        packages: &[
            "github.com/containerd/containerd/v2/cmd/containerd",
            "github.com/containerd/containerd/v2/cmd/containerd-shim-runc-v2",
            "github.com/containerd/containerd/v2/cmd/ctr",
        ],
        flags: SMALL,
        c: false,
        extent: Extent::Demo,
    },
    Module {
        name: "kubernetes",
        apart: false,
        packages: &[
            "k8s.io/kubernetes/cmd/kube-apiserver",
            "k8s.io/kubernetes/cmd/kube-controller-manager",
            "k8s.io/kubernetes/cmd/kube-scheduler",
            "k8s.io/kubernetes/cmd/kube-proxy",
            "k8s.io/kubernetes/cmd/kubelet",
            "k8s.io/kubernetes/cmd/kubectl",
        ],
        flags: KUBERNETES,
        c: false,
        extent: Extent::Demo,
    },
    // After Kubernetes, and its go.mod names the same versions of their libraries: Go has compiled them by then.
    Module { name: "coredns", apart: false, packages: &["."], flags: SMALL, c: false, extent: Extent::Demo },
    Module {
        name: "helm",
        apart: false,
        packages: &["helm.sh/helm/v4/cmd/helm"],
        flags: SMALL,
        c: false,
        extent: Extent::Tests,
    },
    Module {
        name: "kubernetes",
        apart: false,
        packages: &["k8s.io/kubernetes/cmd/kubeadm"],
        flags: KUBERNETES,
        c: false,
        extent: Extent::Kind,
    },
    Module {
        name: "kind",
        apart: false,
        packages: &["sigs.k8s.io/kind"],
        flags: SMALL,
        c: false,
        extent: Extent::Kind,
    },
];

const fn etcd(name: &'static str, extent: Extent) -> Module {
    Module {
        name,
        apart: true,
        packages: &["go.etcd.io/etcd/server/v3", "go.etcd.io/etcd/etcdctl/v3", "go.etcd.io/etcd/etcdutl/v3"],
        flags: SMALL,
        c: false,
        extent,
    }
}

/// The cache folder, outside the checkout. Everything in it can be built again.
pub(crate) fn cache() -> Result<PathBuf> {
    if let Some(path) = std::env::var_os("QUORATE_CACHE") {
        return Ok(path.into());
    }
    let home = std::env::var_os("HOME")
        .context("neither QUORATE_CACHE nor HOME is set: where is the cache to be?")?;
    Ok(Path::new(&home).join(".cache/quorate"))
}

/// The checkout from which this tool was built.
pub(crate) fn checkout() -> Result<PathBuf> {
    let here = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    here.canonicalize().with_context(|| format!("the checkout {} is gone", here.display()))
}

/// Builds the missing programs. Returns the folder with all programs of this extent.
pub(crate) fn ensure(extent: Extent) -> Result<PathBuf> {
    ensure_with(Kubernetes::Built, extent)
}

/// The same, with this version of Kubernetes.
pub(crate) fn ensure_with(kubernetes: Kubernetes, extent: Extent) -> Result<PathBuf> {
    let (cache, _lock) = locked()?;
    let go = finish(Command::new("go").arg("version"))?;
    let wanted = MODULES.iter().filter(|module| module.extent <= extent);
    let folder = |module: &Module| match (module.name, kubernetes) {
        ("kubernetes", Kubernetes::Downloaded) => download(&cache, packages::KUBERNETES),
        ("helm", _) => helm(&cache, module, &go),
        _ => build(&cache, module, &go),
    };
    let built: Vec<(&Module, PathBuf)> =
        wanted.map(|module| Ok((module, folder(module)?))).collect::<Result<_>>()?;
    view(&cache, &built)
}

/// The version of Kubernetes whose programs are there sooner: 1.34 or, where it cannot be downloaded, 1.36.
pub(crate) fn sooner() -> Result<Kubernetes> {
    let (cache, _lock) = locked()?;
    if let Err(error) = download(&cache, packages::KUBERNETES) {
        eprintln!("Kubernetes 1.34 cannot be downloaded, so 1.36 is used, built from source: {error:#}");
        return Ok(Kubernetes::Built);
    }
    Ok(Kubernetes::Downloaded)
}

/// The cache folder, and the lock on its programs, which lasts until the file is dropped.
fn locked() -> Result<(PathBuf, File)> {
    let cache = cache()?;
    fs::create_dir_all(cache.join("programs"))?;
    let lock = File::create(cache.join("programs/.lock"))?;
    lock.lock().context("cannot lock the cache")?;
    Ok((cache, lock))
}

/// Makes a folder unless it exists. `fill` gets a temporary folder, which is then renamed.
fn once(folder: PathBuf, fill: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    if !folder.exists() {
        let unfinished = folder.with_extension("unfinished");
        if unfinished.exists() {
            fs::remove_dir_all(&unfinished)?;
        }
        fs::create_dir_all(&unfinished)?;
        fill(&unfinished)?;
        fs::rename(&unfinished, &folder)?;
    }
    Ok(folder)
}

/// Downloads these packages unless that was done before. Returns the folder with their programs.
fn download(cache: &Path, wanted: &[Package]) -> Result<PathBuf> {
    let key = short(Sha256::new_with_prefix(format!("{wanted:?}")));
    once(cache.join("programs").join(format!("downloaded-{key}")), |folder| {
        packages::download(wanted, folder)
    })
}

/// Downloads Helm or, where that is impossible, builds it.
fn helm(cache: &Path, module: &Module, go: &str) -> Result<PathBuf> {
    if !place(cache, module, go)?.exists() {
        match download(cache, packages::HELM) {
            Ok(folder) => return Ok(folder),
            Err(error) => eprintln!("Helm cannot be downloaded, so it is built from source: {error:#}"),
        }
    }
    build(cache, module, go)
}

/// Builds a module unless that was done before. Returns the folder with its programs.
fn build(cache: &Path, module: &Module, go: &str) -> Result<PathBuf> {
    once(place(cache, module, go)?, |folder| go_build(module, &source(module)?, folder))
}

/// The folder for the programs of a module.
fn place(cache: &Path, module: &Module, go: &str) -> Result<PathBuf> {
    let key = key(&source(module)?, module, go)?;
    Ok(cache.join("programs").join(format!("{}-{key}", module.name)))
}

fn source(module: &Module) -> Result<PathBuf> {
    Ok(checkout()?.join("tests/cluster/programs").join(module.name))
}

fn go_build(module: &Module, source: &Path, folder: &Path) -> Result<()> {
    let begun = Instant::now();
    let mut build = Command::new("go");
    build
        .current_dir(source)
        .envs([("CGO_ENABLED", if module.c { "1" } else { "0" }), ("GOFLAGS", "-mod=mod"), ("GOWORK", "off")])
        // The compiler spends much of its time on its garbage, and on debug information that the linker drops.
        .env("GOGC", "400")
        // With -v it prints each package that it builds.
        .args(["build", "-v", "-trimpath", "-gcflags=all=-dwarf=false"])
        .args(module.flags)
        // The slash marks a folder. Without it a single program would be written to a file with this name.
        .arg("-o")
        .arg(format!("{}/", folder.display()))
        .args(module.packages);
    finish_aloud(&format!("building {}", module.name), &mut build)?;
    let server = folder.join("server");
    if server.exists() {
        fs::rename(server, folder.join("etcd"))?;
    }
    eprintln!("built {} in {:.0} s", module.name, begun.elapsed().as_secs_f64());
    Ok(())
}

/// A hash of everything that affects the built programs.
fn key(source: &Path, module: &Module, go: &str) -> Result<String> {
    let mut hash = Sha256::new();
    let mut files: Vec<PathBuf> = fs::read_dir(source)?.flatten().map(|entry| entry.path()).collect();
    files.sort();
    for file in files {
        hash.update(file.file_name().map(|name| name.as_encoded_bytes().to_vec()).unwrap_or_default());
        hash.update(fs::read(&file)?);
    }
    hash.update(format!("{:?} {:?} {} {go}", module.packages, module.flags, module.c));
    Ok(short(hash))
}

/// The first half of a hash, as a name.
pub(crate) fn short(hash: Sha256) -> String {
    hex(&hash.finalize()).chars().take(16).collect()
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |text, byte| text + &format!("{byte:02x}"))
}

/// Creates a folder with links to all programs.
fn view(cache: &Path, built: &[(&Module, PathBuf)]) -> Result<PathBuf> {
    let mut hash = Sha256::new();
    for (_, folder) in built {
        hash.update(folder.as_os_str().as_encoded_bytes());
    }
    once(cache.join(format!("bin-{}", short(hash))), |view| {
        for (module, folder) in built {
            let place = if module.apart { view.join(module.name) } else { view.to_owned() };
            fs::create_dir_all(&place)?;
            for program in fs::read_dir(folder)?.flatten() {
                symlink(program.path(), place.join(program.file_name()))?;
            }
        }
        Ok(())
    })
}
