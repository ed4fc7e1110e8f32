//! `backup`: saves a snapshot in a file, folder or bucket, with the proof that it holds what the members do, and checks and
//! lists what is kept.

mod compare;
mod follow;
pub(super) mod location;
mod point_in_time;
pub(super) mod schedule;
mod timeline;
pub(super) mod when;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use compare::{Proof, prove};
use etcd_client::{Client, GetOptions, GetResponse};
use follow::{Follow, keep_changes};
use futures::future::join_all;
use jiff::Timestamp;
use location::{Location, StoreOptions};
use quorate_api::quantity::format_bytes;
use quorate_backup::fetched::{self, FetchReport, REPORT_VARIABLE};
use quorate_backup::inspect::{Snapshot, Sum, examine, inspect};
use quorate_backup::manifest::{Manifest, beside};
use quorate_backup::save::{SaveError, save, while_syncing};
use quorate_backup::series::Series;
use quorate_backup::store::{Store, StoreError};
use quorate_client::connect::connect;
use quorate_client::survey::survey;
use quorate_etcd::ClusterId;
use quorate_etcd::address::Address;
use quorate_etcd::version::{InvalidVersion, Minor};
use schedule::ClusterName;
use tempfile::NamedTempFile;
use when::When;

use crate::problem::{Problem, sentences};
use crate::reach::{Members, Target, addresses};
use crate::terminal::Progress;
use crate::{Exit, terminal};

/// How long a member may take to tell its state.
const PATIENCE: Duration = Duration::from_secs(3);
/// So many windows are in a report. Kubernetes keeps 4 KiB of it.
const REPORTED: usize = 10;

/// Arguments of `backup`.
#[derive(clap::Args, Debug)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

/// The subcommands.
#[derive(clap::Subcommand, Debug)]
enum Command {
    /// Make a backup in the store of an EtcdCluster's schedule, without waiting for the next one.
    #[command(after_help = crate::EXIT_CODES)]
    Now(ClusterName),
    /// Save a snapshot, check it, and compare it with another member.
    #[command(after_help = crate::EXIT_CODES)]
    Save(Box<Save>),
    /// Check that a snapshot is whole, and show what it holds; or all snapshots in a folder or bucket.
    #[command(after_help = crate::EXIT_CODES)]
    Check(Where),
    /// Keep every change since the last snapshot, too, until this command is stopped. Then any revision can come back.
    #[command(after_help = crate::EXIT_CODES)]
    Follow(Box<Follow>),
    /// Copy a snapshot into a file, the newest one of a folder or bucket, and check it.
    #[command(after_help = crate::EXIT_CODES)]
    Fetch {
        #[command(flatten)]
        from: Where,
        /// The new file.
        #[arg(value_name = "NEW FILE")]
        into: PathBuf,
        #[command(flatten)]
        when: When,
        /// Test the kept changes, too: if they lead to the snapshot from the one before, make the file from them, and compare.
        #[arg(long, conflicts_with_all = ["at", "revision"])]
        from_changes: bool,
        /// Refuse a snapshot that this version of etcd cannot open, such as 3.6.
        #[arg(long = "for", value_name = "VERSION", value_parser = minor)]
        version: Option<Minor>,
    },
    /// List the snapshots in a folder or bucket.
    #[command(after_help = crate::EXIT_CODES)]
    List(Where),
}

#[derive(clap::Args, Debug)]
struct Where {
    /// The file or folder, or a URL such as s3://BUCKET/FOLDER.
    #[arg(value_name = "FILE")]
    place: PathBuf,
    #[command(flatten)]
    access: StoreOptions,
}

#[derive(clap::Args, Debug)]
#[command(override_usage = "quorate backup save [OPTIONS] [NAME] <FILE>")]
struct Save {
    /// Name of the EtcdCluster, which is left out with --endpoints; and the new file, or a folder, in which the file is
    /// named after the cluster and the time. A bucket is a folder, too: s3://BUCKET/FOLDER, gs://… or az://….
    #[arg(value_names = ["NAME", "FILE"], num_args = 1..=2, required = true)]
    what: Vec<PathBuf>,
    /// In a folder, keep only so many snapshots of this cluster, the newest ones.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    keep: Option<u16>,
    /// Later commands with --keep do not delete this snapshot.
    #[arg(long)]
    lasting: bool,
    /// With --endpoints, the cluster's name for the names of files in a folder.
    #[arg(long = "name", value_name = "NAME", default_value = "etcd")]
    series: String,
    /// Also write into this file what the snapshot holds, as JSON.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    #[command(flatten)]
    access: StoreOptions,
    #[command(flatten)]
    target: Target,
}

