//! `du`: what fills a database.

use std::path::PathBuf;
use std::time::Duration;

use jiff::Timestamp;
use quorate_backup::choose::{Request, timelines_of_cluster};
use quorate_backup::jobs::location::Location;
use quorate_diagnosis::doctor::reports_alarm;
use quorate_diagnosis::tree::{Row, RowKind};
use quorate_diagnosis::usage::{Size, Usage};
use quorate_etcd::key::escaped;
use quorate_etcd::metrics::QUOTA;
use quorate_etcd::survey::Alarm;
use quorate_report::grouped;
use serde_json::{Value, json};

use super::Prefixes;
use super::screen::{
    format_paragraph, format_section, format_size, heading_cells, name_cell, plain_cell, row_json, share_cell,
};
use super::source::{Source, is_outage, metrics_of, parse_metrics, quota_in_status};
use crate::backup::location::StoreOptions;
use crate::backup::schedule::ScheduleChoice;
use crate::backup::state::{explain_refusal, named_or_newest};
use crate::backup::time::format_utc;
use crate::exit::Exit;
use crate::output::Output;
use crate::problem::Problem;
use crate::reach::{Members, MetricsUrls, Target};
use crate::style::Style;
use crate::terminal::Appearance;
use crate::{connect, terminal};

const NEEDS_ROOT: &str = "A snapshot needs the role root. Log in as root, or read a backup with --from";
/// Number of keys in the table of those with most history.
const MAX_KEY_ROWS: usize = 5;

#[derive(clap::Args, Debug)]
pub(crate) struct Arguments {
    /// Name of the EtcdCluster. A follower sends a snapshot, which needs room in the temporary directory.
    #[arg(value_name = "NAME", required_unless_present_any = ["from", "endpoints"], conflicts_with = "endpoints", value_parser = crate::object_name::parse_cluster)]
    name: Option<String>,
    /// Read this snapshot or copy of member/snap/db instead; or the newest backup in this directory or bucket.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["schedule", "backup"])]
    from: Option<PathBuf>,
    /// Read the newest backup of the cluster's EtcdBackupSchedule instead, in a Pod. It asks no member.
    #[arg(long, requires = "name")]
    backup: bool,
    /// Show the growth since the last backup that is this old, such as 6h or 1d. It is in --from, or else in the schedule's store.
    #[arg(long, value_name = "DURATION", value_parser = connect::parse_positive_duration)]
    since: Option<Duration>,
    /// Name of the cluster whose backups are read, if the store holds several clusters.
    #[arg(long, value_name = "NAME", requires = "from")]
    cluster: Option<String>,
    #[command(flatten)]
    prefixes: Prefixes,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    appearance: Appearance,
    #[command(flatten)]
    choice: ScheduleChoice,
    #[command(flatten)]
    access: StoreOptions,
    #[command(flatten)]
    metrics: MetricsUrls,
    #[command(flatten)]
    target: Target,
}

/// The result of `du`.
struct Report {
    source: String,
    /// With `--since`: the file of the earlier backup, and its time in milliseconds since 1970.
    earlier: Option<(String, i64)>,
    usage: Usage,
    rows: Vec<Row<Size>>,
    quota: Option<Quota>,
}

/// The database's quota, which is known only for a running member.
#[derive(Clone, Copy)]
struct Quota {
    bytes: u64,
    has_alarm: bool,
}

async fn read_quota(members: &Members, member: &str) -> Option<Quota> {
    let bytes = match quota_in_status(members, member).await {
        Some(bytes) => bytes,
        None => parse_metrics(&metrics_of(members, member).await).ok()?.whole(QUOTA)?,
    };
    let has_alarm = members.survey.values().flatten().any(|answer| reports_alarm(answer, Alarm::NoSpace));
    (bytes > 0).then_some(Quota { bytes, has_alarm })
}

async fn read_from_running_cluster(arguments: &Arguments) -> anyhow::Result<(Source, Option<Quota>)> {
    let hint = "the members cannot be reached; --backup and --from need none";
    let members = arguments
        .metrics
        .open(&arguments.target, arguments.name.as_deref())
        .await
        .map_err(|error| if is_outage(&error) { error.context(hint) } else { error })?;
    let source = Source::snapshot(&members, NEEDS_ROOT).await?;
    let quota = read_quota(&members, &source.name).await;
    Ok((source, quota))
}

pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    let Arguments { name, from, since, prefixes, output, target, .. } = &arguments;
    if from.is_none() && (arguments.backup || since.is_some()) {
        return run_in_pod(&arguments).await;
    }
    let is_live = name.is_some() || target.is_foreign();
    if is_live && from.is_some() && since.is_none() {
        return Err(Problem::Usage(
            "--from is read instead of a running etcd: give only one of them, or compare them with --since"
                .to_owned(),
        )
        .into());
    }
    let request =
        Request { cluster: arguments.cluster.clone(), for_cluster: name.clone(), ..Request::default() };
    let place = from.as_ref().map(|from| arguments.access.open(from)).transpose()?;
    let earlier = match (&place, since) {
        (Some(place), Some(since)) => Some(earlier_backup(place, &request, *since).await?),
        _ => None,
    };
    let (source, quota) = if !is_live && let Some(place) = &place {
        (Source::backup(place, &named_or_newest(place, &request).await?).await?, None)
    } else {
        read_from_running_cluster(&arguments).await?
    };
    let grouping = prefixes.grouping();
    let mut usage = source.read(|file| Usage::of(file, &grouping))?;
    // The file is closed before the earlier backup is fetched, so that only one database needs disk space at a time.
    let Source { name: source, file } = source;
    drop(file);
    let mut selection = prefixes.selection(Size::bytes, usage.prefixes.sum().bytes());
    if let (Some(place), Some((file, _))) = (&place, &earlier) {
        Source::backup(place, file).await?.read(|file| usage.compare_with(file, &grouping))?;
        let growth = |size: Size| size.growth().unsigned_abs();
        selection = prefixes.selection(growth, growth(usage.prefixes.sum()));
    }
    let report =
        Report { source, earlier, rows: usage.prefixes.rows(&grouping.prefix, selection), usage, quota };
    if output.is_json() {
        output.json(&report.json())?;
    } else {
        terminal::print(&report.text(&arguments.appearance.style()))?;
    }
    Ok(Exit::Done)
}

async fn run_in_pod(arguments: &Arguments) -> anyhow::Result<Exit> {
    let Arguments { name, since, target, .. } = arguments;
    let what = "--since needs backups: give their directory or bucket with --from";
    let name = name.as_ref().ok_or_else(|| Problem::Usage(what.to_owned()))?;
    let mut flags =
        [arguments.prefixes.arguments(), arguments.output.arguments(), arguments.appearance.arguments()]
            .concat();
    flags.push(format!("--cluster={name}"));
    flags.extend(since.map(|since| format!("--since={}s", since.as_secs().max(1))));
    let schedule = arguments.choice.find(&target.connection, name).await?;
    if arguments.backup {
        schedule.run_alone(&["du", "--from"], flags).await
    } else {
        schedule.run_with_etcd(&["du", "--from"], flags).await
    }
}

/// The file and the time of the newest backup that has at least this age.
async fn earlier_backup(place: &Location, request: &Request, age: Duration) -> anyhow::Result<(String, i64)> {
    if place.name.is_some() {
        return Err(
            Problem::Usage("--since needs a directory or bucket in --from, not a file".to_owned()).into()
        );
    }
    let catalog = place.catalog_for(request).await?;
    let timelines = timelines_of_cluster(&catalog, request)
        .map_err(|refusal| explain_refusal(place, &catalog, request, refusal))?;
    let backups = || timelines.iter().flat_map(|timeline| &timeline.backups);
    let cutoff =
        Timestamp::now().as_millisecond().saturating_sub(age.as_millis().try_into().unwrap_or(i64::MAX));
    let found = backups()
        .filter(|backup| backup.made <= cutoff)
        .max_by_key(|backup| backup.made)
        .ok_or_else(|| {
            let oldest = backups().map(|backup| backup.made).min();
            let oldest = oldest
                .map(|made| format!("; the oldest is of {} UTC. Give a shorter --since", format_utc(made)));
            Problem::Other(format!(
                "{} has no backup of Quorate from before {} UTC{}",
                place.here(),
                format_utc(cutoff),
                oldest.unwrap_or_default()
            ))
        })?;
    Ok((found.file.clone(), found.made))
}

fn format_signed_size(bytes: i64) -> String {
    format!("{}{}", if bytes < 0 { '-' } else { '+' }, format_size(bytes.unsigned_abs()))
}

impl Report {
    /// The bytes that are neither keys, values nor free pages: revisions, page headers, the unused ends of pages, leases and users.
    fn overhead(&self) -> u64 {
        self.usage.bytes.saturating_sub(self.usage.free + self.usage.all.bytes())
    }

