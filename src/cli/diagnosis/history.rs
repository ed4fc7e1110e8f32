//! `history`: what has happened to one key.
//!
//! The cheapest source is asked first: etcd, for each version of a key that exists; then a continuous backup, which also has the times.
//! For a deleted key a snapshot is read, because only that has every record that etcd still keeps.

use std::path::PathBuf;
use std::pin::pin;

use anyhow::Context as _;
use etcd_client::GetOptions;
use futures::TryStreamExt as _;
use jiff::Timestamp;
use quorate_api::cluster::ClusterState;
use quorate_backup::change_log::Piece;
use quorate_backup::choose::{Request, timelines_of_cluster};
use quorate_backup::jobs::location::Location;
use quorate_diagnosis::history::{Change, History};
use quorate_diagnosis::prefix_history::PrefixHistory;
use quorate_diagnosis::text::{DiffLine, difference};
use quorate_etcd::key::{Key, escaped};
use quorate_report::grouped;
use serde_json::{Value, json};

use super::prefix_history;
use super::screen::{
    MAX_COLUMNS, cut_middle, format_paragraph, format_size, heading_cells, plain_cell, table_lines,
};
use super::source::{Source, is_outage, try_each_member, wait_for_answer};
use crate::backup::location::StoreOptions;
use crate::backup::schedule::ScheduleChoice;
use crate::backup::state::{explain_refusal, named_or_newest};
use crate::backup::time::format_utc;
use crate::exit::Exit;
use crate::output::Output;
use crate::problem::Problem;
use crate::reach::{Members, Target};
use crate::style::{Ink, Style};
use crate::terminal::Appearance;
use crate::{clusters, status, terminal};

const NEEDS_KEY: &str = "This needs the permission to read the key";
const NEEDS_ROOT: &str = "A key that does not exist, and --all, are searched in a snapshot, which needs the role root. Log in as root, or read only backups, with --from instead of the cluster";

#[derive(clap::Args, Debug)]
#[command(
    override_usage = "quorate history [OPTIONS] <NAME> <KEY>\n       quorate history [OPTIONS] <--endpoints <URLS>|--from <FILE>> <KEY>"
)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct Arguments {
    /// Name of the EtcdCluster, which is left out with --endpoints or --from; and the key, in which any byte can be written as \xNN.
    #[arg(value_names = ["NAME", "KEY"], num_args = 1..=2, required = true)]
    what: Vec<String>,
    /// Take KEY as a prefix. Puts that follow each other make one row, and so do deletions. A follower sends a snapshot for this.
    #[arg(long, conflicts_with_all = ["values", "all"])]
    prefix: bool,
    /// Show how each value differs from the one before. Without --from, only what etcd itself keeps is read then.
    #[arg(long)]
    values: bool,
    /// Also search the time before the key was last created. For this search a follower sends a snapshot, as for a key that does not exist.
    #[arg(long)]
    all: bool,
    /// Show at most this many changes.
    #[arg(long, value_name = "COUNT", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    limit: u16,
    /// Read this snapshot, or the continuous backup in this directory or bucket. Default: that of the cluster's schedule, in a Pod.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["schedule", "no_backup"])]
    from: Option<PathBuf>,
    /// Read only what etcd itself keeps.
    #[arg(long, conflicts_with = "schedule")]
    no_backup: bool,
    /// Name of the cluster whose backups are read, if the store holds several clusters.
    #[arg(long, value_name = "NAME", requires = "from")]
    cluster: Option<String>,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    appearance: Appearance,
    #[command(flatten)]
    choice: ScheduleChoice,
    #[command(flatten)]
    access: StoreOptions,
    #[command(flatten)]
    target: Target,
}

/// The current state of the key in etcd.
#[derive(Clone, Copy)]
struct CurrentState {
    cluster_id: u64,
    /// The revision of the key's last change; `None` if the key does not exist.
    modified: Option<i64>,
}

pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    let Arguments { from, target, all, .. } = &arguments;
    let (name, text) = match arguments.what.as_slice() {
        [name, key] if !target.is_foreign() => (Some(name), key),
        [key] if target.is_foreign() || from.is_some() => (None, key),
        _ => {
            return Err(Problem::Usage(
                "give the NAME of an EtcdCluster and a KEY; or only a KEY with --endpoints or --from"
                    .to_owned(),
            )
            .into());
        }
    };
    let name =
        name.map(|name| crate::object_name::parse_cluster(name)).transpose().map_err(Problem::Usage)?;
    let name = name.as_ref();
    let Key(key) = text.parse().map_err(|why| Problem::Usage(format!("the key cannot be read: {why}")))?;
    if key.is_empty() {
        return Err(Problem::Usage("the key is empty".to_owned()).into());
    }
    if let Some(name) = name
        && let Some(exit) = run_in_pod(&arguments, name, &key).await?
    {
        return Ok(exit);
    }
    let place = from.as_ref().map(|from| arguments.access.open(from)).transpose()?;
    let request =
        Request { cluster: arguments.cluster.clone(), for_cluster: name.cloned(), ..Request::default() };
    if arguments.prefix {
        return show_prefix_history(&arguments, name, key, place.as_ref(), &request).await;
    }
    let mut history = History::new(key, arguments.limit.into(), arguments.values);
    let asked = async {
        let Some(members) = connect_to_members(&arguments, name).await? else { return Ok(None) };
        anyhow::Ok(Some((ask_etcd(&members, &mut history).await?, members)))
    };
    let (current_state, members) = unless_outage(asked.await, &arguments, place.is_some())?.unzip();
    if let Some(place) = place.as_ref().filter(|place| place.name.is_none()) {
        read_changes(place, &request, current_state, *all, &mut history).await?;
    }
    let is_complete = history.ends_after(0, *all);
    if let Some(place) =
        place.as_ref().filter(|place| place.name.is_some() || current_state.is_none() && !is_complete)
    {
        Source::backup(place, &named_or_newest(place, &request).await?)
            .await?
            .read(|file| history.add_database(file))?;
    }
    // A backup lacks the last seconds, in which a key may have been created and deleted again.
    let is_absent = current_state.is_some_and(|now| now.modified.is_none());
    let needs_snapshot = is_absent || *all && !is_complete;
    if needs_snapshot && let Some(members) = &members {
        Source::snapshot(members, NEEDS_ROOT).await?.read(|file| history.add_database(file))?;
    }
    if arguments.output.is_json() {
        arguments.output.json(&as_json(&history, &arguments, current_state))?;
    } else {
        terminal::print(&as_text(&history, &arguments, current_state, &arguments.appearance.style()))?;
    }
    Ok(if history.changes().next().is_some() { Exit::Done } else { Exit::Degraded })
}

/// Connects to the etcd that the arguments name. `None` if only a backup is to be read.
async fn connect_to_members(arguments: &Arguments, name: Option<&String>) -> anyhow::Result<Option<Members>> {
    if name.is_none() && !arguments.target.is_foreign() {
        return Ok(None);
    }
    Ok(Some(arguments.target.open(name.map(String::as_str)).await?))
}

/// Turns an outage of etcd into `None` if there is a backup to read.
fn unless_outage<T>(
    asked: anyhow::Result<Option<T>>,
    arguments: &Arguments,
    has_backup: bool,
) -> anyhow::Result<Option<T>> {
    match asked {
        Err(error) if is_outage(&error) && !has_backup => {
            Err(error.context("etcd was not read; --from reads a backup without it"))
        }
        Err(error) if is_outage(&error) => {
            // A Pod's log has both output streams, so this message would break JSON.
            if !arguments.output.is_json() {
                terminal::print_error(&format!("Only the backup is read, because {error}."));
            }
            Ok(None)
        }
        asked => asked,
    }
}

async fn show_prefix_history(
    arguments: &Arguments,
    name: Option<&String>,
    prefix: Vec<u8>,
    place: Option<&Location>,
    request: &Request,
) -> anyhow::Result<Exit> {
    let answering = async {
        let Some(members) = connect_to_members(arguments, name).await? else { return Ok(None) };
        if let Some(Err(silence)) = members.survey.values().min_by_key(|answer| answer.is_err()) {
            return Err(Problem::Other(format!("no member answers: {silence}")).into());
        }
        anyhow::Ok(Some(members))
    };
    let members = unless_outage(answering.await, arguments, place.is_some())?;
    let history = PrefixHistory::new(prefix.clone(), arguments.limit.into());
    let changes = prefix_history::read_all_changes(history, members.as_ref(), place, request).await?;
    if arguments.output.is_json() {
        arguments.output.json(&changes.as_json(&prefix))?;
    } else {
        terminal::print(&changes.as_text(&arguments.appearance.style()))?;
    }
    Ok(if changes.is_empty() { Exit::Degraded } else { Exit::Done })
}