/// Runs the subcommand.
pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    match arguments.command {
        Command::Now(cluster) => cluster.save().await,
        Command::Save(arguments) => take(*arguments).await,
        Command::Check(Where { place, access }) => access.open(&place)?.check().await,
        Command::Follow(arguments) => keep_changes(*arguments).await,
        Command::Fetch { from: Where { place, access }, into, when, from_changes, version } => {
            bring(&access.open(&place)?, &into, &when, from_changes, version).await
        }
        Command::List(Where { place, access }) => {
            let place = access.open(&place)?;
            if place.name.is_some() {
                return Err(Problem::Usage("name a folder or bucket to list".to_owned()).into());
            }
            place.list().await
        }
    }
}

/// The minor version of "3.6" or "3.6.16".
fn minor(text: &str) -> Result<Minor, String> {
    let unknown = || InvalidVersion::Unknown(text.to_owned()).to_string();
    Minor::named(text).or_else(|| Minor::of(text)).ok_or_else(unknown)
}

/// Copies a snapshot into a file, which appears only if the snapshot is whole and of use.
async fn bring(
    from: &Location,
    into: &Path,
    when: &When,
    from_changes: bool,
    version: Option<Minor>,
) -> anyhow::Result<Exit> {
    let file = into.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let folder = Store::folder(into.parent().unwrap_or(Path::new("")).to_owned());
    let mut part = folder.begin()?;
    let written = part.as_file().try_clone()?;
    let work = async {
        let (what, name, revision) = if let Some(moment) = when.moment()? {
            let (revision, what) = from.rebuild(moment, part.as_file_mut()).await?;
            (what, None, Some(revision))
        } else {
            let name = from.newest_name().await?;
            let what = if from_changes && let Some(what) = from.remake(&name, &mut part).await? {
                what
            } else {
                let progress = Progress::new("read");
                from.store.copy(&name, part.as_file_mut(), |done, all| progress.report(done, all)).await?;
                from.store.place(&name)
            };
            (what, Some(name), None)
        };
        let snapshot = inspect(part.path()).with_context(|| format!("{what} cannot be used"))?;
        let report = FetchReport { file: name, revision, contents: describe(&snapshot) };
        anyhow::Ok((what, snapshot, report))
    };
    let (what, snapshot, report) = while_syncing(written, work)
        .await
        .with_context(|| format!("could not write {}", into.display()))??;
    if let (Some(wanted), Some(has)) = (version, snapshot.contents.minor) {
        // A minor version that is not known yet is newer than all known ones.
        if Minor::named(&format!("3.{has}")).is_none_or(|has| has > wanted) {
            let what = format!("{what} needs etcd 3.{has} or newer");
            return Err(Problem::Other(what).into());
        }
    }
    folder.keep(part, file, true, |_, _| ()).await?;
    if let Some(path) = std::env::var_os(REPORT_VARIABLE).map(PathBuf::from) {
        let text = serde_json::to_string(&report).context("could not write the report")?;
        std::fs::write(&path, text).with_context(|| format!("could not write {}", path.display()))?;
    }
    terminal::print(&fetched::line(&what, &report.contents))?;
    Ok(Exit::Done)
}

/// Opens a snapshot that is whole.
pub(crate) fn open(file: &Path) -> anyhow::Result<Snapshot> {
    inspect(file).with_context(|| format!("{} cannot be used", file.display()))
}

fn describe(snapshot: &Snapshot) -> String {
    let contents = &snapshot.contents;
    format!("Revision {}, {} keys, {}.", contents.revision, contents.keys(), format_bytes(snapshot.bytes))
}

async fn take(arguments: Save) -> anyhow::Result<Exit> {
    let Save { what, keep, lasting, series, report, access, target } = arguments;
    let (name, path) = named(what, &target)?;
    let place = access.open(&path)?;
    if keep.is_some() && place.name.is_some() {
        let what = format!("--keep is for a folder, and {} is none", path.display());
        return Err(Problem::Usage(what).into());
    }
    let members = target.open(name.as_deref()).await?;
    snapshot_of(&members, &place, name.as_deref().unwrap_or(&series), (keep, lasting), report).await
}

