//! The real kind, but without a registry: the image of its nodes is built here from Debian's packages, kind's own files
//! and the programs of the built-in cluster.
//!
//! If the machine has no Docker, one is started in the place of the only node of a built-in cluster named `kind`, and
//! `cargo cluster down --name kind` stops it with all its containers. Its network has no connection to the outside,
//! because kind may use addresses that are in use there. So every program that needs this Docker must run inside that
//! network, too: see [`enter`].

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::demo::OnKind;
use crate::images::Image;
use crate::process::{finish, run, start, stop_flag, tail, wait};
use crate::programs::{Extent, Go, cache, checkout, short};
use crate::root::Root;
use crate::selection::Selection;
use crate::session::{self, Job};
use crate::state::{Cluster, Kind, lock};
use crate::tally::Tally;
use crate::{demo, images, lifecycle, network, node, programs, progress, setup, stories, workspace};

/// The name of the cluster that contains the Docker started here.
pub(crate) const NAME: &str = "kind";

/// The paths at which a node's services expect the programs.
const PROGRAMS: [&str; 7] = [
    "usr/local/bin/containerd",
    "usr/local/bin/containerd-shim-runc-v2",
    "usr/local/bin/ctr",
    "usr/local/bin/runc",
    "usr/bin/kubeadm",
    "usr/bin/kubectl",
    "usr/bin/kubelet",
];
/// Debian's services are meant for a whole machine, and kind's own image does not have them either. Its sysctl settings
/// would change this machine.
const NO_SERVICES: &str = "--customize-hook=cd \"$1/usr/lib/systemd/system\" && rm -f \
    \"$1\"/etc/systemd/system/*.wants/* \"$1\"/usr/lib/sysctl.d/* \
    multi-user.target.wants/* local-fs.target.wants/* basic.target.wants/* sockets.target.wants/*udev* \
    sysinit.target.wants/systemd-binfmt.service sysinit.target.wants/systemd-tmpfiles-setup.service";

/// Stories about what could differ on another Kubernetes: processes, Services and volumes.
const STORIES: [&str; 6] = [
    "recovery::pods_that",
    "recovery::a_killed",
    "install::status",
    "install::children",
    "bootstrap::",
    "heal::a_member_with_a_wiped_volume",
];
/// The network of the Pods on all nodes.
const PODS: &str = "10.244.0.0/16";

/// The image for the nodes.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct NodeImage {
    pub(crate) name: String,
    pub(crate) programs: PathBuf,
    archive: PathBuf,
}

impl NodeImage {
    pub(crate) fn build(root: &Root) -> Result<Self> {
        let programs = programs::ensure(Some(programs::sooner()), Extent::Kind)?;
        let version = finish(Command::new(programs.join("kubeadm")).args(["version", "--output=short"]))?;
        let name = format!("quorate/kind-node:{}", version.trim());
        Ok(Self { archive: archive(root, &programs, &name, version.trim())?, name, programs })
    }

    /// Loads it into Docker, as root.
    pub(crate) fn load(&self) -> Result<()> {
        let mut load = match docker(&self.programs)? {
            Some(docker) => inside(&docker, "docker"),
            None => Command::new("docker"),
        };
        load.args(["load", "--input"]).arg(&self.archive);
        progress::step("loading the image into Docker", || finish(&mut load))?;
        println!("cargo demo --kind --kind-image {}", self.name);
        Ok(())
    }
}

/// Loads images into a kind cluster.
pub(crate) fn load(name: &str, images: &[PathBuf]) -> Result<()> {
    for image in images {
        finish(Command::new("kind").args(["load", "image-archive", "--name", name]).arg(image))?;
    }
    Ok(())
}

