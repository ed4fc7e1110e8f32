//! `backup fetch`: writes the snapshot of a state into a file, which appears only if it is whole and of use. Every restore, check and
//! drill begins with it.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use quorate_api::quantity::format_bytes;
use quorate_backup::catalog::Catalog;
use quorate_backup::choose::{Choice, Refusal, Request, first_revision, highest_revision, passed_over};
use quorate_backup::fetched::{self, FetchReport, REPORT_VARIABLE};
use quorate_backup::inspect::{InvalidSnapshot, Snapshot, inspect, inspect_member_file};
use quorate_backup::manifest::Parent;
use quorate_backup::metadata::Auth;
use quorate_backup::rebuild::Edits;
use quorate_backup::save::while_syncing;
use quorate_backup::store::Store;
use quorate_etcd::version::{InvalidVersion, Minor};
use quorate_mirror::switchover::fenced_keys::fence_ids;
use serde_json::json;
use tempfile::NamedTempFile;

use super::location::Location;
use super::state::later;
use super::time::utc;
use super::when::{ForCluster, When};
use super::{Where, describe};
use crate::exit::Exit;
use crate::problem::{Problem, sentences};
use crate::style::grouped;
use crate::terminal;
use crate::terminal::Progress;

/// The first file of etcd's log.
const LOG_BYTES: u64 = 64 << 20;
/// A message names so many other clusters.
const NAMED: usize = 5;

#[derive(clap::Args, Debug)]
pub(super) struct Fetch {
    #[command(flatten)]
    from: Where,
    /// The new file. One that exists is replaced.
    #[arg(value_name = "NEW FILE")]
    into: PathBuf,
    #[command(flatten)]
    when: When,
    #[command(flatten)]
    for_cluster: ForCluster,
    /// Test the kept changes, too: those before the backup must lead to it from the one before.
    #[arg(long)]
    from_changes: bool,
    /// Refuse a snapshot that this version of etcd cannot open, such as 3.6.
    #[arg(long = "for", value_name = "VERSION", value_parser = minor)]
    version: Option<Minor>,
    /// Leave out all leases and their keys, such as locks and elections.
    #[arg(long)]
    drop_leases: bool,
    /// Also take a database without a checksum, such as a copy of member/snap/db.
    #[arg(long)]
    member_file: bool,
    #[command(flatten)]
    member: Member,
}

/// What the operator says about the member that restores the file.
#[derive(clap::Args, Debug)]
struct Member {
    /// Its quota in bytes. With this flag the new file lies on its volume.
    #[arg(long, hide = true)]
    quota: Option<u64>,
    /// The size of that volume.
    #[arg(long, hide = true, requires = "quota")]
    volume: Option<u64>,
    /// Auth is on, and this is the user of applications.
    #[arg(long, hide = true, requires = "quota")]
    auth_user: Option<String>,
    /// The last revision of the data that are given up.
    #[arg(long, hide = true, requires = "quota")]
    above: Option<i64>,
    /// The revision at which a user wants it to start.
    #[arg(long, hide = true, requires = "quota")]
    raise_to: Option<i64>,
    /// The member starts empty if the store has no backup.
    #[arg(long, hide = true, requires = "quota")]
    or_empty: bool,
}

/// The minor version of "3.6" or "3.6.16".
fn minor(text: &str) -> Result<Minor, String> {
    let unknown = || InvalidVersion::Unknown(text.to_owned()).to_string();
    Minor::named(text).or_else(|| Minor::of(text)).ok_or_else(unknown)
}