/// The name of an EtcdCluster, if one is given, and the place.
fn named(mut what: Vec<PathBuf>, target: &Target) -> anyhow::Result<(Option<String>, PathBuf)> {
    let path = what.pop().unwrap_or_default();
    let name = what.pop().and_then(|name| name.into_os_string().into_string().ok());
    if let Some(more) = what.pop() {
        let what = format!("{} is one argument too many: NAME and FILE are enough", more.display());
        return Err(Problem::Usage(what).into());
    }
    if name.is_none() && !target.is_foreign() {
        let what = "give the NAME of an EtcdCluster and a FILE, or a FILE and --endpoints";
        return Err(Problem::Usage(what.to_owned()).into());
    }
    Ok((name, path))
}

/// Saves a snapshot and its proof.
async fn snapshot_of(
    members: &Members,
    place: &Location,
    series: &str,
    (keep, lasting): (Option<u16>, bool),
    report: Option<PathBuf>,
) -> anyhow::Result<Exit> {
    let (member, address, has_quorum) = match members.best() {
        Ok(member) => {
            let address = members.addresses.get(member).context("its address is not known")?;
            (member.clone(), address.clone(), true)
        }
        Err(problem) => {
            let (member, address) = survivor(members).await.ok_or(problem)?;
            (member, address, false)
        }
    };
    let mut client = connect(&address, members.identity.as_ref()).await?;
    let cluster = client.status().await?.header().map_or(0, etcd_client::ResponseHeader::cluster_id);
    if !has_quorum && let Some(url) = majority(members, &mut client).await {
        let what = format!(
            "{member} is cut off from a majority that still serves, so its data are old and were not saved. Save those of {url}"
        );
        return Err(Problem::Other(what).into());
    }
    let series = Series::new(series, ClusterId(cluster));
    if let Some(keep) = keep {
        // Also before, so that a full volume gets room, but without the last one that may go only for a new one. And a bucket that
        // cannot be used is known before etcd sends all its data.
        place.tidy(&series, keep.saturating_add(1), None).await?;
    }
    if has_quorum {
        // The address may be a Service, so this member may lag behind the one that has told its state.
        read(&mut client, &member).await?;
    }
    let now = Timestamp::now();
    let (part, sum) = fetch(&mut client, &member, place.store.begin()?).await?;
    let snapshot =
        examine(part.path(), sum).with_context(|| format!("what {member} has sent cannot be used"))?;
    let proof = if has_quorum {
        prove(members, &mut client, &member, &snapshot).await?
    } else {
        Proof::Unknown("No member reads with quorum, so the last writes may be missing.".to_owned())
    };
    let (proven, explanation) = match proof {
        Proof::Good(explanation) => (true, explanation),
        Proof::Unknown(explanation) => (false, explanation),
        Proof::Bad(explanation) => {
            let what = format!(
                "the snapshot of {member} was thrown away: {explanation}. `quorate health` compares all members, and \
                 `kubectl quorate status` says what is done about it"
            );
            return Err(Problem::Other(what).into());
        }
    };
    let name = place.name.clone().unwrap_or_else(|| series.next(now, proven, lasting));
    let Snapshot { contents, bytes, .. } = &snapshot;
    let about = Manifest {
        file: name.clone(),
        revision: contents.revision,
        keys: contents.keys(),
        bytes: *bytes,
        proof: explanation.clone(),
        proven,
        windows: Vec::new(),
    };
    // One that is not proven replaces no file, which may be better, and in a folder it does not count as one to keep.
    keep_it(place, part, &name, proven, &about).await?;
    let file = place.store.place(&name);
    terminal::print(&format!("{file}: saved from {member}. {} {explanation}\n", describe(&snapshot)))?;
    if let (Some(keep), true) = (keep, proven)
        && let Err(error) = place.tidy(&series, keep, Some(&name)).await
    {
        terminal::print_error(&sentences(&error));
    }
    if let Some(report) = report {
        // Credentials that may only write do not tell.
        let files = place.store.list().await.unwrap_or_default();
        let mut windows = place.followed(&files, series.begin()).await;
        windows.retain(|window| window.first < window.last);
        windows.drain(..windows.len().saturating_sub(REPORTED));
        let text =
            serde_json::to_string(&Manifest { windows, ..about }).context("could not write the report")?;
        std::fs::write(&report, text).with_context(|| format!("could not write {}", report.display()))?;
    }
    Ok(if proven { Exit::Done } else { Exit::Degraded })
}