    fn text(&self, style: &Style) -> String {
        let Self { source, earlier, usage, .. } = self;
        let [whole, live, history, overhead, free] =
            [usage.bytes, usage.all.live, usage.all.history, self.overhead(), usage.free].map(format_size);
        let mut text = format_paragraph(
            &format!(
                "{source} at revision {}: {} key{}",
                grouped(usage.revision),
                grouped(usage.all.keys),
                if usage.all.keys == 1 { "" } else { "s" }
            ),
            style,
        );
        text += &format_paragraph(
            &format!("{whole} = {live} live + {history} history + {overhead} overhead + {free} free pages"),
            style,
        );
        let Usage { leases, lease_bytes, .. } = *usage;
        if lease_bytes > 0 && lease_bytes >= usage.bytes / 20 {
            text += &format_paragraph(
                &format!("{} of the overhead are {} leases.", format_size(lease_bytes), grouped(leases)),
                style,
            );
        }
        if let Some(Quota { bytes, has_alarm }) = self.quota {
            let alarm = if has_alarm { " etcd refuses writes: it has raised the alarm NOSPACE." } else { "" };
            let percent = usage.bytes.saturating_mul(100) / bytes;
            text += &format_paragraph(
                &format!("That is {percent}% of the quota of {}.{alarm}", format_size(bytes)),
                style,
            );
        }
        if let Some((_, made)) = earlier {
            text += &format_paragraph(
                &format!(
                    "Live and history: {} since the backup of {} UTC",
                    format_signed_size(usage.all.growth()),
                    format_utc(*made)
                ),
                style,
            );
        }
        let head = heading_cells(&[
            if earlier.is_some() { "GROWTH" } else { "SHARE" },
            "LIVE",
            "HISTORY",
            "KEYS",
            "PREFIX",
        ]);
        let row = |row: &Row<Size>| {
            let Size { keys, live, history, .. } = row.sum;
            let first = if earlier.is_some() {
                plain_cell(format_signed_size(row.sum.growth()))
            } else {
                share_cell(row.sum.bytes(), usage.prefixes.sum().bytes() + lease_bytes, style)
            };
            vec![
                first,
                plain_cell(format_size(live)),
                plain_cell(format_size(history)),
                plain_cell(grouped(keys)),
                name_cell(row),
            ]
        };
        text +=
            &format_section(&[head].into_iter().chain(self.rows.iter().map(row)).collect::<Vec<_>>(), style);
        let key = |bytes: u64, key: &[u8]| vec![plain_cell(format_size(bytes)), plain_cell(escaped(key))];
        let largest = usage.largest.iter().map(|(bytes, name)| key(*bytes, name));
        text += &format_section(
            &[heading_cells(&["   LIVE", "LARGEST KEYS"])].into_iter().chain(largest).collect::<Vec<_>>(),
            style,
        );
        let most_history = usage
            .history
            .heaviest(MAX_KEY_ROWS)
            .into_iter()
            .map(|row| vec![plain_cell(format_size(row.sum)), name_cell(&row)]);
        text += &format_section(
            &[heading_cells(&["HISTORY", "KEYS WITH MOST HISTORY"])]
                .into_iter()
                .chain(most_history)
                .collect::<Vec<_>>(),
            style,
        );
        let note = match self.rows.as_slice() {
            [] if usage.all.bytes() == 0 => return text,
            [] if earlier.is_some() => "No key with this prefix has changed its size.",
            [] => "No key has this prefix.",
            _ if usage.prefixes.is_folded => {
                "There are too many prefixes: small ones were folded into \"other keys\". A lower --depth or a longer --prefix avoids that."
            }
            [Row { kind: RowKind::Rest, .. }] => {
                "No prefix stands out. --limit shows small ones, and --separator divides keys at another byte."
            }
            _ => return text,
        };
        format!("{text}\n{}", format_paragraph(note, style))
    }

    fn json(&self) -> Value {
        let Self { source, earlier, usage, rows, quota } = self;
        let sums = |size: Size| json!({"keys": size.keys, "liveBytes": size.live, "historyBytes": size.history, "growthBytes": earlier.as_ref().map(|_| size.growth())});
        let most_history = usage
            .history
            .heaviest(MAX_KEY_ROWS)
            .into_iter()
            .map(|row| json!({"key": escaped(&row.prefix), "historyBytes": row.sum}));
        json!({
            "source": source,
            "since": earlier.as_ref().map(|(file, made)| json!({"file": file, "time": Timestamp::from_millisecond(*made).ok()})),
            "revision": usage.revision,
            "databaseBytes": usage.bytes,
            "quotaBytes": quota.map(|quota| quota.bytes),
            "noSpaceAlarm": quota.map(|quota| quota.has_alarm),
            "freeBytes": usage.free,
            "overheadBytes": self.overhead(),
            "leases": usage.leases,
            "leaseBytes": usage.lease_bytes,
            "all": sums(usage.all),
            "folded": usage.prefixes.is_folded,
            "prefixes": rows.iter().map(|row| row_json(row, sums(row.sum))).collect::<Value>(),
            "largestKeys": usage.largest.iter().map(|(bytes, key)| json!({"key": escaped(key), "liveBytes": bytes})).collect::<Value>(),
            "mostHistory": most_history.collect::<Value>(),
        })
    }
}