/// Fetches, and writes the report or the error where a Pod's status shows it.
pub(super) async fn execute(arguments: Fetch) -> anyhow::Result<Exit> {
    // Kubernetes runs an init container again after a reboot, when the backup may be gone. The guard checks these data.
    if arguments.member.quota.is_some() && arguments.into.with_file_name("data/member/wal").is_dir() {
        terminal::print("The volume has etcd's data already.\n")?;
        return Ok(Exit::Done);
    }
    let done = arguments.run().await;
    if let Some(path) = std::env::var_os(REPORT_VARIABLE).map(PathBuf::from) {
        let text = done.as_ref().map_or_else(sentences, |(_, report)| json!(report).to_string());
        let written =
            std::fs::write(&path, text).with_context(|| format!("could not write {}", path.display()));
        written.or_else(|error| if done.is_ok() { Err(error) } else { Ok(()) })?;
    }
    let (what, report) = done?;
    let notes: String = report.notes.iter().flat_map(|note| [note, "\n"]).collect();
    terminal::print(&(notes + &fetched::line(&what, &report.contents)))?;
    Ok(Exit::Done)
}

impl Fetch {
    /// Returns what was fetched, in words and as a report.
    async fn run(&self) -> anyhow::Result<(String, FetchReport)> {
        self.when.echo();
        let from = self.from.open()?;
        let directory = Store::folder(self.into.parent().unwrap_or(Path::new("")).to_owned());
        let name = self.into.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if self.member.quota.is_some() {
            for left in Store::unfinished(&directory.list().await?) {
                directory.delete(&left.name).await?;
            }
        }
        let request = self.when.request(&self.for_cluster);
        let (catalog, choice) = from.try_choose(&request).await?;
        if self.member.or_empty && has_nothing(&catalog, &request, &choice) {
            directory.write(&instructions(name), json!({"empty": true}).to_string().as_bytes()).await?;
            let contents = match &choice {
                Err(Refusal::OnlyOthers { wanted, others }) => format!(
                    "The store has no backup of {wanted}, so the cluster starts empty. For those of {}, set startFrom.cluster in a new EtcdCluster.",
                    others.iter().take(NAMED).cloned().collect::<Vec<_>>().join(", ")
                ),
                _ => "The store has no backup, so the cluster starts empty.".to_owned(),
            };
            return Ok((from.here(), FetchReport { contents, ..FetchReport::default() }));
        }
        let choice = choice.map_err(|refusal| from.refused(&catalog, &request, refusal))?;
        let proven_from =
            if self.from_changes { from.prove_changes(&catalog, &choice.file).await? } else { None };
        let proof = proven_from.map(|before| format!(", also made from {before} and the changes"));
        let what = from.describe(&choice, &request) + &proof.unwrap_or_default();
        let mut notes = origin(&catalog, &choice, &request);
        let (part, snapshot) = self.write(&from, &choice, &directory, &mut notes).await?;
        self.check_version(&snapshot, &what)?;
        if self.member.quota.is_some() {
            let known = highest_revision(&catalog, &request, &choice).max(self.member.above.unwrap_or(0));
            let first = first_revision(known.max(snapshot.contents.revision), self.member.raise_to);
            let bump = first.and_then(|first| first.checked_sub(snapshot.contents.last_record));
            let (first, bump) = first.zip(bump).context("its revision is too high to be raised")?;
            notes.extend(
                self.member.raise_to.map(|_| format!("The revision is raised to {}.", grouped(first))),
            );
            directory.write(&instructions(name), json!({"bump": bump}).to_string().as_bytes()).await?;
        }
        directory.keep(part, name, true, |_, _| ()).await?;
        let revision = snapshot.contents.revision;
        let parent = choice.cluster_id.map(|cluster_id| Parent { cluster_id, revision });
        let (file, contents) = (Some(choice.file), describe(&snapshot));
        Ok((what, FetchReport { file, revision: choice.revision, contents, parent, notes }))
    }