/// Reads with quorum, after which the member does not lag.
async fn read(client: &mut Client, member: &str) -> anyhow::Result<GetResponse> {
    let answer = client.get("x", Some(GetOptions::new().with_count_only()));
    let late = |_| Problem::Late(format!("{member} does not answer a read in {} s", PATIENCE.as_secs()));
    Ok(tokio::time::timeout(PATIENCE, answer).await.map_err(late)??)
}

async fn keep_it(
    place: &Location,
    part: NamedTempFile,
    name: &str,
    replaces: bool,
    about: &Manifest,
) -> anyhow::Result<()> {
    let progress = Progress::new("written");
    match place.store.keep(part, name, replaces, |done, all| progress.report(done, all)).await {
        Err(StoreError::Exists(file)) => {
            let what = format!(
                "{file} exists, and is not replaced by a snapshot that is not proven. {}",
                about.proof
            );
            return Err(Problem::Other(what).into());
        }
        done => done?,
    }
    drop(progress);
    if place.name.is_some() {
        return Ok(());
    }
    let mut file = place.store.begin()?;
    serde_json::to_writer(file.as_file_mut(), about).context("could not write about the snapshot")?;
    Ok(place.store.keep(file, &beside(name), true, |_, _| ()).await?)
}

/// Saves the snapshot under a name of its own. Only this user can read the file, since it has all keys. It goes if this command fails.
async fn fetch(
    client: &mut Client,
    member: &str,
    mut part: NamedTempFile,
) -> anyhow::Result<(NamedTempFile, Sum)> {
    let progress = Progress::new("saved");
    let on_progress = |written, missing| progress.report(written, written + missing);
    match save(client, part.as_file_mut(), on_progress).await {
        Ok(sum) => Ok((part, sum)),
        Err(error @ SaveError::Silent) => Err(Problem::Late(format!("{member}: {error}")).into()),
        Err(SaveError::Write(error)) => {
            Err(error).with_context(|| format!("could not write {}", part.path().display()))
        }
        Err(error @ SaveError::Stream(_)) => {
            Err(error).with_context(|| format!("could not save a snapshot of {member}"))
        }
    }
}

/// The URL of a member that reads with quorum while this one does not. A copy of this one would count as the newest backup.
async fn majority(members: &Members, client: &mut Client) -> Option<String> {
    let list = tokio::time::timeout(PATIENCE, client.member_list()).await.ok()?.ok()?;
    let own = list.header()?;
    let urls = list.members().iter().flat_map(etcd_client::Member::client_urls);
    let listed = urls.filter_map(|url| addresses(std::slice::from_ref(url)).ok()?.pop_first());
    let mut found = None;
    for (url, answer) in survey(listed.collect(), members.identity.as_ref()).await {
        let Ok(answer) = answer else { continue };
        // An advertised address may lead to another cluster from here.
        if answer.quorum.is_some() && answer.cluster_id.0 == own.cluster_id() {
            if answer.member_id.0 == own.member_id() {
                return None;
            }
            found = Some(url);
        }
    }
    found
}

/// Without quorum, the member that has applied the most. It still sends its database. An endpoint may be the name of several.
async fn survivor(members: &Members) -> Option<(String, Address)> {
    let each = members.addresses.iter().map(async |(name, address)| {
        let found = tokio::time::timeout(PATIENCE, tokio::net::lookup_host(&address.dial)).await;
        let found: Vec<_> = found.ok().and_then(Result::ok).into_iter().flatten().collect();
        let one = |found: SocketAddr| {
            (name.clone(), Address { dial: found.to_string(), name: address.name.clone() })
        };
        found.into_iter().map(one).collect::<Vec<_>>()
    });
    let each = join_all(each).await.into_iter().flatten();
    let applied = each.map(async |(name, address)| {
        let ask = async {
            let mut client = connect(&address, members.identity.as_ref()).await.ok()?;
            Some(client.status().await.ok()?.raft_applied_index())
        };
        let applied = tokio::time::timeout(PATIENCE, ask).await.ok().flatten()?;
        Some((applied, name, address))
    });
    let answers = join_all(applied).await.into_iter().flatten();
    answers.max_by_key(|(applied, ..)| *applied).map(|(_, name, address)| (name, address))
}
