//! `backup save`: saves a snapshot with the proof that it holds what the members do, and deletes outdated ones.

use std::cell::Cell;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use etcd_client::Client;
use futures::future::join_all;
use futures::{StreamExt as _, stream};
use jiff::Timestamp;
use quorate_api::consistency::Dispute;
use quorate_backup::catalog::Catalog;
use quorate_backup::inspect::{Snapshot, Sum, examine};
use quorate_backup::manifest::{Manifest, Parent, beside};
use quorate_backup::retention::{Outdated, Retention};
use quorate_backup::save::{SaveError, save};
use quorate_backup::series::Series;
use quorate_backup::store::{AT_ONCE, StoreError};
use quorate_backup::timeline::Timeline;
use quorate_client::survey::survey;
use quorate_etcd::ClusterId;
use quorate_etcd::address::{Address, own_client_url};
use serde_json::json;
use tempfile::NamedTempFile;

use super::compare::{Proof, prove};
use super::location::{Location, StoreOptions};
use super::{PATIENCE, describe, named, read};
use crate::exit::Exit;
use crate::problem::{Problem, sentences};
use crate::reach::{Members, Target, addresses};
use crate::terminal;
use crate::terminal::Progress;

/// So many windows are in a report, and so many characters of an error. Kubernetes keeps 4 KiB of it.
const REPORTED: usize = 10;
const REPORTED_ERROR: usize = 500;

#[derive(clap::Args, Debug)]
#[command(override_usage = "quorate backup save [OPTIONS] [NAME] <FILE>")]
pub(super) struct Save {
    /// Name of the EtcdCluster, which is left out with --endpoints; and the new file, or a directory, in which the file is
    /// named after the cluster and the time. A file that exists is replaced by a verified snapshot. A bucket is a directory, too: s3://BUCKET/PREFIX, gs://… or az://….
    #[arg(value_names = ["NAME", "FILE"], num_args = 1..=2, required = true)]
    what: Vec<PathBuf>,
    #[command(flatten)]
    keep: Keep,
    /// Later commands with --keep do not delete this snapshot.
    #[arg(long)]
    lasting: bool,
    /// Also write into this file what the snapshot holds, as JSON.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    #[command(flatten)]
    writer: Writer,
    #[command(flatten)]
    target: Target,
}

/// Which snapshots stay in a directory. Without any of these flags, all do.
#[derive(clap::Args, Debug)]
struct Keep {
    /// Keep the newest COUNT snapshots of this cluster, and delete those that no --keep flag keeps.
    #[arg(long = "keep", value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    count: Option<u16>,
    /// Keep all snapshots of the last DAYS days.
    #[arg(long = "keep-days", value_name = "DAYS", value_parser = clap::value_parser!(u16).range(1..))]
    days: Option<u16>,
    /// Keep the last snapshot of each of COUNT days.
    #[arg(long = "keep-daily", value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    daily: Option<u16>,
    /// Keep the last snapshot of each of COUNT weeks.
    #[arg(long = "keep-weekly", value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    weekly: Option<u16>,
    /// Keep the last snapshot of each of COUNT months.
    #[arg(long = "keep-monthly", value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    monthly: Option<u16>,
}

/// How files are named and written.
#[derive(clap::Args, Debug)]
pub(super) struct Writer {
    /// With --endpoints, the cluster's name for the names of files in a directory.
    #[arg(long = "name", value_name = "NAME", default_value = "etcd")]
    series: String,
    /// Name of the schedule that writes the files. --keep deletes none of another schedule.
    #[arg(long, value_name = "NAME", env = "QUORATE_SCHEDULE", value_parser = schedule_name)]
    schedule: Option<String>,
    /// Compress the files with zstd.
    #[arg(long, env = "QUORATE_COMPRESS")]
    pub(super) compress: bool,
    /// The cluster ID that a restore has made, the one of its backup, and that backup's revision, with colons between them.
    #[arg(long, env = "QUORATE_RESTORED", hide = true)]
    restored: Option<String>,
    /// The members have different data, and it is not decided whose are right.
    #[arg(long, hide = true)]
    tie: bool,
    #[command(flatten)]
    pub(super) access: StoreOptions,
}

