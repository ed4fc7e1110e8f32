//! Copies a file of this machine to a volume in the cluster's namespace, from which an EtcdRestore can read it.
//!
//! A Pod runs `quorate backup receive`, which listens on its loopback address only, and the file comes through a forwarded port. The
//! volume is named after the file's content, so a repeated command finds it.

use std::fs::File;
use std::hash::{DefaultHasher, Hasher as _};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{Patch, PatchParams, PostParams};
use kube::{Resource as _, ResourceExt as _};
use quorate_api::EtcdCluster;
use quorate_backup::store::Store;
use quorate_etcd::flags::CLIENT_PORT;
use quorate_plan::json;
use quorate_plan::observed::member_pod::MemberPod;
use quorate_plan::restore::pods::Model;
use serde_json::json;

use super::pod::{CommandPod, member_pods, newest_member_pod, pod_phase, terminated_state};
use crate::connect::Host;
use crate::ctl::Forward;
use crate::exit::Exit;
use crate::output::Output;
use crate::problem::Problem;
use crate::terminal::Progress;

/// Name of the file on the volume.
const FILE: &str = "uploaded.db";
/// Annotation on the volume of an upload: the volume has the whole file.
const UPLOADED: &str = "quorate.dev/uploaded";
/// How long the sender or the receiver may take for the next bytes.
const IDLE_TIMEOUT: Duration = Duration::from_mins(5);
/// What the Pod answers when the file is on its disk.
const KEPT: &[u8] = b"kept";

/// Arguments of `backup receive`.
#[derive(clap::Args, Debug)]
pub(crate) struct Receive {
    directory: PathBuf,
    #[arg(long)]
    bytes: u64,
}

/// Takes one file, and returns when the sender has closed the connection.
pub(crate) async fn receive_file(Receive { directory, bytes }: Receive) -> anyhow::Result<Exit> {
    let store = Store::folder(directory);
    // The volume has no capacity for what an earlier try has left.
    for left in Store::unfinished(&store.list().await?).map(|file| file.name.as_str()).chain([FILE]) {
        store.delete(left).await?;
    }
    let mut part = store.begin()?;
    let (mut stream, _) = TcpListener::bind((Ipv4Addr::LOCALHOST, CLIENT_PORT))?.accept()?;
    stream.set_read_timeout(Some(IDLE_TIMEOUT))?;
    let got =
        io::copy(&mut (&stream).take(bytes), &mut part).context("could not copy the file to the volume")?;
    anyhow::ensure!(got == bytes, "the connection has ended after {got} of {bytes} bytes");
    store.keep(part, FILE, true, |_, _| ()).await?;
    stream.write_all(KEPT)?;
    // The answer would be lost with the Pod's network.
    drop(stream.read(&mut [0]));
    Ok(Exit::Done)
}

/// Returns the names of the volume and of the file on it.
pub(crate) async fn upload_file(
    host: &Host,
    cluster: &EtcdCluster,
    path: &Path,
    output: Output,
) -> anyhow::Result<(String, String)> {
    let (hash, bytes) = hash_and_size(path)
        .map_err(|error| Problem::Usage(format!("could not read the file {}: {error}", path.display())))?;
    let name = format!("{}-upload-{hash:016x}", cluster.name_any());
    let claims = host.objects::<PersistentVolumeClaim>();
    let found = claims.find(&name).await?;
    if found.as_ref().is_some_and(|claim| claim.metadata.deletion_timestamp.is_some()) {
        return Err(Problem::Other(format!(
            "the volume {name} is being deleted, and a Pod still mounts it: run `kubectl quorate restart {}`, and try again",
            cluster.name_any()
        ))
        .into());
    }
    if found.as_ref().is_some_and(|claim| claim.annotations().contains_key(UPLOADED)) {
        return Ok((name, FILE.to_owned()));
    }
    let inherited = crate::clusters::read_inherited(host, cluster).await;
    let mut pod = receiver_pod_manifest(host, cluster, &name, bytes).await?;
    inherited.add_untracked_metadata(&mut pod.metadata);
    if found.is_none() {
        let claim = json!({
            "metadata": {"name": name, "ownerReferences": [cluster.owner_ref(&())]},
            "spec": {
                "accessModes": ["ReadWriteOnce"],
                "storageClassName": cluster.spec.storage.storage_class_name,
                "resources": {"requests": {"storage": format!("{}Gi", (bytes + bytes / 5).div_ceil(1 << 30).max(1))}},
            },
        });
        let mut claim: PersistentVolumeClaim = json::parse(&claim)?;
        inherited.add_untracked_metadata(&mut claim.metadata);
        claims.send("create", Some(&name), claims.api.create(&PostParams::default(), &claim)).await?;
    }
    let pod = CommandPod::create(host, &pod).await?;
    let sent = pod.run(1, send_file(host, &pod, path, bytes)).await;
    sent.with_context(|| format!("could not copy {} to the volume {name}", path.display()))?;
    let done = Patch::Merge(json!({"metadata": {"annotations": {UPLOADED: "true"}}}));
    claims.send("patch", Some(&name), claims.api.patch(&name, &PatchParams::default(), &done)).await?;
    output.text(&format!(
        "{} is copied to the volume {name}. Delete that when you no longer need it.\n",
        path.display()
    ))?;
    Ok((name, FILE.to_owned()))
}

