//! `restore`: replaces a cluster's data with a backup, by an EtcdRestore. An EtcdRestore without `givesUp` makes the plan.
//!
//! **Invariant:** nothing changes before the user has named the ID of the current data.

mod discards;
pub(crate) mod in_place;
pub(crate) mod pod;
mod source;
pub(crate) mod upload;

use std::time::Duration;

use anyhow::Context as _;
use kube::{Resource as _, ResourceExt as _};
use quorate_api::EtcdRestore;
use quorate_api::restore::{CheckedBackup, RestoreFrom, RestoreStatus};
use quorate_plan::names;
use serde_json::json;

use self::discards::Discards;
use self::in_place::{InPlace, check_succeeded, describe_consequences};
use self::source::Source;
use crate::backup::when::When;
use crate::connect::{Options, parse_positive_duration};
use crate::exit::Exit;
use crate::output::Output;
use crate::problem::to_sentences;
use crate::terminal;
use crate::terminal::shell_quote;

/// Arguments of `restore`.
#[derive(clap::Args, Debug)]
pub(crate) struct Arguments {
    /// Name of the EtcdCluster.
    #[arg(value_name = "NAME", value_parser = crate::object_name::parse_cluster)]
    name: String,
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    when: When,
    /// Leave out all leases and their keys, such as locks and elections.
    #[arg(long)]
    drop_leases: bool,
    /// Also take a database without a checksum, such as a copy of member/snap/db.
    #[arg(long)]
    member_file: bool,
    /// Start the restored cluster at this revision, instead of a billion above its last one: for the target of a mirror
    /// with revisions: Rising.
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
    raise_revision_to: Option<i64>,
    /// Current cluster ID; confirms that its data will be replaced. Without this, the command only checks the backup and shows
    /// the plan.
    #[arg(long, value_name = "CLUSTER_ID")]
    gives_up: Option<String>,
    /// How long to wait for the check, and until the restored cluster serves.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = parse_positive_duration)]
    wait: Duration,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    connection: Options,
}

/// One run of the command.
struct Restore {
    arguments: Arguments,
    target: InPlace,
}

/// Checks the backup and shows the plan. With `--gives-up` it returns when the restored cluster serves.
pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    arguments.when.echo();
    let target =
        InPlace::open(&arguments.name, arguments.wait, &arguments.connection, arguments.output).await?;
    let restore = Restore { arguments, target };
    match &restore.arguments.gives_up {
        None => restore.plan().await,
        Some(given_id) => restore.restore(given_id).await,
    }
}

impl Restore {
    async fn plan(&self) -> anyhow::Result<Exit> {
        let name = &self.arguments.name;
        let current_id = self.target.current_cluster_id()?;
        let from = self.from().await?;
        let mut check = self.restore_object(from.clone(), "").await;
        check.metadata.generate_name = Some(format!("{name}-check-"));
        // The owner reference removes the object with the cluster, in case this command is killed before it deletes the object.
        check.metadata.owner_references = self.target.found.owner_ref(&()).map(|owner| vec![owner]);
        let check = self.target.create(&check).await?.name_any();
        self.target.output.text("First etcd tries the backup, in a Pod of its own.\n")?;
        let status = self.target.follow(&check).await;
        if let Err(problem) = self.target.delete(&check).await {
            terminal::print_error(&to_sentences(&problem.into()));
        }
        let backup = backup_of(check_succeeded(status?)?)?;
        let discards = Discards::of(&backup, current_id, self.target.ask_revision().await);
        self.target.output.sentences(&format!(
            "\n{}{}\n",
            describe_state(&backup),
            describe_consequences(
                &self.target.found,
                &format!("Discards  {discards}\n"),
                &self.target.describe_mirrors().await
            )
        ))?;
        let raised =
            self.arguments.raise_revision_to.map(|revision| format!("--raise-revision-to={revision}"));
        let flags =
            [source::source_flags(&from), pinning_flags(&from, &backup), raised.into_iter().collect()]
                .concat()
                .join(" ");
        let scope_flags = &self.target.scope_flags;
        let command = format!("kubectl quorate restore {name} {flags} --gives-up={current_id} {scope_flags}");
        self.target.output.text(&format!("The cluster was not changed. To restore, run:\n  {command}\n"))?;
        self.target
            .output
            .json(&json!({"changed": false, "clusterID": current_id, "backup": backup, "discardedRevisions": discards.count(), "command": command}))?;
        Ok(Exit::Done)
    }

