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
use quorate_plan::restore::pods::CommandPodTemplate;
use serde_json::json;

use super::pod::{CommandPod, GRACE_SECONDS, member_pods, newest_member_pod, pod_phase, terminated_state};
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
const ACK: &[u8] = b"kept";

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
    // Deletes what an earlier attempt has left, because the volume is sized for one file.
    for leftover in Store::unfinished(&store.list().await?).map(|file| file.name.as_str()).chain([FILE]) {
        store.delete(leftover).await?;
    }
    let mut temp_file = store.begin()?;
    let (mut stream, _) = TcpListener::bind((Ipv4Addr::LOCALHOST, CLIENT_PORT))?.accept()?;
    stream.set_read_timeout(Some(IDLE_TIMEOUT))?;
    let got = io::copy(&mut (&stream).take(bytes), &mut temp_file)
        .context("could not copy the file to the volume")?;
    anyhow::ensure!(got == bytes, "the connection has ended after {got} of {bytes} bytes");
    store.commit(temp_file, FILE, true, |_, _| ()).await?;
    stream.write_all(ACK)?;
    // Waits until the sender closes: if the Pod ended now, the answer could be lost.
    drop(stream.read(&mut [0]));
    Ok(Exit::Done)
}

/// Where an uploaded file is.
pub(crate) struct Uploaded {
    /// Name of the PersistentVolumeClaim.
    pub(crate) claim: String,
    /// Name of the file on that volume.
    pub(crate) file: String,
}

/// Uploads the file, unless its volume has it already.
pub(crate) async fn upload_file(
    host: &Host,
    cluster: &EtcdCluster,
    path: &Path,
    output: Output,
) -> anyhow::Result<Uploaded> {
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
        return Ok(Uploaded { claim: name, file: FILE.to_owned() });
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
    let sent = pod.run(GRACE_SECONDS, send_file(host, &pod, path, bytes)).await;
    sent.with_context(|| format!("could not copy {} to the volume {name}", path.display()))?;
    let mark_uploaded = Patch::Merge(json!({"metadata": {"annotations": {UPLOADED: "true"}}}));
    claims
        .send("patch", Some(&name), claims.api.patch(&name, &PatchParams::default(), &mark_uploaded))
        .await?;
    output.text(&format!(
        "{} is copied to the volume {name}. Delete that when you no longer need it.\n",
        path.display()
    ))?;
    Ok(Uploaded { claim: name, file: FILE.to_owned() })
}

/// A hash of the file's content, and its size.
fn hash_and_size(path: &Path) -> io::Result<(u64, u64)> {
    let mut file = BufReader::with_capacity(1 << 20, File::open(path)?);
    let mut hasher = DefaultHasher::new();
    let mut bytes = 0;
    loop {
        let chunk = file.fill_buf()?;
        if chunk.is_empty() {
            return Ok((hasher.finish(), bytes));
        }
        hasher.write(chunk);
        let length = chunk.len();
        bytes += length as u64;
        file.consume(length);
    }
}

/// The receiver Pod: a member Pod's user and resources, with Quorate's image.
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
    Ok(CommandPodTemplate { cluster, member, image }.receiver_pod(claim, bytes))
}

async fn send_file(host: &Host, pod: &CommandPod<'_>, path: &Path, bytes: u64) -> anyhow::Result<()> {
    let name = &pod.name;
    let running_or_ended = |pod: &Pod| {
        terminated_state(pod).map(Some).or_else(|| (pod_phase(pod)? == "Running").then_some(None))
    };
    let late = |why: Option<String>| {
        Problem::Late(format!("the Pod {name} does not start: {}", why.unwrap_or_default()))
    };
    if let Some(end) = pod
        .wait(quorate_plan::observed::member_pod::START_TIMEOUT.unsigned_abs(), running_or_ended)
        .await?
        .map_err(late)?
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
        while let chunk @ [_, ..] = file.fill_buf()? {
            let length = chunk.len();
            stream.write_all(chunk)?;
            file.consume(length);
            sent += length as u64;
            progress.report(sent, bytes);
        }
        stream.read_exact(&mut [0; ACK.len()])
    };
    Ok(tokio::task::spawn_blocking(copy).await??)
}