    /// Writes the snapshot under a temporary name: as a copy, unless it must differ from the one in the store.
    async fn write(
        &self,
        from: &Location,
        choice: &Choice,
        directory: &Store,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<(NamedTempFile, Snapshot)> {
        let unwritten = || format!("could not write {}", self.into.display());
        let (mut part, edits) = (directory.begin()?, self.edits());
        let (base, has_checksum) = if choice.pieces.is_empty() {
            let (synced, progress) = (part.as_file().try_clone()?, Progress::new("read"));
            let copy = async {
                from.store
                    .copy(&choice.file, part.as_file_mut(), |done, all| progress.report(done, all))
                    .await?;
                self.inspect(part.path(), from, choice)
            };
            while_syncing(synced, copy).await.with_context(unwritten)??
        } else {
            self.inspect(&from.fetch(&choice.file).await?.path, from, choice)?
        };
        if let Some(revision) =
            choice.revision.filter(|revision| choice.pieces.is_empty() && *revision != base.contents.revision)
        {
            anyhow::bail!(
                "{} has revision {}, but its manifest says {revision}",
                choice.file,
                base.contents.revision
            );
        }
        // Its history and free pages may be what fills it.
        let is_large = self.member.quota.is_some_and(|quota| base.bytes > quota / 5 * 4);
        if choice.pieces.is_empty() && has_checksum && !is_large && !edits.change(&base) {
            self.check_size(base.bytes, base.bytes)?;
            notes.extend(self.differences(&base, &base));
            return Ok((part, base));
        }
        let (mut part, revision) = (directory.begin()?, choice.revision.unwrap_or(base.contents.revision));
        let synced = part.as_file().try_clone()?;
        let rebuilt = from.rebuild(&base, (&choice.pieces, revision), &edits, revision, part.as_file_mut());
        while_syncing(synced, rebuilt).await.with_context(unwritten)??;
        let snapshot = inspect(part.path()).context("the rebuilt snapshot cannot be used")?;
        self.check_size(base.bytes, snapshot.bytes)?;
        notes.extend(
            (!has_checksum).then(|| "It has no checksum, and may lack its member's last writes.".to_owned()),
        );
        notes.extend(self.differences(&base, &snapshot));
        Ok((part, snapshot))
    }

    /// Opens a snapshot, and says whether it has a checksum.
    fn inspect(&self, path: &Path, from: &Location, choice: &Choice) -> anyhow::Result<(Snapshot, bool)> {
        let found = match inspect(path) {
            Err(InvalidSnapshot::MemberFile) if self.member_file => {
                inspect_member_file(path).map(|found| (found, false))
            }
            found => found.map(|found| (found, true)),
        };
        found.with_context(|| format!("{} cannot be used", from.store.place(&choice.file)))
    }

    fn edits(&self) -> Edits {
        let Member { quota, auth_user, .. } = &self.member;
        let auth = quota.map(|_| auth_user.clone().map_or(Auth::Off, |user| Auth::On { user }));
        Edits { drop_leases: self.drop_leases, drop_alarms: quota.is_some(), auth }
    }

    fn check_version(&self, snapshot: &Snapshot, what: &str) -> Result<(), Problem> {
        let Some((wanted, has)) = self.version.zip(snapshot.contents.minor) else { return Ok(()) };
        // A minor version that is not known yet is newer than all known ones.
        if Minor::named(&format!("3.{has}")).is_none_or(|has| has > wanted) {
            return Err(Problem::Other(format!("{what} needs etcd 3.{has} or newer")));
        }
        Ok(())
    }

    /// The member's volume holds the result together with the snapshot from the store, and then with the copy of `etcdutl`.
    fn check_size(&self, base: u64, result: u64) -> Result<(), Problem> {
        let mebibytes = |bytes: u64| format!("{}Mi", bytes.div_ceil(1 << 20));
        if let Some(quota) = self.member.quota.filter(|quota| result > quota - quota / 50) {
            return Err(Problem::Other(format!(
                "its data take {}, so with a quota of {} etcd would refuse writes: raise spec.quotaBackend to at least {}",
                format_bytes(result),
                format_bytes(quota),
                mebibytes(result + result / 4),
            )));
        }
        let needed = result + base.max(result) + LOG_BYTES;
        if let Some(volume) = self.member.volume.filter(|volume| needed > *volume) {
            return Err(Problem::Other(format!(
                "it does not fit a volume of {} while it is restored: raise spec.storage.size to at least {}",
                format_bytes(volume),
                mebibytes(needed + needed / 10),
            )));
        }
        Ok(())
    }

    /// What the state has besides plain keys, and what is changed of that.
    fn differences(&self, base: &Snapshot, result: &Snapshot) -> Vec<String> {
        let (before, after) = (&base.metadata, &result.metadata);
        let count = |number: usize| grouped(i64::try_from(number).unwrap_or(i64::MAX));
        let leased = result.contents.leased_keys();
        let leases = if self.drop_leases {
            Some("Leases and their keys are left out.".to_owned())
        } else {
            (leased > 0).then(|| format!(
                "Keys with leases: {}. Such locks and elections are held again for one time to live, unless --drop-leases or dropLeases is set.",
                count(leased)
            ))
        };
        let state = match (before.auth_enabled, after.auth_enabled) {
            (false, false) => "Auth is off",
            (true, true) => "Auth is on",
            (false, true) => "Auth is off in the backup, and is turned on as spec.auth.enabled says",
            (true, false) => "Auth is on in the backup, and is turned OFF as spec.auth.enabled says",
        };
        let auth = (after.users() + after.roles() > 0).then(|| {
            format!(
                "{state}. Users: {}, roles: {}, as in the backup file.",
                count(after.users()),
                count(after.roles())
            )
        });
        let fate = if after.alarms == 0 { "which are left out" } else { "under which etcd refuses writes" };
        let alarms = (before.alarms > 0).then(|| format!("Alarms: {}, {fate}.", count(before.alarms)));
        let granted =
            self.member.auth_user.as_ref().filter(|user| before.auth_enabled && !before.has_role(user));
        let granted = granted.map(|user| {
            format!(
                "The user {user} has no role in the backup, and gets the one that spec.auth.enabled gives it."
            )
        });
        let fences = fence_ids(result.contents.own_keys.iter().map(Vec::as_slice));
        let fence = fences.first().filter(|_| after.auth_enabled).map(|id| {
            format!(
                "It has the fence of a mirror, so applications cannot write. Unless that mirror still copies into the cluster, lift the fence afterwards: kubectl quorate mirror unfence {} --id={id}",
                self.for_cluster.for_cluster.as_deref().unwrap_or("NAME")
            )
        });
        [leases, auth, granted, fence, alarms].into_iter().flatten().collect()
    }
}

/// Name of the file that tells the guard how to restore the snapshot (`src/guard/restore.rs`).
fn instructions(snapshot: &str) -> String {
    format!("{snapshot}.json")
}

/// Whether the store was read, and has no file that could be of the cluster.
fn has_nothing(catalog: &Catalog, request: &Request, choice: &Result<Choice, Refusal>) -> bool {
    let is_own = catalog.timelines.iter().any(|timeline| Some(&timeline.cluster) == request.cluster.as_ref());
    !is_own
        && catalog.foreign.is_empty()
        && matches!(choice, Err(Refusal::Empty | Refusal::OnlyOthers { .. }))
}

/// Where a state comes from.
fn origin(catalog: &Catalog, choice: &Choice, request: &Request) -> Vec<String> {
    let backups = catalog.timelines.iter().flat_map(|timeline| &timeline.backups);
    let Some(backup) = backups.into_iter().find(|backup| backup.file == choice.file) else {
        return Vec::new();
    };
    let time = choice.time.map(|time| format!(" at {} UTC", utc(time))).unwrap_or_default();
    let encrypted = match backup.manifest.as_ref().and_then(|manifest| manifest.encrypted) {
        Some(true) => " Its backup is encrypted.",
        Some(false) => " Its backup is not encrypted.",
        None => "",
    };
    let unproven = if backup.proven { "" } else { " No other member has compared it." };
    let id = choice.cluster_id.as_deref().unwrap_or_default();
    let state = format!("It is the state of the cluster ID {id}{time}.{encrypted}{unproven}");
    let other = passed_over(catalog, request, choice).map(|other| {
        format!("That cluster began empty. For the data from before it, name the cluster ID {}.", other.id)
    });
    [Some(state), other, later(choice, request)].into_iter().flatten().collect()
}
