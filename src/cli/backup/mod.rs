//! `backup`: saves snapshots and changes in a file, directory or bucket, and lists, checks and fetches what is kept.

mod compare;
mod fetch;
mod follow;
mod list;
pub(super) mod location;
mod save;
pub(super) mod schedule;
mod state;
pub(super) mod time;
mod timeline;
pub(super) mod when;

use std::path::PathBuf;
use std::time::Duration;

use etcd_client::{Client, GetOptions, GetResponse};
use location::{Location, StoreOptions};
use quorate_api::quantity::format_bytes;
use quorate_backup::inspect::Snapshot;
use schedule::ClusterName;

use crate::exit::{EXIT_CODES, Exit};
use crate::output::Output;
use crate::problem::Problem;
use crate::reach::Target;
use crate::restore::upload::{Receive, receive};

/// How long a member may take to tell its state.
const PATIENCE: Duration = Duration::from_secs(3);

const UNDER_ALARM: &str = "was taken under the alarm CORRUPT, so its data may be wrong";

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
    #[command(after_help = EXIT_CODES)]
    Now(ClusterName),
    /// Save a snapshot, check it, and compare it with another member.
    #[command(after_help = EXIT_CODES)]
    Save(Box<save::Save>),
    /// Check that a snapshot is whole, and show what it holds; or all snapshots in a directory or bucket.
    #[command(after_help = EXIT_CODES)]
    Check(Where),
    /// Keep every change since the last snapshot, too, until this command is stopped. Then any revision can be restored.
    #[command(after_help = EXIT_CODES)]
    Follow(Box<follow::Follow>),
    /// Write the newest snapshot of a directory or bucket into a file, or the state at a time or revision, and check it.
    #[command(after_help = EXIT_CODES)]
    Fetch(Box<fetch::Fetch>),
    /// List the snapshots in a directory or bucket.
    #[command(after_help = EXIT_CODES)]
    List {
        #[command(flatten)]
        place: Where,
        #[command(flatten)]
        output: Output,
    },
    /// Take the file that `restore --from` sends.
    #[command(hide = true)]
    Receive(Receive),
}

#[derive(clap::Args, Debug)]
struct Where {
    /// The file or directory, or a URL such as s3://BUCKET/PREFIX.
    #[arg(value_name = "FILE")]
    place: PathBuf,
    #[command(flatten)]
    access: StoreOptions,
}

impl Where {
    fn open(&self) -> anyhow::Result<Location> {
        self.access.open(&self.place)
    }
}

/// Runs the subcommand.
pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    match arguments.command {
        Command::Now(cluster) => cluster.save().await,
        Command::Save(arguments) => save::execute(*arguments).await,
        Command::Check(place) => place.open()?.check().await,
        Command::Follow(arguments) => follow::execute(*arguments).await,
        Command::Fetch(arguments) => fetch::execute(*arguments).await,
        Command::Receive(arguments) => receive(arguments).await,
        Command::List { place, output } => {
            let place = place.open()?;
            if place.name.is_some() {
                return Err(Problem::Usage("name a directory or bucket to list".to_owned()).into());
            }
            place.list(output).await
        }
    }
}

fn describe(snapshot: &Snapshot) -> String {
    let contents = &snapshot.contents;
    let alarm = if snapshot.metadata.corrupt_alarm { format!(" It {UNDER_ALARM}.") } else { String::new() };
    format!(
        "Revision {}, {} keys, {}.{alarm}",
        contents.revision,
        contents.keys(),
        format_bytes(snapshot.bytes)
    )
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

/// Reads with quorum, after which the member does not lag.
async fn read(client: &mut Client, member: &str) -> anyhow::Result<GetResponse> {
    let answer = client.get("x", Some(GetOptions::new().with_count_only()));
    let late = |_| Problem::Late(format!("{member} does not answer a read in {} s", PATIENCE.as_secs()));
    Ok(tokio::time::timeout(PATIENCE, answer).await.map_err(late)??)
}