fn schedule_name(text: &str) -> Result<String, &'static str> {
    let fits = (1..=63).contains(&text.len())
        && text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.'));
    fits.then(|| text.to_owned()).ok_or("use at most 63 lower-case letters, digits, dashes and dots")
}

impl Keep {
    fn retention(&self) -> Option<Retention> {
        let Self { count, days, daily, weekly, monthly } = *self;
        count.or(days).or(daily).or(weekly).or(monthly)?;
        let since = days.map(|days| Timestamp::now().as_millisecond() - i64::from(days) * 86_400_000);
        let [days, weeks, months] = [daily, weekly, monthly].map(|count| count.map_or(0, usize::from));
        Some(Retention { count: count.map_or(1, usize::from), since, days, weeks, months })
    }
}

impl Writer {
    /// The files of a cluster ID. `name` is that of its EtcdCluster.
    pub(super) fn series(&self, name: Option<&str>, id: ClusterId) -> Series {
        Series::new(name.unwrap_or(&self.series), id)
            .of_schedule(self.schedule.as_deref())
            .compressed(self.compress)
    }

    fn parent(&self, id: ClusterId) -> Option<Parent> {
        let (cluster_id, revision) =
            self.restored.as_deref()?.strip_prefix(&format!("{id}:"))?.split_once(':')?;
        Some(Parent { cluster_id: cluster_id.to_owned(), revision: revision.parse().ok()? })
    }
}

/// One snapshot that is to be saved.
pub(super) struct Saving<'a> {
    pub(super) members: &'a Members,
    pub(super) place: &'a Location,
    /// Name of the EtcdCluster.
    pub(super) name: Option<&'a str>,
    pub(super) writer: &'a Writer,
    pub(super) retention: Option<Retention>,
    pub(super) lasting: bool,
}

pub(super) async fn execute(arguments: Save) -> anyhow::Result<Exit> {
    let Save { what, keep, lasting, report, writer, target } = arguments;
    let (name, path) = named(what, &target)?;
    let Location { store, name: file } = writer.access.open(&path)?;
    let (place, retention) =
        (&Location { store: store.compressing(writer.compress), name: file }, keep.retention());
    if retention.is_some() && place.name.is_some() {
        return Err(Problem::Usage(format!(
            "--keep is for a directory, and {} is none that exists",
            path.display()
        ))
        .into());
    }
    let members = &target.open(name.as_deref()).await?;
    let retention = retention.filter(|_| members.dispute.is_none());
    let saving = Saving { members, place, name: name.as_deref(), writer: &writer, retention, lasting };
    let (series, mut about) = saving.save().await?;
    if let Some(retention) = retention.filter(|_| about.proven) {
        let deleted = async {
            place
                .delete_outdated(&place.catalog_of(&series).await?, &series, retention, Some(&about.file))
                .await
        };
        if let Err(error) = deleted.await {
            terminal::print_error(&sentences(&error));
            about.not_deleted = Some(format!("{error:#}").chars().take(REPORTED_ERROR).collect());
        }
    }
    if let Some(report) = report {
        let catalog = place.catalog_of(&series).await.unwrap_or_default();
        let followed = catalog.timeline(series.begin()).filter(|timeline| timeline.is_followed());
        let stretches = followed.iter().flat_map(|timeline| timeline.stretches());
        about.windows =
            stretches.map(|stretch| stretch.window).filter(|window| window.first < window.last).collect();
        about.windows.drain(..about.windows.len().saturating_sub(REPORTED));
        std::fs::write(&report, json!(about).to_string())
            .with_context(|| format!("could not write {}", report.display()))?;
    }
    // A Job that failed would save the same snapshot again. Its report says that it is not verified.
    Ok(if about.proven || writer.tie { Exit::Done } else { Exit::Degraded })
}

