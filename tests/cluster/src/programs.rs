//! Kubernetes, containerd, etcd and other programs, built from the Go modules in `programs/`. Some can
//! also be downloaded, see [`packages`].
//!
//! Each module is built once, into a directory whose name is the hash of all its sources. It is built in a temporary
//! directory and then renamed, under a lock, so an incomplete build is never used.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use sha2::{Digest, Sha256};

use crate::kubernetes::Kubernetes;
use crate::packages::{self, Package};
use crate::process::{check_not_stopped, finish, wait};
use crate::{progress, setup};

/// A Go module in `programs/`, and the programs that are built from it.
struct Module {
    /// The name of its directory, also below `bin` if `apart` is set.
    name: &'static str,
    /// Whether its programs are in a separate directory.
    apart: bool,
    packages: &'static [&'static str],
    /// Flags of `go build`.
    flags: &'static [&'static str],
    /// Whether it needs a C compiler.
    c: bool,
    /// The extents that include this module.
    extents: &'static [Extent],
}

/// Which programs are needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    /// The programs of a member with the default version.
    Members,
    /// Those, and a cluster.
    Demo,
    /// Those, Helm and promtool.
    Verify,
    /// Those, and the other versions of etcd.
    Tests,
    /// Those, kind, and what its nodes need besides Kubernetes.
    Kind,
    /// What tests need that run without a cluster: every etcd, Helm, promtool, kube-apiserver, an informer and clients.
    WithoutCluster,
}

const ALWAYS: &[Extent] =
    &[Extent::Members, Extent::Demo, Extent::Verify, Extent::Tests, Extent::Kind, Extent::WithoutCluster];
const CLUSTER: &[Extent] = &[Extent::Demo, Extent::Verify, Extent::Tests, Extent::Kind];
const APISERVER: &[Extent] =
    &[Extent::Demo, Extent::Verify, Extent::Tests, Extent::Kind, Extent::WithoutCluster];
const MAIN_TESTS: &[Extent] = &[Extent::Verify, Extent::Tests, Extent::Kind, Extent::WithoutCluster];
const ALL_TESTS: &[Extent] = &[Extent::Tests, Extent::Kind, Extent::WithoutCluster];

/// The kubelet needs version 1 of the CRI, which containerd has since 1.6. That release came with runc 1.1.
const OLDEST_CONTAINERD: (u32, u32) = (1, 6);
const OLDEST_RUNC: (u32, u32) = (1, 1);

const SMALL: &[&str] = &["-ldflags", "-s -w"];
/// kubectl and the kubelet complain if a program does not know its version.
const KUBERNETES: &[&str] = &[
    "-ldflags",
    "-s -w -X k8s.io/component-base/version.gitVersion=v1.37.3 -X k8s.io/component-base/version.gitMajor=1 -X k8s.io/component-base/version.gitMinor=37",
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
        extents: CLUSTER,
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
        extents: CLUSTER,
    },
    etcd("etcd-3.6", ALWAYS),
    etcd("etcd-3.5", ALL_TESTS),
    etcd("etcd-3.7", ALL_TESTS),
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
        extents: CLUSTER,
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
            "k8s.io/kubernetes/cmd/kubeadm",
        ],
        flags: KUBERNETES,
        c: false,
        extents: APISERVER,
    },
    // After Kubernetes, and its go.mod names the same versions of their libraries: Go has compiled them by then.
    Module { name: "coredns", apart: false, packages: &["."], flags: SMALL, c: false, extents: CLUSTER },
    Module {
        name: "informer",
        apart: false,
        packages: &["."],
        flags: SMALL,
        c: false,
        extents: &[Extent::WithoutCluster],
    },
    Module {
        name: "clients",
        apart: false,
        packages: &[".", "./application", "./contenders"],
        flags: SMALL,
        c: false,
        extents: &[Extent::Verify, Extent::Tests, Extent::Kind, Extent::WithoutCluster],
    },
    Module {
        name: "helm",
        apart: false,
        packages: &["helm.sh/helm/v4/cmd/helm"],
        flags: SMALL,
        c: false,
        extents: MAIN_TESTS,
    },
    Module {
        name: "kind",
        apart: false,
        packages: &["sigs.k8s.io/kind"],
        flags: SMALL,
        c: false,
        extents: &[Extent::Kind],
    },
];

const ADDONS: Module = Module {
    name: "addons",
    apart: false,
    packages: &[
        "github.com/fluxcd/source-controller",
        "github.com/fluxcd/kustomize-controller",
        "./cert-manager",
        "./git-server",
    ],
    flags: SMALL,
    c: false,
    extents: &[],
};