/// Builds the image's archive.
fn archive(root: &Root, programs: &Path, name: &str, version: &str) -> Result<PathBuf> {
    let here = checkout()?.join("tests/cluster");
    let mut module = Go::find()?.command();
    module.args(["mod", "download", "-json", "sigs.k8s.io/kind"]);
    let module: serde_json::Value =
        serde_json::from_str(&finish(module.current_dir(here.join("programs/kind")))?)?;
    let module = module.pointer("/Dir").and_then(serde_json::Value::as_str).context("kind has no source")?;

    let mut files = BTreeMap::new();
    lay(&mut files, &Path::new(module).join("images/base/files"), "")?;
    lay(&mut files, &here.join("kind/node"), "")?;
    lay(&mut files, &programs.join("cni"), "opt/cni/bin/")?;
    for path in PROGRAMS {
        files.insert(path.to_owned(), programs.join(path.rsplit('/').next().unwrap_or(path)));
    }
    files.insert("usr/bin/quorate-cluster".to_owned(), std::env::current_exe()?);
    let version_file = cache()?.join("kind-version");
    fs::write(&version_file, version)?;
    files.insert("kind/version".to_owned(), version_file);
    let debian = debian(root, &["--include=systemd-sysv,iptables,iproute2,mount", NO_SERVICES])?;
    for (number, image) in preloaded(programs, &debian, version)?.into_iter().enumerate() {
        files.insert(format!("kind/images/{number}.tar"), image);
    }
    let archive = images::image(&Image {
        name,
        entrypoint: &["/kind/begin"],
        base: Some(&debian),
        files: files.iter().map(|(to, from)| (from.clone(), to.as_str())).collect(),
        ..Image::default()
    })?;
    images::replace_former("kind-node", archive)
}

/// Adds all files of a directory under their paths in the image. A later file replaces an earlier one with the same path.
pub(crate) fn lay(files: &mut BTreeMap<String, PathBuf>, folder: &Path, to: &str) -> Result<()> {
    for entry in fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))? {
        let path = entry?.path();
        let to = format!("{to}{}", path.file_name().unwrap_or_default().display());
        if path.is_dir() {
            lay(files, &path, &format!("{to}/"))?;
        } else {
            files.insert(to, path);
        }
    }
    Ok(())
}

/// The images that a node contains from the start: etcd's, and those that kubeadm needs, under the names that it uses.
fn preloaded(programs: &Path, debian: &Path, version: &str) -> Result<Vec<PathBuf>> {
    let mut names = Command::new(programs.join("kubeadm"));
    let names = finish(names.args(["config", "images", "list", "--kubernetes-version", version]))?;
    let mut images = [vec![images::pause()?], images::etcds(programs)?].concat();
    for name in names.lines().filter(|name| !name.contains("/pause:")) {
        let program = name.rsplit('/').next().and_then(|name| name.split(':').next()).unwrap_or(name);
        let folder = if program == "etcd" { programs.join("etcd-3.6") } else { programs.to_owned() };
        let path = format!("usr/local/bin/{program}");
        images.push(images::image(&Image {
            name,
            entrypoint: &[&format!("/{path}")],
            // conda-forge's programs need a dynamic loader, and kube-proxy runs iptables.
            base: program.starts_with("kube-").then_some(debian),
            files: vec![(folder.join(program), &path)],
            ..Image::default()
        })?);
    }
    Ok(images)
}

/// A base system, with these options of mmdebstrap. It has the same Debian release as this machine, since programs that are built
/// here are linked with its libraries.
pub(crate) fn debian(root: &Root, options: &[&str]) -> Result<PathBuf> {
    let release = run(&["sh", "-c", ". /etc/os-release && echo $VERSION_CODENAME"])?;
    let words = [&["--variant=apt", "--dpkgopt=force-unsafe-io"], options, &[release.trim()]].concat();
    let name = short(Sha256::new_with_prefix(words.concat()));
    let file = cache()?.join(format!("images/{name}.tar"));
    if !file.exists() {
        let unfinished = cache()?.join(format!("images/{name}.unfinished.tar"));
        setup::install(root, &[("mmdebstrap", &["/usr/bin/mmdebstrap"])])?;
        // It installs packages in a chroot, which takes root. The file is created here, so it belongs to the user.
        fs::create_dir_all(cache()?.join("images"))?;
        let mut make = root.command("mmdebstrap");
        make.arg("--format=tar").args(words).stdout(fs::File::create(&unfinished)?);
        progress::step("making a Debian for an image", || finish(&mut make))?;
        fs::rename(unfinished, &file)?;
    }
    Ok(file)
}