impl Saving<'_> {
    /// Saves a snapshot and its manifest.
    pub(super) async fn save(&self) -> anyhow::Result<(Series, Manifest)> {
        let Self { members, place, name, writer, lasting, .. } = *self;
        let (member, mut client, has_quorum) = source(members).await?;
        let id =
            ClusterId(client.status().await?.header().map_or(0, etcd_client::ResponseHeader::cluster_id));
        let series = writer.series(name, id);
        let began = self.make_room(&series).await?;
        // Before the read, so that the snapshot has all that was written until then.
        let now = Timestamp::now();
        if has_quorum {
            // The address may be a Service, so this member may lag behind the one that has told its state.
            read(&mut client, &member).await?;
        }
        let (part, sum, reached) = fetch(&mut client, &member, place.store.begin()?).await?;
        let snapshot =
            examine(part.path(), sum).with_context(|| format!("what {member} has sent cannot be used"))?;
        let tie = writer.tie || members.dispute.as_ref().is_some_and(Dispute::is_tie);
        let proof = if tie {
            // A member with the same data may only be a copy of this one.
            Proof::Unknown("The members' data differ, so it may have the wrong ones.".to_owned())
        } else if has_quorum {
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
        let Snapshot { contents, bytes, .. } = &snapshot;
        let about = Manifest {
            file: place.name.clone().unwrap_or_else(|| series.next(now, proven, lasting)),
            revision: contents.revision,
            keys: contents.keys(),
            bytes: *bytes,
            proof: explanation,
            proven,
            encrypted: Some(place.store.encrypts()),
            corrupt_alarm: Some(snapshot.metadata.corrupt_alarm),
            tie,
            reached,
            timeline_began: began,
            parent: writer.parent(id),
            ..Manifest::default()
        };
        let contents = describe(&snapshot);
        // It holds the unencrypted file open.
        drop(snapshot);
        keep(place, part, &about).await?;
        let (file, encrypted) = (
            place.store.place(&about.file),
            if place.store.encrypts() { "Encrypted" } else { "Not encrypted" },
        );
        terminal::print(&format!("{file}: saved from {member}. {contents} {encrypted}. {}\n", about.proof))?;
        Ok((series, about))
    }

    /// Deletes what is outdated already, so that a full volume gets room, but not the last snapshot that may go only for a new one.
    /// And a bucket that cannot be used is known before etcd sends all its data. Returns when the timeline began.
    async fn make_room(&self, series: &Series) -> anyhow::Result<Option<i64>> {
        if self.place.name.is_some() {
            return Ok(None);
        }
        let catalog = match self.place.catalog_of(series).await {
            Ok(catalog) => catalog,
            // Credentials may be for writing only.
            Err(error) if matches!(error, StoreError::Denied { .. }) || self.retention.is_none() => {
                Catalog::default()
            }
            Err(error) => return Err(error.into()),
        };
        if let Some(retention) = self.retention {
            let retention = Retention { count: retention.count + 1, ..retention };
            if let Err(error) = self.place.delete_outdated(&catalog, series, retention, None).await {
                terminal::print_error(&sentences(&error));
            }
        }
        let timeline = catalog.timeline(series.begin());
        // Names have whole seconds.
        if timeline
            .and_then(|timeline| timeline.backups.last())
            .is_some_and(|last| last.made / 1000 == Timestamp::now().as_second())
        {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        Ok(timeline.and_then(Timeline::began))
    }
}

impl Location {
    /// What the store has of all timelines of a cluster.
    pub(super) async fn catalog_of(&self, series: &Series) -> Result<Catalog, StoreError> {
        let name = series.begin().rsplit_once('-').map(|(name, _)| name);
        Catalog::read(&self.store, |cluster| Some(cluster) == name).await
    }

    /// One file that cannot be deleted keeps no other one. The first error is returned.
    async fn delete_outdated(
        &self,
        catalog: &Catalog,
        series: &Series,
        retention: Retention,
        new: Option<&str>,
    ) -> anyhow::Result<()> {
        let Outdated { snapshots, others } = retention.outdated(catalog, series, new);
        let mut result = Ok(());
        for name in snapshots {
            let deleted = async {
                self.store.delete(&name).await?;
                self.store.delete(&beside(&name)).await?;
                terminal::print(&format!("{}: deleted.\n", self.store.place(&name)))
            };
            result = result.and(deleted.await);
        }
        // A snapshot that is still there keeps its changes.
        result?;
        let deleted =
            stream::iter(others.iter().chain(&catalog.abandoned)).map(|name| self.store.delete(name));
        Ok(deleted.buffered(AT_ONCE).fold(Ok(()), async |first, next| first.and(next)).await?)
    }
}

/// The member that gives the snapshot, and whether it reads with quorum.
async fn source(members: &Members) -> anyhow::Result<(String, Client, bool)> {
    let (member, address, has_quorum) = match members.best() {
        Ok((member, address)) => (member.clone(), address.clone(), true),
        Err(problem) => {
            let (member, address) = survivor(members).await.ok_or(problem)?;
            (member, address, false)
        }
    };
    let mut client = members.dialer.connect(&address).await?;
    if !has_quorum && let Some(url) = majority(members, &mut client).await {
        let what = format!(
            "{member} is cut off from a majority that still serves, so its data are old and were not saved. Save those of {url}"
        );
        return Err(Problem::Other(what).into());
    }
    Ok((member, client, has_quorum))
}

/// A snapshot that is not verified replaces no file, which may be better.
async fn keep(place: &Location, part: NamedTempFile, about: &Manifest) -> anyhow::Result<()> {
    let progress = Progress::new("written");
    match place.store.keep(part, &about.file, about.proven, |done, all| progress.report(done, all)).await {
        Err(StoreError::Exists(file)) => {
            let what = format!(
                "{file} exists, and is not replaced by a snapshot that is not verified. {}",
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
    Ok(place.store.write(&beside(&about.file), json!(about).to_string().as_bytes()).await?)
}

/// Saves the snapshot under a name of its own. Only this user can read the file, since it has all keys. It goes if this command fails.
/// Also returns when the first bytes came.
async fn fetch(
    client: &mut Client,
    member: &str,
    mut part: NamedTempFile,
) -> anyhow::Result<(NamedTempFile, Sum, Option<i64>)> {
    let progress = Progress::new("saved");
    let first = Cell::new(None);
    let on_progress = |written, missing| {
        first.set(first.get().or_else(|| Some(Timestamp::now().as_millisecond())));
        progress.report(written, written + missing);
    };
    match save(client, part.as_file_mut(), on_progress).await {
        Ok(sum) => Ok((part, sum, first.get())),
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
    let urls =
        list.members().iter().filter_map(|member| own_client_url(member.peer_urls(), member.client_urls()));
    let listed = urls.filter_map(|url| addresses(std::slice::from_ref(url)).ok()?.pop_first());
    let mut found = None;
    for (url, answer) in survey(listed.collect(), &members.dialer).await {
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
    let each = members.addresses.iter().filter(|(name, _)| !members.discarded.contains(*name)).map(
        async |(name, address)| {
            let found = tokio::time::timeout(PATIENCE, tokio::net::lookup_host(&address.dial)).await;
            let found: Vec<_> = found.ok().and_then(Result::ok).into_iter().flatten().collect();
            let one = |found: SocketAddr| {
                (name.clone(), Address { dial: found.to_string(), name: address.name.clone() })
            };
            found.into_iter().map(one).collect::<Vec<_>>()
        },
    );
    let each = join_all(each).await.into_iter().flatten();
    let applied = each.map(async |(name, address)| {
        let ask = async {
            let mut client = members.dialer.connect(&address).await.ok()?;
            Some(client.status().await.ok()?.raft_applied_index())
        };
        let applied = tokio::time::timeout(PATIENCE, ask).await.ok().flatten()?;
        Some((applied, name, address))
    });
    let answers = join_all(applied).await.into_iter().flatten();
    answers.max_by_key(|(applied, ..)| *applied).map(|(_, name, address)| (name, address))
}
