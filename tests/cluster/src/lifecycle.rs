//! Starts and stops clusters, and shows their state.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use crate::control_plane::{self, kubectl};
use crate::process::{find, in_control_group, kill, marked, run, tail, wait, with_argument};
use crate::programs::Extent;
use crate::root::User;
use crate::state::{Cluster, Kind, check_name, lock};
use crate::{certificates, disk, images, kind, network, node, programs, progress, storage};

/// The time limit for nodes to join.
const DEADLINE: Duration = Duration::from_mins(2);

/// Everything that root needs to start a cluster. The user builds it.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Blueprint {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    pub(crate) programs: PathBuf,
    /// The images that every node has from the start.
    images: Vec<PathBuf>,
    /// The only one besides root who can read the kubeconfig.
    owner: User,
}

impl Blueprint {
    /// Builds the programs of this extent, and their images. A cluster that runs already keeps its Kubernetes.
    pub(crate) fn build(name: &str, mut kind: Kind, extent: Extent) -> Result<Self> {
        check_name(name)?;
        kind.check()?;
        if let Some(cluster) = Cluster::load(name)?.filter(is_running) {
            kind.kubernetes = cluster.kind.kubernetes;
        }
        let programs = programs::ensure(Some(kind.kubernetes), extent)?;
        let guests = if extent == Extent::Tests { images::guests(&programs)? } else { Vec::new() };
        let images = [vec![images::pause()?], images::etcds(&programs)?, guests].concat();
        Ok(Self { name: name.to_owned(), kind, programs, images, owner: User::current()? })
    }
}

/// Starts a cluster. If it runs already, it stays as it is and gets the programs that it lacks. The remains of one that
/// does not run are removed first.
pub(crate) fn up(blueprint: &Blueprint) -> Result<Cluster> {
    let Blueprint { name, kind, programs, images, owner } = blueprint;
    let _lock = lock(name)?;
    if let Some(mut cluster) = Cluster::load(name)? {
        if is_running(&cluster) {
            wait_for_nodes(&cluster)?;
            check_controllers(&cluster)?;
            eprintln!("the cluster {name} is up already");
            if cluster.programs != *programs && cluster.kind.kubernetes == kind.kubernetes {
                load(&cluster, images)?;
                cluster.programs.clone_from(programs);
                cluster.save()?;
            }
            owner.give(&cluster.kubeconfig())?;
            return Ok(cluster);
        }
        eprintln!("what is left of the cluster {name} is taken down first");
        remove(&cluster)?;
    }
    let begun = Instant::now();
    let cluster = Cluster::create(name, *kind, programs.clone())?;
    certificates::make(&cluster)?;
    owner.give(&cluster.kubeconfig())?;
    start(&cluster, images)?;
    let (nodes, seconds) = (cluster.kind.nodes, begun.elapsed().as_secs_f64());
    eprintln!("the cluster {name} of {nodes} nodes is up after {seconds:.1} s");
    Ok(cluster)
}

fn start(cluster: &Cluster, images: &[PathBuf]) -> Result<()> {
    network::up(cluster)?;
    storage::prepare(cluster)?;
    // The nodes load their images while the control plane starts, and join as soon as they can.
    std::thread::scope(|scope| {
        let nodes: Vec<_> = cluster
            .node_numbers()
            .map(|number| scope.spawn(move || node::up(cluster, number, images)))
            .collect();
        control_plane::up(cluster)?;
        storage::up(cluster)?;
        for node in nodes {
            node.join().map_err(|_| anyhow::anyhow!("starting a node panicked"))??;
        }
        Ok::<(), anyhow::Error>(())
    })?;
    fs::remove_file(cluster.incomplete_marker())?;
    // The controller manager creates this account first. A scheduler that cannot listen on its port ends at once.
    let account = ["-n", "default", "get", "serviceaccount", "default"];
    wait("the controller manager works", DEADLINE, || Ok(kubectl(cluster, &account).ok()))
        .with_context(|| tail(&cluster.log("controller-manager")))?;
    check_controllers(cluster)?;
    wait_for_nodes(cluster).with_context(|| tail(&cluster.log("kubelet-n1")))
}

fn check_controllers(cluster: &Cluster) -> Result<()> {
    let name = &cluster.name;
    for program in ["controller-manager", "scheduler"] {
        if find(name, &format!("kube-{program}")).is_empty() {
            bail!(
                "the {program} has ended: run `cargo cluster down --name {name}`, and try again. {}",
                tail(&cluster.log(program))
            );
        }
    }
    Ok(())
}

fn wait_for_nodes(cluster: &Cluster) -> Result<()> {
    let (name, nodes, mut ready) = (&cluster.name, usize::from(cluster.kind.nodes), 0);
    let outcome = progress::step(&format!("waiting for the nodes of {name}"), || {
        wait("all nodes are ready", DEADLINE, || {
            ready = ready_nodes(cluster);
            Ok((ready == nodes).then_some(()))
        })
    });
    if outcome.is_err() {
        bail!(
            "the cluster {name} runs, but after {} s only {ready} of its {nodes} nodes are known to be ready: try again \
             when the machine is less busy, or remove it and its data with `cargo cluster down --name {name}`",
            DEADLINE.as_secs()
        );
    }
    Ok(())
}