/// A hash of the file's content, and its size.
fn hash_and_size(path: &Path) -> io::Result<(u64, u64)> {
    let mut file = BufReader::with_capacity(1 << 20, File::open(path)?);
    let mut hasher = DefaultHasher::new();
    let mut bytes = 0;
    loop {
        let part = file.fill_buf()?;
        if part.is_empty() {
            return Ok((hasher.finish(), bytes));
        }
        hasher.write(part);
        let length = part.len();
        bytes += length as u64;
        file.consume(length);
    }
}

/// The Pod, with the user, limits and image of a member's.
async fn receiver_pod_manifest(
    host: &Host,
    cluster: &EtcdCluster,
    claim: &str,
    bytes: u64,
) -> anyhow::Result<Pod> {
    let members = member_pods(host, cluster).await?;
    let newest = newest_member_pod(&members);
    let image = newest.and_then(|pod| MemberPod::of(pod, jiff::Timestamp::now()).guard_image);
    let (member, image) = newest.and_then(|pod| pod.spec.clone()).zip(image).context(
        "no member has a Pod that shows Quorate's image: set spec.state to Running, or put the file into a bucket or on a volume",
    )?;
    Ok(Model { cluster, member, image }.receiver_pod(claim, bytes))
}

async fn send_file(host: &Host, pod: &CommandPod<'_>, path: &Path, bytes: u64) -> anyhow::Result<()> {
    let name = &pod.name;
    let started = |pod: &Pod| {
        terminated_state(pod).map(Some).or_else(|| (pod_phase(pod)? == "Running").then_some(None))
    };
    let late = |why: Option<String>| {
        Problem::Late(format!("the Pod {name} does not start: {}", why.unwrap_or_default()))
    };
    if let Some(end) =
        pod.wait(quorate_plan::observed::member_pod::STARTING.unsigned_abs(), started).await?.map_err(late)?
    {
        anyhow::bail!("the Pod {name} has ended: {}", end.message.or(end.reason).unwrap_or_default().trim());
    }
    // The Pod is Running shortly before it listens.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let forward = Forward::open(host, name).await?;
    let port = forward.port;
    let mut file = BufReader::with_capacity(1 << 20, File::open(path)?.take(bytes));
    let copy = move || {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        let progress = Progress::new("copied");
        let mut sent = 0;
        stream.set_write_timeout(Some(IDLE_TIMEOUT))?;
        stream.set_read_timeout(Some(IDLE_TIMEOUT))?;
        while let part @ [_, ..] = file.fill_buf()? {
            let length = part.len();
            stream.write_all(part)?;
            file.consume(length);
            sent += length as u64;
            progress.report(sent, bytes);
        }
        stream.read_exact(&mut [0; KEPT.len()])
    };
    Ok(tokio::task::spawn_blocking(copy).await??)
}