/// Starts a Docker unless it runs already; `None`: the machine has its own.
fn docker(programs: &Path) -> Result<Option<Cluster>> {
    if works(Command::new("docker")) {
        return Ok(None);
    }
    setup::install(&Root::obtain()?, &[("docker.io", &["/usr/bin/dockerd", "/usr/sbin/dockerd"])])?;
    if works(Command::new("docker")) {
        return Ok(None);
    }
    if let Some(docker) = Cluster::load(NAME)? {
        if works(inside(&docker, "docker")) {
            return Ok(Some(docker));
        }
        lifecycle::down(NAME)?;
    }
    let _lock = lock(NAME)?;
    let docker = Cluster::create(NAME, Kind { nodes: 1, ..Kind::default() }, programs.to_owned())?;
    network::up(&docker)?;
    network::inside(&docker, 1, &["ip", "route", "del", "default"])?;
    let mut command = inside(&docker, "unshare");
    command.args(["--mount", "--propagation", "slave", "sh", "-ec", node::OWN_FOLDERS, "sh"]);
    for path in ["/run/containerd", "/etc/docker"] {
        command.arg(docker.path(&format!("n1/host{path}"))).arg(path);
    }
    command
        .args(["--", "dockerd"])
        .arg(format!("--host={}", address(&docker)))
        .arg(format!("--pidfile={}", docker.node_run(1).join("docker.pid").display()))
        .arg(format!("--exec-root={}", docker.node_run(1).join("docker").display()))
        .arg(format!("--data-root={}", docker.path("docker").display()))
        .arg(format!("--cgroup-parent=/{}", docker.control_group(1)))
        .arg(format!("--add-runtime=ours={}", checkout()?.join("tests/cluster/kind/runc").display()))
        .arg("--default-runtime=ours");
    let log = docker.log("dockerd");
    start(NAME, &log, &mut command)?;
    wait("Docker answers", Duration::from_mins(1), || Ok(works(inside(&docker, "docker")).then_some(())))
        .with_context(|| tail(&log))?;
    eprintln!("this machine has no Docker: one was started; `cargo cluster down --name {NAME}` ends it");
    Ok(Some(docker))
}

fn works(mut docker: Command) -> bool {
    finish(docker.arg("version")).is_ok()
}

fn address(docker: &Cluster) -> String {
    format!("unix://{}", docker.node_run(1).join("docker.sock").display())
}

/// A command in the network of the Docker started here, with the environment in which it finds that Docker, and kind if
/// the machine has none.
fn inside(docker: &Cluster, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("nsenter");
    command
        .env("DOCKER_HOST", address(docker))
        .env("PATH", path(&docker.programs))
        .arg(format!("--net=/run/netns/{}", docker.namespace(1)))
        .arg(program);
    command
}

/// The command by which a user enters that network, if that Docker runs.
pub(crate) fn way_in() -> Result<Option<String>> {
    let way = |docker: Cluster| {
        let (network, address, programs) =
            (docker.namespace(1), address(&docker), docker.programs.display().to_string());
        format!(
            "sudo nsenter --net=/run/netns/{network} env DOCKER_HOST={address} PATH=$PATH:{programs} bash"
        )
    };
    Ok(Cluster::load(NAME)?.map(way))
}

/// The PATH with these programs after the machine's own.
pub(crate) fn path(programs: &Path) -> String {
    format!("{}:{}", std::env::var("PATH").unwrap_or_default(), programs.display())
}

/// The Docker started here, if it runs and this process is not inside its network yet.
pub(crate) fn outside() -> Result<Option<Cluster>> {
    Ok(Cluster::load(NAME)?.filter(|_| std::env::var_os("DOCKER_HOST").is_none()))
}

/// Starts this program again inside the network of that Docker, if necessary. That takes root.
pub(crate) fn enter() -> Result<()> {
    let Some(docker) = outside()? else { return Ok(()) };
    let error = inside(&docker, std::env::current_exe()?).args(std::env::args_os().skip(1)).exec();
    Err(error).context("cannot enter the network of our Docker")
}