fn ready_nodes(cluster: &Cluster) -> usize {
    let list = kubectl(cluster, &["get", "nodes", "--no-headers"]).unwrap_or_default();
    list.lines().filter(|line| line.split_whitespace().nth(1) == Some("Ready")).count()
}

/// Whether the cluster was started completely, and its etcd or a kubelet still exists. It sends no request, because a slow
/// cluster would then look like a dead one.
fn is_running(cluster: &Cluster) -> bool {
    let data_or_root_dir = format!("-dir={}", cluster.path("").display());
    !cluster.incomplete_marker().exists() && !with_argument(&data_or_root_dir).is_empty()
}

/// Removes a cluster completely. It is no error if the cluster does not exist.
pub(crate) fn down(name: &str) -> Result<()> {
    let _lock = lock(name)?;
    match Cluster::load(name)? {
        None => eprintln!("there is no cluster {name}"),
        Some(cluster) => {
            remove(&cluster)?;
            eprintln!("the cluster {name} is gone");
        }
    }
    Ok(())
}

/// Ends the processes first, since kubelets would restart containers, then removes what they used, and the record last.
fn remove(cluster: &Cluster) -> Result<()> {
    // On a full disk this may fail, and then the removal is needed most.
    drop(fs::write(cluster.incomplete_marker(), ""));
    kill(|| find(&cluster.name, ""))?;
    kill(|| in_control_group(&format!("/quorate-{}.n", cluster.name)))?;
    unmount(cluster)?;
    network::down(cluster)?;
    for hierarchy in node::hierarchies() {
        for number in cluster.node_numbers() {
            remove_control_group(&hierarchy.join(cluster.control_group(number)));
        }
    }
    for folder in [cluster.run(), cluster.path("")] {
        if folder.exists() {
            fs::remove_dir_all(&folder).with_context(|| format!("cannot remove {}", folder.display()))?;
        }
    }
    Ok(())
}

fn unmount(cluster: &Cluster) -> Result<()> {
    let ours = [cluster.path(""), cluster.run().join("")];
    let mounts = fs::read_to_string("/proc/mounts")?;
    let mut points: Vec<&str> = mounts.lines().filter_map(|line| line.split(' ').nth(1)).collect();
    points.retain(|point| ours.iter().any(|folder| Path::new(point).starts_with(folder)));
    points.sort_unstable();
    for point in points.iter().rev() {
        run(&["umount", "-l", point])?;
    }
    Ok(())
}

/// A control group can only be removed when it is empty and has no children. It is no error if it is gone already.
fn remove_control_group(group: &Path) {
    for entry in fs::read_dir(group).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove_control_group(&entry.path());
        }
    }
    drop(fs::remove_dir(group));
}

/// Loads images into every node.
pub(crate) fn load(cluster: &Cluster, images: &[PathBuf]) -> Result<()> {
    std::thread::scope(|scope| {
        let load = |number| images.iter().try_for_each(|image| node::import(cluster, number, image));
        let loads: Vec<_> = cluster.node_numbers().map(|number| scope.spawn(move || load(number))).collect();
        for load in loads {
            load.join().map_err(|_| anyhow::anyhow!("loading an image panicked"))??;
        }
        Ok(())
    })
}

/// Everything that running clusters create on a machine: processes, mounts, namespaces, links, control groups, directories.
pub(crate) fn traces() -> BTreeSet<String> {
    let names = |folder: &str| {
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        entries.map(|entry| entry.path().display().to_string()).collect::<Vec<_>>()
    };
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let groups =
        node::hierarchies().into_iter().flat_map(|hierarchy| names(&hierarchy.display().to_string()));
    let folders = [
        "/run/netns",
        "/sys/class/net",
        "/var/lib/quorate",
        "/run/quorate",
        "/run/containerd/s",
        "/var/lib/cni/results",
    ];
    let all = mounts.lines().map(str::to_owned).chain(groups).chain(folders.into_iter().flat_map(names));
    let ours = all.filter(|trace| ["quorate", "cni", "containerd"].iter().any(|word| trace.contains(word)));
    let disks = disk::files().into_iter().map(|file| format!("disk {}", file.display()));
    let disks = disks.filter(|disk| disk.contains("quorate"));
    ours.chain(disks).chain(marked().iter().map(|pid| format!("process {pid}"))).collect()
}

/// One line for each cluster.
pub(crate) fn status() -> Result<String> {
    let clusters = Cluster::all()?;
    if clusters.is_empty() {
        return Ok("no cluster is up".to_owned());
    }
    let lines = clusters.iter().map(|cluster| {
        if cluster.name == kind::NAME {
            return format!("{}: a Docker for `cargo demo --kind`", cluster.name);
        }
        let ready = ready_nodes(cluster);
        format!(
            "{}: {ready} of {} nodes ready; export KUBECONFIG={}",
            cluster.name,
            cluster.kind.nodes,
            cluster.kubeconfig().display()
        )
    });
    Ok(lines.collect::<Vec<_>>().join("\n"))
}