/// Runs the command in a Pod that can read the cluster's continuous backup, if there is one. Not with `--values`, because the
/// values would be in the Pod's log.
async fn run_in_pod(arguments: &Arguments, name: &str, key: &[u8]) -> anyhow::Result<Option<Exit>> {
    const VERB: &[&str] = &["history", "--from"];
    if arguments.from.is_some() || arguments.no_backup || arguments.values {
        return Ok(None);
    }
    let host = arguments.target.connection.open().await?;
    // Without the permission to list schedules, only etcd's own history is read.
    let schedules = status::backups::list_schedules(&host, name).await.unwrap_or_default();
    let is_hibernated = clusters::read_cluster(&host, name).await?.spec.state == ClusterState::Hibernated;
    let Some(schedule) = arguments.choice.continuous(schedules, host, name)? else { return Ok(None) };
    let mut flags = [arguments.output.arguments(), arguments.appearance.arguments()].concat();
    flags.extend([format!("--cluster={name}"), format!("--limit={}", arguments.limit)]);
    flags.extend(arguments.all.then(|| "--all".to_owned()));
    flags.extend(arguments.prefix.then(|| "--prefix".to_owned()));
    // The first hyphen is escaped, so that no key is taken for a flag.
    flags.push(escaped(key).replacen('-', r"\x2d", 1));
    let exit = if is_hibernated {
        schedule.run_alone(VERB, flags).await
    } else {
        schedule.run_with_etcd(VERB, flags).await
    };
    Ok(Some(exit.context("the continuous backup was not read; --no-backup asks only etcd")?))
}

/// Reads the key at the revision before each of its changes, back to its creation or to the last compaction.
async fn ask_etcd(members: &Members, history: &mut History) -> anyhow::Result<CurrentState> {
    let asked = try_each_member(members, NEEDS_KEY, async |client| {
        let mut keys = client.kv_client().max_decoding_message_size(64 << 20);
        let mut options = GetOptions::new();
        let mut current_state = CurrentState { cluster_id: 0, modified: None };
        let mut oldest_seen = i64::MAX;
        while let Some(found) = wait_for_answer(keys.get(history.key(), Some(options))).await? {
            current_state.cluster_id = found.header().map_or(0, etcd_client::ResponseHeader::cluster_id);
            let Some(pair) =
                found.kvs().first().filter(|pair| (2..oldest_seen).contains(&pair.mod_revision()))
            else {
                break;
            };
            oldest_seen = pair.mod_revision();
            current_state.modified.get_or_insert(oldest_seen);
            history.add_answer(pair);
            if history.ends_after(oldest_seen - 1, false) {
                break;
            }
            options = GetOptions::new().with_revision(oldest_seen - 1).with_serializable();
        }
        Ok(current_state)
    });
    Ok(asked.await?.1)
}

/// Reads the files of a continuous backup from the newest to the oldest, until older ones cannot add a change to show.
async fn read_changes(
    place: &Location,
    request: &Request,
    current_state: Option<CurrentState>,
    all: bool,
    history: &mut History,
) -> anyhow::Result<()> {
    let catalog = place.catalog_for(request).await?;
    if let Some(why) = catalog.describe_unread() {
        crate::terminal::print_error(&format!("Some changes may be missing: {why}"));
    }
    let timelines = timelines_of_cluster(&catalog, request)
        .map_err(|refusal| explain_refusal(place, &catalog, request, refusal))?;
    // After a restore the cluster has another ID, and the later changes in the old timeline do not apply to it.
    let timeline = timelines
        .iter()
        .rfind(|timeline| current_state.is_none_or(|now| timeline.id == format!("{:x}", now.cluster_id)));
    let mut pieces: Vec<Piece> = Vec::new();
    let mut before = current_state.and_then(|now| now.modified).unwrap_or(i64::MAX);
    for stretch in timeline.iter().flat_map(|timeline| timeline.stretches()).rev() {
        pieces.extend(stretch.between(stretch.window.first, before).into_iter().rev());
        before = before.min(stretch.window.first);
    }
    let mut files = pin!(place.store.pieces(&pieces));
    for piece in &pieces {
        if history.ends_after(*piece.revisions.end(), all) {
            break;
        }
        let Some((name, bytes)) = files.try_next().await? else { break };
        history
            .add_piece(piece, &bytes)
            .with_context(|| format!("{} cannot be used", place.store.place(&name)))?;
    }
    Ok(())
}

fn change_label(change: &Change) -> &'static str {
    match change.version {
        0 => "deleted",
        1 => "created",
        _ => "changed",
    }
}

/// The changes that are shown, each with the one before it if that is known.
fn changes_to_show<'a>(history: &'a History, arguments: &Arguments) -> Vec<(&'a Change, Option<&'a Change>)> {
    let earlier = history.changes().skip(1).map(Some).chain([None]);
    history.changes().zip(earlier).take(arguments.limit.into()).collect()
}