/// It needs other versions of Kubernetes' libraries than the other addons.
const ARGO_CD: Module = Module { name: "argocd", packages: &["."], ..ADDONS };

/// For each addon that has CRDs: its program, its Go module, and their directory in that.
const CRDS: [(&str, &str, &str); 3] = [
    ("source-controller", "github.com/fluxcd/source-controller", "config/crd/bases"),
    ("kustomize-controller", "github.com/fluxcd/kustomize-controller", "config/crd/bases"),
    ("cert-manager", "github.com/cert-manager/cert-manager", "deploy/crds"),
];

const fn etcd(name: &'static str, extents: &'static [Extent]) -> Module {
    Module {
        name,
        apart: true,
        packages: &["go.etcd.io/etcd/server/v3", "go.etcd.io/etcd/etcdctl/v3", "go.etcd.io/etcd/etcdutl/v3"],
        flags: SMALL,
        c: false,
        extents,
    }
}

/// The cache directory, outside the checkout. Everything in it can be built again.
pub(crate) fn cache() -> Result<PathBuf> {
    if let Some(path) = std::env::var_os("QUORATE_CACHE") {
        // Root and the cluster's programs get paths in it, and run in other directories.
        return Ok(std::path::absolute(path)?);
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

/// Builds the missing programs. Returns the directory with all programs of this extent; `None`: without Kubernetes.
pub(crate) fn ensure(kubernetes: Option<Kubernetes>, extent: Extent) -> Result<PathBuf> {
    let (cache, go) = (cache()?, Go::find()?);
    // The other extents test the newest versions, also with IPv6 and in kind's nodes.
    let is_quick = matches!(extent, Extent::Demo | Extent::Verify);
    // The runtime follows from the version of Kubernetes, which a running cluster keeps: the newest `ctr` cannot load an
    // image into an older containerd. kubeadm configures CoreDNS in a way that the downloaded one does not know.
    let needs_newest = kubernetes == Some(Kubernetes::Built) || extent == Extent::Kind;
    let mut parts = Vec::new();
    for module in MODULES.iter().filter(|module| module.extents.contains(&extent)) {
        let build_instead = |error: anyhow::Error| {
            check_not_stopped()?;
            eprintln!("{} cannot be downloaded, so it is built from source: {error:#}", module.name);
            build(&cache, module, &go)
        };
        let programs = match (module.name, kubernetes) {
            ("kubernetes", None) => continue,
            ("kubernetes", Some(Kubernetes::Oldest)) => download(packages::KUBERNETES_1_30)?,
            ("kubernetes", Some(Kubernetes::Resizing)) => download(packages::KUBERNETES_1_33)?,
            ("kubernetes", Some(Kubernetes::Downloaded)) => download(packages::KUBERNETES)?,
            ("helm", _) => download(packages::HELM).or_else(build_instead)?,
            ("cni", _) if is_quick => download(packages::CNI).or_else(build_instead)?,
            ("coredns", _) if !needs_newest => download(packages::COREDNS).or_else(build_instead)?,
            ("runc", _) if !needs_newest => download_runtime(module, OLDEST_RUNC).or_else(build_instead)?,
            ("containerd", _) if !needs_newest => {
                download_runtime(module, OLDEST_CONTAINERD).or_else(build_instead)?
            }
            _ => build(&cache, module, &go)?,
        };
        parts.push((if module.apart { module.name } else { "" }, programs));
    }
    if MAIN_TESTS.contains(&extent) && !setup::is_on_path("promtool") {
        match from_debian("promtool") {
            Ok(programs) => parts.push(("", programs)),
            Err(error) => eprintln!(
                "promtool cannot be downloaded, and the tests of alerts fail without it; install Prometheus: {error:#}"
            ),
        }
    }
    view(&cache, &parts)
}

/// Downloads a program of Debian's, and returns its directory.
pub(crate) fn from_debian(program: &str) -> Result<PathBuf> {
    once(cache()?.join("programs").join(program), |directory| {
        packages::from_debian(program, &[program], directory)
    })
}

/// Downloads the distribution's runc or containerd, and returns its directory. Fails if it is too old or does not start.
fn download_runtime(module: &Module, oldest: (u32, u32)) -> Result<PathBuf> {
    let programs: Vec<&str> =
        module.packages.iter().filter_map(|package| package.rsplit('/').next()).collect();
    let directory = once(cache()?.join("programs").join(module.name), |directory| {
        packages::from_debian(module.name, &programs, directory)
    })?;
    let version = finish(Command::new(directory.join(module.name)).arg("--version"))?;
    if parse_version(&version) < Some(oldest) {
        let (major, minor) = oldest;
        bail!("this distribution's is older than {major}.{minor}");
    }
    Ok(directory)
}

/// The major and minor version in the third word, where Go, runc and containerd print it.
fn parse_version(output: &str) -> Option<(u32, u32)> {
    let mut numbers = output.split(' ').nth(2)?.trim_start_matches(char::is_alphabetic).split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

/// Provides the programs for tests without a cluster, in the directory where these look for them. Returns it.
pub(crate) fn for_tests() -> Result<PathBuf> {
    let kubernetes = download(packages::KUBERNETES).map(|_| Kubernetes::Downloaded).inspect_err(|error| {
        eprintln!(
            "Kubernetes cannot be downloaded, and tests that need kube-apiserver fail without it: {error:#}"
        );
    });
    let programs = ensure(kubernetes.ok(), Extent::WithoutCluster)?;
    // Tests may be running, so the link is replaced in one step.
    let (link, unfinished) = (cache()?.join("bin"), cache()?.join(format!("bin.{}", std::process::id())));
    symlink(programs, &unfinished)?;
    fs::rename(unfinished, &link).with_context(|| format!("cannot replace {}", link.display()))?;
    Ok(link)
}

/// Builds Flux's and cert-manager's controllers, and returns their directory.
pub(crate) fn addons() -> Result<PathBuf> {
    build_with_crds(&ADDONS, &CRDS)
}

/// The same for Argo CD.
pub(crate) fn argo_cd() -> Result<PathBuf> {
    build_with_crds(&ARGO_CD, &[("argocd", "github.com/argoproj/argo-cd/v3", "manifests/crds")])
}

/// The directory has the CRDs of each program in `crds/PROGRAM`.
fn build_with_crds(addons: &Module, crds: &[(&str, &str, &str)]) -> Result<PathBuf> {
    let (source, go) = (source(addons)?, Go::find()?);
    once(place(&cache()?, addons, &go)?, |directory| {
        go_build(&go, addons, &source, directory)?;
        for (program, module, crds) in crds {
            let from =
                finish(go.command().current_dir(&source).args(["list", "-m", "-f", "{{.Dir}}", module]))?;
            let to = directory.join("crds").join(program);
            fs::create_dir_all(&to)?;
            let files = fs::read_dir(Path::new(from.trim()).join(crds))?.flatten();
            for file in files.filter(|file| file.file_name() != "kustomization.yaml") {
                fs::copy(file.path(), to.join(file.file_name()))?;
            }
        }
        Ok(())
    })
}

/// Builds etcd's programs from a Go module outside of this checkout.
pub(crate) fn build_etcd(source: &Path, directory: &Path) -> Result<()> {
    go_build(&Go::find()?, &etcd("etcd", &[]), source, directory)
}

/// Builds etcd's `benchmark`, and returns its path.
pub(crate) fn benchmark() -> Result<PathBuf> {
    let module = Module { name: "benchmark", packages: &["go.etcd.io/etcd/v3/tools/benchmark"], ..ADDONS };
    Ok(build(&cache()?, &module, &Go::find()?)?.join(module.name))
}

/// Builds the driver of etcd's robustness validator, and returns its path.
pub(crate) fn robustness() -> Result<PathBuf> {
    let module = Module { name: "robustness", packages: &["."], ..ADDONS };
    Ok(build(&cache()?, &module, &Go::find()?)?.join(module.name))
}

/// Builds the example in Go as `client`, and installs Patroni and etcd3gw into `python`, and npm's etcd3 into `node_modules`.
/// Returns their directory.
pub(crate) fn clients() -> Result<PathBuf> {
    const PACKAGES: [&str; 2] = ["patroni[etcd3,psycopg3]==4.1.5", "etcd3gw==2.8.0"];
    const NPM: &str = "etcd3@1.1.2";
    let example = checkout()?.join("deploy/examples/users/client.go");
    let key = short(Sha256::new_with_prefix(fs::read(&example)?).chain_update(PACKAGES.concat() + NPM));
    let mut build = Go::find()?.command();
    once(cache()?.join(format!("programs/clients-{key}")), |directory| {
        build.current_dir(source(&etcd("etcd-3.6", ALWAYS))?).env("CGO_ENABLED", "0");
        finish(
            build
                .args(["build", "-trimpath", "-gcflags=all=-dwarf=false", "-o"])
                .arg(directory.join("client"))
                .arg(&example),
        )?;
        npm_install(NPM, directory)?;
        finish(
            Command::new("/usr/bin/pip3")
                .args(["install", "--quiet", "--target"])
                .arg(directory.join("python"))
                .args(PACKAGES),
        )
        .map(drop)
    })
}

/// Installs Microsoft's emulator of Azure Storage, and returns the path of its program for blobs.
pub(crate) fn azurite() -> Result<PathBuf> {
    const PACKAGE: &str = "azurite@3.37.0";
    let directory =
        once(cache()?.join("programs").join(PACKAGE), |directory| npm_install(PACKAGE, directory))?;
    Ok(directory.join("node_modules/.bin/azurite-blob"))
}

fn npm_install(package: &str, directory: &Path) -> Result<()> {
    let mut npm = Command::new("/usr/bin/npm");
    finish(npm.args(["install", "--silent", "--ignore-scripts", package, "--prefix"]).arg(directory))
        .map(drop)
}

/// The directory with etcds that are older than Quorate permits.
pub(crate) fn old_etcds() -> Result<PathBuf> {
    once(cache()?.join("programs/old-etcds"), packages::old_etcds)
}

/// The version of Kubernetes whose programs are there sooner: 1.34 or, where it cannot be downloaded, 1.37.
pub(crate) fn sooner() -> Kubernetes {
    if let Err(error) = download(packages::KUBERNETES) {
        eprintln!("Kubernetes 1.34 cannot be downloaded, so 1.37 is used, built from source: {error:#}");
        return Kubernetes::Built;
    }
    Kubernetes::Downloaded
}

/// The Go that builds the programs.
pub(crate) struct Go {
    /// The directory of a downloaded one; `None`: that on the PATH.
    root: Option<PathBuf>,
    /// The output of `go version`.
    version: String,
}

impl Go {
    /// The oldest one that builds the modules in `programs/`.
    const OLDEST: (u32, u32) = (1, 27);
    /// conda-forge's Go is too old, and fetches this release from the proxy of Go modules.
    const TOOLCHAIN: &str = "go1.27.3";

    /// The machine's own or, if that is missing or too old, one that is downloaded into the cache.
    pub(crate) fn find() -> Result<Self> {
        let own = Self::at(None).ok().filter(|go| parse_version(&go.version) >= Some(Self::OLDEST));
        own.map_or_else(|| Self::at(Some(download(packages::GO)?.join("go"))), Ok).with_context(|| {
            let (major, minor) = Self::OLDEST;
            format!("Go cannot be downloaded: install Go {major}.{minor} or newer from https://go.dev/dl")
        })
    }

    fn at(root: Option<PathBuf>) -> Result<Self> {
        let go = Self { root, version: String::new() };
        Ok(Self { version: finish(go.command().arg("version"))?, ..go })
    }

    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(self.root.as_ref().map_or("go".into(), |root| root.join("bin/go")));
        if let Some(root) = &self.root {
            // GOROOT may name the machine's older Go, and conda-forge's would call conda-forge's C compiler.
            command.env("GOROOT", root).env("CC", "gcc").env("GOTOOLCHAIN", Self::TOOLCHAIN);
        }
        command.env("GOWORK", "off");
        command
    }
}

/// Makes a directory unless it exists. `fill` gets a temporary directory, which is then renamed.
pub(crate) fn once(directory: PathBuf, fill: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    // Before the lock, so that a run which has all it needs does not wait for the builds of another one.
    if directory.exists() {
        return Ok(directory);
    }
    // A download that Ctrl-C has ended must not lead to a build in its place.
    check_not_stopped()?;
    let programs = cache()?.join("programs");
    fs::create_dir_all(&programs).with_context(|| format!("cannot create {}", programs.display()))?;
    let lock = File::create(programs.join(".lock")).context("cannot lock the cache")?;
    if lock.try_lock().is_err() {
        eprintln!("waiting for another run that builds programs …");
        wait("the other run has built its programs", Duration::from_hours(2), || {
            check_not_stopped().map(|()| lock.try_lock().ok())
        })?;
    }
    if !directory.exists() {
        let unfinished = directory.with_extension("unfinished");
        if unfinished.exists() {
            fs::remove_dir_all(&unfinished)?;
        }
        fs::create_dir_all(&unfinished)?;
        fill(&unfinished)?;
        fs::rename(&unfinished, &directory)?;
    }
    Ok(directory)
}

/// Downloads these packages unless that was done before. Returns the directory with their programs.
pub(crate) fn download(wanted: &[Package]) -> Result<PathBuf> {
    packages::check_machine()?;
    let key = short(Sha256::new_with_prefix(format!("{wanted:?}")));
    once(cache()?.join(format!("programs/downloaded-{key}")), |directory| {
        packages::download(wanted, directory)
    })
}

/// Builds a module unless that was done before. Returns the directory with its programs.
fn build(cache: &Path, module: &Module, go: &Go) -> Result<PathBuf> {
    once(place(cache, module, go)?, |folder| go_build(go, module, &source(module)?, folder))
}

/// The directory for the programs of a module.
fn place(cache: &Path, module: &Module, go: &Go) -> Result<PathBuf> {
    let key = key(&source(module)?, module, &go.version)?;
    Ok(cache.join("programs").join(format!("{}-{key}", module.name)))
}

fn source(module: &Module) -> Result<PathBuf> {
    Ok(checkout()?.join("tests/cluster/programs").join(module.name))
}

fn go_build(go: &Go, module: &Module, source: &Path, folder: &Path) -> Result<()> {
    let mut build = go.command();
    build
        .current_dir(source)
        .envs([("CGO_ENABLED", if module.c { "1" } else { "0" }), ("GOFLAGS", "-mod=mod")])
        // The compiler spends much of its time on its garbage, and on debug information that the linker drops.
        .env("GOGC", "400")
        .args(["build", "-trimpath", "-gcflags=all=-dwarf=false"])
        .args(module.flags)
        // The slash marks a directory. Without it a single program would be written to a file with this name.
        .arg("-o")
        .arg(format!("{}/", folder.display()))
        .args(module.packages);
    progress::step(&format!("building {}", module.name), || finish(&mut build))?;
    let server = folder.join("server");
    if server.exists() {
        fs::rename(server, folder.join("etcd"))?;
    }
    Ok(())
}

/// A hash of everything that affects the built programs.
fn key(source: &Path, module: &Module, go: &str) -> Result<String> {
    let mut hash = Sha256::new();
    add_files(&mut hash, source)?;
    hash.update(format!("{:?} {:?} {} {go}", module.packages, module.flags, module.c));
    Ok(short(hash))
}

fn add_files(hash: &mut Sha256, directory: &Path) -> Result<()> {
    let mut files: Vec<PathBuf> = fs::read_dir(directory)?.flatten().map(|entry| entry.path()).collect();
    files.sort();
    for file in files {
        hash.update(file.file_name().map_or_default(|name| name.as_encoded_bytes().to_vec()));
        if file.is_dir() {
            add_files(hash, &file)?;
        } else {
            hash.update(fs::read(&file)?);
        }
    }
    Ok(())
}

/// The first half of a hash, as a name.
pub(crate) fn short(hash: Sha256) -> String {
    hex(&hash.finalize()).chars().take(16).collect()
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |text, byte| text + &format!("{byte:02x}"))
}

/// Creates a directory with links to all programs, each in the subdirectory that is given with it.
fn view(cache: &Path, built: &[(&str, PathBuf)]) -> Result<PathBuf> {
    let mut hash = Sha256::new();
    for (_, folder) in built {
        hash.update(folder.as_os_str().as_encoded_bytes());
    }
    once(cache.join(format!("bin-{}", short(hash))), |view| {
        for (subdirectory, folder) in built {
            let place = view.join(subdirectory);
            fs::create_dir_all(&place)?;
            for program in fs::read_dir(folder)?.flatten() {
                symlink(program.path(), place.join(program.file_name()))?;
            }
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::{Go, parse_version};

    #[test]
    fn the_version_of_go_is_read() {
        assert_eq!(parse_version("go version go1.27.3 linux/amd64"), Some((1, 27)));
        assert!(parse_version("go version go1.9 linux/amd64") < Some(Go::OLDEST));
        assert_eq!(parse_version("command not found"), None);
    }

    #[test]
    fn the_versions_of_runc_and_containerd_are_read() {
        for (output, version) in [
            ("runc version 1.1.5+ds1\ncommit: 1.1.5+ds1-1+deb12u1", (1, 1)),
            ("containerd github.com/containerd/containerd 1.6.20~ds1 1.6.20~ds1-1+deb12u3", (1, 6)),
            ("containerd github.com/containerd/containerd/v2 v2.1.3 ", (2, 1)),
        ] {
            assert_eq!(parse_version(output), Some(version), "{output}");
        }
    }
}