    async fn restore(&self, given_id: &str) -> anyhow::Result<Exit> {
        let name = &self.arguments.name;
        let earlier = self.target.earlier_restore(given_id).await?;
        let wanted = self.restore_object(self.from().await?, given_id).await;
        let backup = backup_of(self.target.restore(wanted, earlier).await?)?;
        let cluster = self.target.cluster().await?;
        let id = cluster.cluster_id().unwrap_or_default();
        let mirrors = self.target.describe_mirrors().await;
        self.target.output.sentences(&format!(
            "\n{}Mirrors   {mirrors}\n\n{name} serves, restored from {}. Its cluster ID is {id}.\n",
            describe_state(&backup),
            describe_backup(&backup)
        ))?;
        self.target.output.json(&json!({"changed": true, "clusterID": id, "backup": backup}))?;
        Ok(Exit::Done)
    }

    /// The EtcdRestore. For the last state, it is annotated with etcd's current revision, which the store must reach first.
    async fn restore_object(&self, from: RestoreFrom, gives_up: &str) -> EtcdRestore {
        let is_last_state = from.is_last_state();
        let mut object = self.target.restore_object(from, gives_up, self.arguments.raise_revision_to);
        if is_last_state && let Ok(revision) = self.target.ask_revision().await {
            object.annotations_mut().insert(names::AWAIT_REVISION.to_owned(), revision.to_string());
        }
        object
    }

    async fn from(&self) -> anyhow::Result<RestoreFrom> {
        let Arguments { source, when, drop_leases, member_file, .. } = &self.arguments;
        let from = source.find(&self.target.host, &self.target.found, self.target.output).await?;
        // An EtcdBackup that the user has not named only leads to a store, which may have a later state.
        let names_state = source.names_a_backup() || when.file.is_some() || when.revision.is_some();
        let latest = (from.backup_ref.is_some() && !names_state).then(|| "latest".to_owned());
        Ok(RestoreFrom {
            file: from.file.clone().or_else(|| when.file.clone()),
            revision: when.revision,
            time: when.time().or(latest),
            cluster: when.of_cluster.clone(),
            cluster_id: when.cluster_id.clone(),
            drop_leases: *drop_leases,
            member_file: *member_file,
            ..from
        })
    }
}

fn backup_of(status: RestoreStatus) -> anyhow::Result<CheckedBackup> {
    status.backup.context("the EtcdRestore names no backup")
}

fn describe_backup(backup: &CheckedBackup) -> String {
    let file = backup.file.clone().unwrap_or_default();
    backup.revision.map_or_else(|| file.clone(), |revision| format!("revision {revision}, based on {file}"))
}

/// The lines of a plan about the state.
fn describe_state(backup: &CheckedBackup) -> String {
    let notes: String = backup.notes.iter().flat_map(|note| ["          ", note, "\n"]).collect();
    format!(
        "Backup    {}\nRestores  {}\n{notes}",
        backup.file.as_deref().unwrap_or("not named"),
        backup.contents
    )
}

/// The flags that name exactly the state that was checked.
fn pinning_flags(from: &RestoreFrom, backup: &CheckedBackup) -> Vec<String> {
    let file = backup.file.as_deref().map(|file| format!("--file={}", shell_quote(file)));
    let revision = backup.revision.map(|revision| format!("--revision={revision}"));
    let switches = [("--drop-leases", from.drop_leases), ("--member-file", from.member_file)];
    let switches = switches.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.to_owned());
    file.into_iter().chain(revision).chain(switches).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_is_pinned_by_its_file_and_its_revision() {
        let pinned = |file: &str, revision: Option<i64>| {
            let backup =
                json!({"store": {}, "file": file, "revision": revision, "contents": "", "checked": ""});
            pinning_flags(&RestoreFrom::default(), &serde_json::from_value(backup).unwrap()).join(" ")
        };
        assert_eq!(pinned("it's.db", None), r"--file='it'\''s.db'");
        assert_eq!(pinned("main.db", Some(7)), "--file=main.db --revision=7");
    }
}