fn as_json(history: &History, arguments: &Arguments, current_state: Option<CurrentState>) -> Value {
    let change = |(change, _): (&Change, _)| {
        json!({
            "revision": change.revision,
            "change": change_label(change),
            "version": change.version,
            "bytes": change.bytes,
            "lease": (change.lease != 0).then(|| format!("{:016x}", change.lease)),
            "time": change.seen.and_then(|seen| Timestamp::from_millisecond(seen.at).ok()),
            "timeIsUpperBound": change.seen.map(|seen| seen.is_late),
            "value": (arguments.values && change.version > 0).then(|| escaped(&change.value)),
        })
    };
    let changes: Value = changes_to_show(history, arguments).into_iter().map(change).collect();
    json!({"key": escaped(history.key()), "exists": current_state.map(|now| now.modified.is_some()), "changes": changes, "more": history.is_full()})
}

fn as_text(
    history: &History,
    arguments: &Arguments,
    current_state: Option<CurrentState>,
    style: &Style,
) -> String {
    let changes = changes_to_show(history, arguments);
    let Some((oldest, _)) = changes.last() else {
        let absent = if current_state.is_some() { "The key does not exist, and no" } else { "No" };
        return format_paragraph(
            &format!(
                "{absent} change of {} is kept. If it is a prefix, add --prefix. If it was deleted before the last compaction, an earlier backup has it: give that with --from.",
                escaped(history.key())
            ),
            style,
        );
    };
    let has_times = changes.iter().any(|(change, _)| change.seen.is_some());
    let row = |(change, _): &(&Change, _)| {
        let time =
            change.seen.map(|seen| format!("{}{}", if seen.is_late { "<" } else { "" }, format_utc(seen.at)));
        let put = |text: String| plain_cell(if change.version > 0 { text } else { "-".to_owned() });
        let lease = if change.lease == 0 { String::new() } else { format!(", lease {:016x}", change.lease) };
        let cells = [
            plain_cell(time.unwrap_or_else(|| "?".to_owned())),
            plain_cell(grouped(change.revision)),
            put(grouped(change.version)),
            put(format_size(change.bytes as u64)),
            (
                format!("{}{lease}", change_label(change)),
                if change.version > 0 { Ink::Plain } else { Ink::Warning },
            ),
        ];
        cells.into_iter().skip(usize::from(!has_times)).collect()
    };
    let head = heading_cells(&["TIME (UTC)", "REVISION", "VERSION", "SIZE", "CHANGE"])
        .split_off(usize::from(!has_times));
    // A lease's ID is useless if it is cut.
    let table = table_lines(
        &[head].into_iter().chain(changes.iter().map(row)).collect::<Vec<_>>(),
        &Style { width: None, ..*style },
    );
    let mut table = table.into_iter();
    let mut text = Vec::new();
    text.extend(table.next());
    for ((change, earlier), line) in changes.iter().zip(table) {
        text.push(line);
        let direct_predecessor = earlier.filter(|earlier| change.follows(earlier));
        if arguments.values && change.version > 0 {
            let painted = |line: DiffLine| {
                let ink = match line {
                    DiffLine::Added(_) => Ink::Good,
                    DiffLine::Removed(_) => Ink::Bad,
                    DiffLine::Context(_) => Ink::Faint,
                };
                style.paint(
                    &cut_middle(&format!("    {line}"), style.width.unwrap_or(MAX_COLUMNS), style),
                    ink,
                )
            };
            text.extend(
                difference(direct_predecessor.map_or(&[], |earlier| &earlier.value), &change.value)
                    .into_iter()
                    .map(painted),
            );
        }
        if earlier.is_some() && direct_predecessor.is_none() {
            text.push(style.paint("(changes in between are not kept)", Ink::Faint));
        }
    }
    let mut notes = Vec::new();
    if history.is_full() {
        notes.push("There are earlier changes: raise --limit.");
    } else if oldest.version != 1 {
        notes.push("Earlier changes are not kept.");
    } else if !arguments.all {
        notes.push("--all searches the time before that, too.");
    }
    let no_times = if arguments.values && arguments.from.is_none() {
        "With --values, times need a continuous backup in --from."
    } else {
        "Only a continuous backup has the times."
    };
    if !has_times {
        notes.push(no_times);
    }
    if current_state.is_some_and(|now| now.modified.is_none())
        && history.changes().next().is_some_and(|last| last.version > 0)
    {
        notes.insert(0, "The key does not exist any more.");
    }
    format!(
        "{}\n{}",
        text.join("\n"),
        if notes.is_empty() {
            String::new()
        } else {
            format!("\n{}", format_paragraph(&notes.join(" "), style))
        }
    )
}
