//! Copies a file of this machine to a volume in the cluster's namespace, from which an EtcdRestore can read it.
//!
//! A Pod runs `quorate backup receive`, which listens on its loopback address only, and the file comes through a forwarded port. The
//! volume is named after the file's content, so a repeated command finds it.

use std::fs::File;
use std::hash::{DefaultHasher, Hasher as _};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{Api, DeleteParams, Patch, PatchParams, PostParams};
use kube::{Resource as _, ResourceExt as _};
use quorate_api::EtcdCluster;
use quorate_backup::store::Store;
use quorate_etcd::flags::CLIENT_PORT;
use quorate_operator::backup::manifests::LONGEST_SECONDS;
use quorate_operator::backup::observed::stuck;
use quorate_plan::manifests::backup_store::{access, gather};
use quorate_plan::observed::member_pod::MemberPod;
use serde_json::{Value, json};

use super::in_place::LOOK;
use crate::connect::Host;
use crate::ctl::Forward;
use crate::output::Output;
use crate::problem::{Problem, Request, sentences};
use crate::recover::inspect::{member_pods, pod_like};
use crate::terminal::Progress;
use crate::{Exit, terminal};

/// Name of the file on the volume.
const FILE: &str = "uploaded.db";
/// Annotation of a volume that has the whole file.
const UPLOADED: &str = "quorate.dev/uploaded";
/// The Pod may take so long to start, and either side to send or take the next bytes.
const PATIENCE: Duration = Duration::from_mins(5);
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
pub(crate) async fn receive(Receive { directory, bytes }: Receive) -> anyhow::Result<Exit> {
    let store = Store::folder(directory);
    // The volume has no room for what an earlier try has left.
    for left in Store::unfinished(&store.list().await?).map(|file| file.name.as_str()).chain([FILE]) {
        store.delete(left).await?;
    }
    let mut part = store.begin()?;
    let (mut stream, _) = TcpListener::bind((Ipv4Addr::LOCALHOST, CLIENT_PORT))?.accept()?;
    stream.set_read_timeout(Some(PATIENCE))?;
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
pub(super) async fn upload(
    host: &Host,
    cluster: &EtcdCluster,
    path: &Path,
    output: Output,
) -> anyhow::Result<(String, String)> {
    let (hash, bytes) = fingerprint(path)
        .map_err(|error| Problem::Usage(format!("could not read the file {}: {error}", path.display())))?;
    let name = format!("{}-upload-{hash:016x}", cluster.name_any());
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(host.client.clone(), &host.namespace);
    let request = |verb| Request {
        verb,
        resource: "persistentvolumeclaims",
        name: Some(&name),
        namespace: Some(&host.namespace),
    };
    let found = host.call(request("get"), claims.get_opt(&name)).await?;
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
    let pod = receiver(host, cluster, &name, bytes).await?;
    if found.is_none() {
        let claim = json!({
            "metadata": {"name": name, "ownerReferences": [cluster.owner_ref(&())]},
            "spec": {
                "accessModes": ["ReadWriteOnce"],
                "storageClassName": cluster.spec.storage.storage_class_name,
                "resources": {"requests": {"storage": format!("{}Gi", (bytes + bytes / 5).div_ceil(1 << 30).max(1))}},
            },
        });
        host.call(request("create"), claims.create(&PostParams::default(), &serde_json::from_value(claim)?))
            .await?;
    }
    let (pods, pod) =
        (Api::<Pod>::namespaced(host.client.clone(), &host.namespace), host.create_pod(&pod).await?);
    let sent = tokio::select! {
        sent = send(host, &pods, &pod, path, bytes) => sent,
        _ = tokio::signal::ctrl_c() => Err(anyhow::anyhow!("the command was interrupted")),
    };
    let at_once = DeleteParams::default().grace_period(1);
    let deletion = Request { resource: "pods", name: Some(&pod), ..request("delete") };
    if let Err(problem) = host.call(deletion, pods.delete(&pod, &at_once)).await {
        terminal::print_error(&sentences(&problem.into()));
    }
    sent.with_context(|| format!("could not copy {} to the volume {name}", path.display()))?;
    let done = Patch::Merge(json!({"metadata": {"annotations": {UPLOADED: "true"}}}));
    host.call(request("patch"), claims.patch(&name, &PatchParams::default(), &done)).await?;
    output.text(&format!(
        "{} is copied to the volume {name}. Delete that when you no longer need it.\n",
        path.display()
    ))?;
    Ok((name, FILE.to_owned()))
}

/// A hash of the file's content, and its size.
fn fingerprint(path: &Path) -> io::Result<(u64, u64)> {
    let (mut file, mut hasher, mut bytes) =
        (BufReader::with_capacity(1 << 20, File::open(path)?), DefaultHasher::new(), 0);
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
async fn receiver(host: &Host, cluster: &EtcdCluster, claim: &str, bytes: u64) -> anyhow::Result<Pod> {
    let members = member_pods(host, cluster).await?;
    let newest = members.iter().max_by_key(|pod| pod.creation_timestamp().map(|at| at.0));
    let image = newest.and_then(|pod| MemberPod::of(pod, jiff::Timestamp::now()).guard_image);
    let (model, image) = newest.map(|pod| json!(pod)).zip(image).context(
        "no member has a Pod that shows Quorate's image: set spec.state to Running, or put the file into a bucket or on a volume",
    )?;
    let store = quorate_api::backup::BackupStore { claim_name: Some(claim.to_owned()), ..Default::default() };
    let place = access(&store, None, true);
    let arguments = ["backup".to_owned(), "receive".to_owned(), format!("--bytes={bytes}")]
        .into_iter()
        .chain(place.arguments);
    let container = json!({
        "name": "receive",
        "image": image,
        "args": arguments.collect::<Value>(),
        "resources": model.pointer("/spec/containers/0/resources"),
        "volumeMounts": place.mounts,
    });
    let mut pod = pod_like(
        &model,
        cluster,
        &format!("{}-upload-", cluster.name_any()),
        LONGEST_SECONDS.into(),
        container,
        &place.volumes,
    );
    gather(&mut pod, &store);
    // The volume may be bound to this node or zone, where a member must mount it.
    let (mut pod, model): (Pod, Pod) = (serde_json::from_value(pod)?, serde_json::from_value(model)?);
    if let Some((own, member)) = pod.spec.as_mut().zip(model.spec) {
        own.node_selector = member.node_selector;
        own.affinity.get_or_insert_default().node_affinity =
            member.affinity.and_then(|all| all.node_affinity);
    }
    Ok(pod)
}

async fn send(host: &Host, pods: &Api<Pod>, name: &str, path: &Path, bytes: u64) -> anyhow::Result<()> {
    let request =
        Request { verb: "get", resource: "pods", name: Some(name), namespace: Some(&host.namespace) };
    let begun = Instant::now();
    loop {
        let pod = host.call(request, pods.get(name)).await?;
        let status = pod.status.clone().unwrap_or_default();
        let end = status.container_statuses.into_iter().flatten().find_map(|one| one.state?.terminated);
        if let Some(end) = end {
            anyhow::bail!(
                "the Pod {name} has ended: {}",
                end.message.or(end.reason).unwrap_or_default().trim()
            );
        }
        if status.phase.as_deref() == Some("Running") {
            break;
        }
        if begun.elapsed() > PATIENCE {
            return Err(Problem::Late(format!(
                "the Pod {name} does not start: {}",
                stuck(&pod).unwrap_or_default()
            ))
            .into());
        }
        tokio::time::sleep(LOOK).await;
    }
    // The Pod runs a moment before it listens.
    tokio::time::sleep(LOOK * 2).await;
    let forward = Forward::open(host, name).await?;
    let (port, mut file) = (forward.port, BufReader::with_capacity(1 << 20, File::open(path)?.take(bytes)));
    let copy = move || {
        let (mut stream, progress, mut sent) =
            (TcpStream::connect((Ipv4Addr::LOCALHOST, port))?, Progress::new("copied"), 0);
        stream.set_write_timeout(Some(PATIENCE))?;
        stream.set_read_timeout(Some(PATIENCE))?;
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