/// The demo and the main stories on kind.
#[derive(Serialize, Deserialize)]
pub(crate) struct Stories {
    demo: OnKind,
    program: PathBuf,
    arguments: Vec<String>,
    /// The directory with the programs that the stories start.
    programs: PathBuf,
}

impl Stories {
    pub(crate) fn build(image: &NodeImage) -> Result<Self> {
        let (demo, program) = (OnKind::build(Some(&image.name), workspace::TEST)?, workspace::stories()?);
        let arguments = Selection::list(&program)?.only(&STORIES)?.arguments()?;
        Ok(Self { demo, program, arguments, programs: image.programs.clone() })
    }

    /// Runs them on a new kind cluster, as root, and deletes the cluster unless a story fails.
    pub(crate) fn run(&self) -> Result<()> {
        // An existing cluster may use another image, so it is deleted.
        let delete = ["kind", "delete", "cluster", "--name", demo::KIND_NAME];
        run(&delete)
            .context("install Docker and kind, or run `cargo cluster kind-image`, which brings its own")?;
        self.demo.show()?;
        // Stories connect to members directly from this machine.
        let link = ["docker", "network", "inspect", "--format=br-{{slice .Id 0 12}}", "kind"];
        run(&["ip", "route", "replace", PODS, "dev", run(&link)?.trim()])?;
        let mut stories = stories::command(&self.program)?;
        stories.arg(format!("--test-threads={}", stories::AT_ONCE)).args(&self.arguments);
        let path = format!("{}:{}", path(&self.programs), self.programs.join("etcd-3.6").display());
        let status = self.demo.place.tell(&mut stories).env("PATH", path).status();
        run(&["ip", "route", "del", PODS])?;
        if !status?.success() {
            bail!("a story failed on kind: what it saw is printed above; the cluster is still there");
        }
        run(&delete)?;
        let folder = Path::new("/var/lib/quorate").join(NAME);
        fs::remove_dir_all(folder.join("volumes"))?;
        // The directory is empty only if the machine has its own Docker; otherwise it stays.
        drop(fs::remove_dir(folder));
        Ok(())
    }
}

/// A part of `cargo verify --full`: the image for the nodes, a job that uses it, and then nothing must be left.
#[derive(Serialize, Deserialize)]
pub(crate) struct Part {
    pub(crate) image: NodeImage,
    pub(crate) stories: Box<Job>,
    pub(crate) deadline: Duration,
    pub(crate) keep: bool,
}

impl Part {
    /// `cargo e2e-kind`
    pub(crate) fn run_and_report(self, root: &Root) -> Result<()> {
        let mut tally = Tally::new();
        let outcome = session::checks(root, &Job::KindPart(self), &*stop_flag()?, &mut tally);
        tally.ended(outcome);
        tally.report()
    }

    /// Runs as root. Each step is a process, since the second one moves into the network that the first one creates.
    pub(crate) fn run(&self, stop: &AtomicBool, tally: &mut Tally) -> Result<()> {
        let image = Job::KindImage(self.image.clone());
        // A Docker that runs already may have the user's clusters.
        let started: &[&str] = if Cluster::load(NAME)?.is_some() { &[] } else { &[NAME] };
        stories::cleaning_up(started, self.keep, tally, |tally| {
            for (name, job) in [("an image for kind", &image), ("stories on kind", &*self.stories)] {
                let mut command = session::command(&Root::obtain()?, job)?;
                command.env("QUORATE_FULL", "1").env("PATH", path(&self.image.programs));
                tally.step(name, self.deadline, stop, &mut command)?;
            }
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::Path;

    use super::lay;

    #[test]
    fn files_keep_their_paths_and_later_ones_replace_earlier_ones() {
        let node = Path::new(env!("CARGO_MANIFEST_DIR")).join("kind/node");
        let mut files = BTreeMap::from([("kind/begin".to_owned(), "another".into())]);
        lay(&mut files, &node, "").unwrap();
        assert_eq!(files["kind/begin"], node.join("kind/begin"));
        assert!(files.contains_key("etc/containerd/config.toml"), "{files:?}");
    }
}
