//! `top`: which keys are written now, and the load on the members.

use std::pin::pin;
use std::time::Duration;

use anyhow::Context as _;
use etcd_client::{Client, GetOptions, WatchOptions, WatchResponse, WatchStream};
use jiff::Timestamp;
use quorate_diagnosis::activity::{Activity, Writes};
use quorate_diagnosis::tree::{Amount, Grouping, Row, RowKind};
use quorate_etcd::key::escaped;
use quorate_etcd::metrics::{
    COMMIT, FSYNC, IS_LEADER, LEASES_GRANTED, Metrics, SENT, SLOW_WATCHERS, WATCHERS,
};
use quorate_etcd::survey::NoAnswer;
use quorate_report::grouped;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until};

use super::Prefixes;
use super::screen::{
    cut_middle, format_size, heading_cells, name_cell, plain_cell, row_json, share_cell, table_lines,
};
use super::source::{Failure, parse_metrics, read_metrics, try_each_member, wait_for_answer};
use crate::exit::Exit;
use crate::output::Output;
use crate::problem::to_sentences;
use crate::reach::{Members, MetricsUrls, Target};
use crate::style::{Cell, Ink, Style};
use crate::terminal;
use crate::terminal::Appearance;

const NEEDS_READ: &str =
    "A watch needs the permission to read its keys. Give a --prefix that this user may read";
/// Limit of a watch response. etcd fragments responses at its request limit, but never within one event.
const MAX_RESPONSE_BYTES: usize = 64 << 20;
const MAX_HOT_KEYS: usize = 5;
/// The watch is behind if its last event is more than this many revisions older than the beginning of the interval.
const MAX_WATCH_LAG: i64 = 20;

#[derive(clap::Args, Debug)]
pub(crate) struct Arguments {
    /// Name of the EtcdCluster; left out with --endpoints.
    #[arg(value_name = "NAME", value_parser = crate::object_name::parse_cluster)]
    name: Option<String>,
    /// Time that each screen covers; from 1s to 1h.
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = parse_interval)]
    interval: Duration,
    /// End after this many intervals; default: at Ctrl-C.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    #[command(flatten)]
    prefixes: Prefixes,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    appearance: Appearance,
    #[command(flatten)]
    metrics: MetricsUrls,
    #[command(flatten)]
    target: Target,
}

pub(super) fn parse_interval(text: &str) -> Result<Duration, &'static str> {
    let time = crate::connect::parse_positive_duration(text)?;
    (1..=3600).contains(&time.as_secs()).then_some(time).ok_or("give a time from 1s to 1h")
}

/// A watch of all keys, or of a prefix, from now on.
struct Watch {
    member: String,
    stream: WatchStream,
    /// Reads the cluster's revision by a request for `key`, which the user may read. As a separate connection, it is not delayed
    /// by a backlog of events.
    probe: Client,
    key: Vec<u8>,
    position: Position,
}

/// The progress of a watch, which shows whether it keeps up.
struct Position {
    /// The cluster's revision at the beginning of the interval.
    head: i64,
    /// The revision of the last event.
    last: Option<i64>,
    /// A watch of all keys has an event at every revision. For a prefix, an interval without events is no sign of lag.
    has_all_keys: bool,
}

/// The measurements of one interval.
struct Frame {
    time: Timestamp,
    length: Duration,
    /// The member that was watched.
    source: String,
    /// Why not all writes of the interval were seen.
    gap: Option<String>,
    all: Writes,
    prefixes: Vec<Row<Writes>>,
    keys: Vec<Row<Writes>>,
    members: Vec<(String, Result<Load, NoAnswer>)>,
}

/// A member's load during an interval, from its metrics.
struct Load {
    is_leader: bool,
    /// The 99th percentiles of WAL syncs and of database commits, in seconds.
    fsync: Option<f64>,
    commit: Option<f64>,
    watchers: f64,
    slow_watchers: f64,
    leases_granted: f64,
    /// Bytes of the answers and events that the member has sent to clients.
    sent_bytes: u64,
    /// Bytes that the member's Go runtime holds.
    memory_bytes: u64,
}

impl Position {
    fn new(head: i64, has_all_keys: bool) -> Self {
        Self { head, last: has_all_keys.then_some(head), has_all_keys }
    }

    /// Ends an interval at the cluster's revision `head`. Returns whether the watch is behind.
    fn end_interval(&mut self, head: i64) -> bool {
        let before = std::mem::replace(&mut self.head, head);
        let last = if self.has_all_keys { self.last } else { self.last.take() };
        last.is_some_and(|last| last < before.saturating_sub(MAX_WATCH_LAG))
    }
}

impl Watch {
    async fn open(members: &Members, prefix: &[u8]) -> anyhow::Result<Self> {
        let options = WatchOptions::new().with_fragment();
        let (key, options) = if prefix.is_empty() {
            (&[0][..], options.with_from_key())
        } else {
            (prefix, options.with_prefix())
        };
        let (member, (stream, head)) = try_each_member(members, NEEDS_READ, async |client| {
            let mut watches = client.watch_client().max_decoding_message_size(MAX_RESPONSE_BYTES);
            let opened = wait_for_answer(async {
                let mut stream = watches.watch(key, Some(options.clone())).await?;
                Ok((stream.message().await?, stream))
            });
            let (first, stream) = opened.await?.ok_or_else(watch_ended)?;
            check_watch_response(first)?;
            Ok((stream, read_revision(&client, key).await?))
        })
        .await?;
        let address = members.addresses.get(&member).context("its address is not known")?;
        let probe = members.dialer.connect_to_watch(address).await?;
        Ok(Self {
            member,
            stream,
            probe,
            key: key.to_vec(),
            position: Position::new(head, prefix.is_empty()),
        })
    }

    /// Counts until `end`. An error says why writes are missing, and ends the watch.
    async fn count(
        &mut self,
        activity: &mut Activity,
        grouping: &Grouping,
        end: impl Future<Output = ()>,
    ) -> Result<(), String> {
        let Self { member, stream, probe, key, position } = self;
        let mut has_ended = false;
        let mut end = pin!(async {
            end.await;
            read_revision(probe, key).await
        });
        let head = loop {
            tokio::select! {
                biased;
                head = &mut end => break head,
                message = stream.message(), if !has_ended => match message.map_err(Failure::from).and_then(check_watch_response) {
                    Ok(response) => {
                        let last = response.events().last().and_then(|event| Some(event.kv()?.mod_revision()));
                        position.last = last.or(position.last);
                        activity.add(&response, grouping);
                    }
                    Err(_) => has_ended = true,
                },
            }
        };
        let head = match head {
            Ok(head) if !has_ended => head,
            Ok(_) | Err(_) => return Err(format!("The watch of {member} has ended, so writes are missing.")),
        };
        // For a watcher that is behind, etcd reads its whole backlog again and again, while its writes wait.
        if position.end_interval(head) {
            return Err("The watch is too slow, so writes are missing: give a --prefix.".to_owned());
        }
        Ok(())
    }
}

/// Reads the cluster's revision. This fails at a member that hangs or has no quorum, whose watch would show a quiet cluster.
async fn read_revision(client: &Client, key: &[u8]) -> Result<i64, Failure> {
    let found =
        wait_for_answer(client.kv_client().get(key, Some(GetOptions::new().with_count_only()))).await?;
    Ok(found.as_ref().and_then(|found| found.header()).map_or(0, etcd_client::ResponseHeader::revision))
}

fn watch_ended() -> Failure {
    Failure::Member("the watch has ended".into())
}

fn check_watch_response(message: Option<WatchResponse>) -> Result<WatchResponse, Failure> {
    match message {
        Some(response) if response.canceled() => Err(Failure::of(response.cancel_reason())),
        Some(response) => Ok(response),
        None => Err(watch_ended()),
    }
}

pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    tokio::select! {
        ended = show_until_interrupted(&arguments) => ended,
        _ = tokio::signal::ctrl_c() => Ok(Exit::Done),
    }
}

/// Connects, reads the metrics and opens the watch. It is repeated after a gap, because the members may have changed.
async fn take_first_sample(
    arguments: &Arguments,
    prefix: &[u8],
) -> anyhow::Result<(Members, Vec<Result<Metrics, NoAnswer>>, Watch)> {
    let members = arguments.metrics.open(&arguments.target, arguments.name.as_deref()).await?;
    let (pages, watch) = tokio::join!(read_metrics(&members), Box::pin(Watch::open(&members, prefix)));
    Ok((members, pages.iter().map(parse_metrics).collect(), watch?))
}

async fn show_until_interrupted(arguments: &Arguments) -> anyhow::Result<Exit> {
    let Arguments { interval, prefixes, output, .. } = arguments;
    let grouping = prefixes.grouping();
    let mut running = Some(take_first_sample(arguments, &grouping.prefix).await?);
    let mut begun = Instant::now();
    for number in 0..arguments.count.unwrap_or(u64::MAX) {
        let (members, before, mut watch) = match running.take() {
            Some(running) => running,
            None => match take_first_sample(arguments, &grouping.prefix).await {
                Err(error) if arguments.count.is_some() => return Err(error),
                Err(error) => {
                    terminal::print_error(&format!("{} Retrying.", to_sentences(&error)));
                    tokio::time::sleep(*interval).await;
                    continue;
                }
                Ok(running) => {
                    begun = Instant::now();
                    running
                }
            },
        };
        let mut activity = Activity::default();
        let mut after = Vec::new();
        let end = async {
            sleep_until(begun + *interval).await;
            after = read_metrics(&members).await.iter().map(parse_metrics).collect();
        };
        let gap = watch.count(&mut activity, &grouping, end).await.err();
        let length = std::mem::replace(&mut begun, Instant::now()).elapsed();
        let all = activity.prefixes.sum();
        let loads = after.iter().zip(&before).map(|(after, before)| {
            after
                .as_ref()
                .map(|after| Load::of(after, before.as_ref().unwrap_or(after)))
                .map_err(Clone::clone)
        });
        let frame = Frame {
            time: Timestamp::now(),
            length,
            source: watch.member.clone(),
            gap,
            all,
            prefixes: activity
                .prefixes
                .rows(&grouping.prefix, prefixes.selection(Writes::weight, all.weight())),
            keys: activity.keys.heaviest(MAX_HOT_KEYS),
            members: members.addresses.keys().cloned().zip(loads).collect(),
        };
        running = frame.gap.is_none().then_some((members, after, watch));
        terminal::print(&match terminal::height() {
            _ if output.is_json() => format!("{}\n", frame.json()),
            Some(height) => frame.screen(&arguments.appearance.style(), height, number == 0),
            None => frame.lines(),
        })?;
    }
    Ok(Exit::Done)
}

impl Load {
    fn of(now: &Metrics, before: &Metrics) -> Self {
        let interval = now.since(before);
        let [fsync, commit] = [FSYNC, COMMIT].map(|name| interval.histogram(name, "").quantile(0.99));
        let [watchers, slow_watchers, leads] =
            [WATCHERS, SLOW_WATCHERS, IS_LEADER].map(|name| now.get(name).unwrap_or_default());
        Self {
            is_leader: leads > 0.0,
            fsync,
            commit,
            watchers,
            slow_watchers,
            leases_granted: interval.get(LEASES_GRANTED).unwrap_or_default(),
            sent_bytes: interval.whole(SENT).unwrap_or_default(),
            memory_bytes: now.heap_bytes().unwrap_or_default(),
        }
    }
}

fn latency_cell(seconds: Option<f64>) -> Cell {
    match seconds {
        None => plain_cell("-".to_owned()),
        Some(f64::INFINITY) => (">8s".to_owned(), Ink::Bad),
        Some(seconds) => {
            (format!("{:.0}ms", seconds * 1000.0), if seconds > 0.128 { Ink::Warning } else { Ink::Plain })
        }
    }
}

impl Frame {
    /// Leases granted per second. Every member applies every grant, so the highest count is taken.
    fn leases_granted(&self) -> f64 {
        let most = self
            .members
            .iter()
            .filter_map(|(_, load)| Some(load.as_ref().ok()?.leases_granted))
            .fold(0.0, f64::max);
        most / self.length.as_secs_f64()
    }

    /// A count of the interval, per second. It is rounded up, so that a rare write is not shown as none.
    fn rate(&self, number: u64) -> u64 {
        number
            .saturating_mul(1000)
            .div_ceil(u64::try_from(self.length.as_millis()).unwrap_or(u64::MAX).max(1))
    }

    fn rates(&self, Writes { puts, deletes, bytes }: Writes) -> [u64; 3] {
        [puts, deletes, bytes].map(|number| self.rate(number))
    }

    /// The frame for a terminal, drawn over the previous one. The terminal's last row stays free for the cursor.
    fn screen(&self, style: &Style, height: usize, is_first: bool) -> String {
        let line =
            |text: &str, ink| style.paint(&cut_middle(text, style.width.unwrap_or(usize::MAX), style), ink);
        let [puts, deletes, bytes] = self.rates(self.all);
        let mut above = vec![
            line(&format!("{} UTC, watching {}", self.time.strftime("%T"), self.source), Ink::Faint),
            line(
                &format!(
                    "Per second: {} puts, {} deletes, {}, {:.1} new leases",
                    grouped(puts),
                    grouped(deletes),
                    format_size(bytes),
                    self.leases_granted()
                ),
                Ink::Plain,
            ),
            line(self.gap.as_deref().unwrap_or_default(), Ink::Warning),
        ];
        let member = |(name, load): &(String, Result<Load, NoAnswer>)| match load {
            Ok(load) => {
                let slow = (
                    load.slow_watchers.to_string(),
                    if load.slow_watchers > 0.0 { Ink::Warning } else { Ink::Plain },
                );
                let name = plain_cell(format!("{} {name}", if load.is_leader { '*' } else { ' ' }));
                vec![
                    latency_cell(load.fsync),
                    latency_cell(load.commit),
                    plain_cell(load.watchers.to_string()),
                    slow,
                    plain_cell(format_size(self.rate(load.sent_bytes))),
                    plain_cell(format_size(load.memory_bytes)),
                    name,
                ]
            }
            Err(_) => [
                vec![("no metrics".to_owned(), Ink::Bad)],
                vec![latency_cell(None); 5],
                vec![(format!("  {name}"), Ink::Bad)],
            ]
            .concat(),
        };
        let head = heading_cells(&[
            "FSYNC p99",
            "COMMIT p99",
            "WATCHERS",
            "SLOW",
            "SENT/s",
            "MEMORY",
            "MEMBER (* leader)",
        ]);
        above.extend(table_lines(
            &[head].into_iter().chain(self.members.iter().map(member)).collect::<Vec<_>>(),
            style,
        ));
        // The table of keys has no bars, because whole keys need the width.
        let without_bars = Style { width: Some(0), ..*style };
        let row = |row: &Row<Writes>, bars: &Style| {
            let [puts, deletes, bytes] = self.rates(row.sum);
            vec![
                share_cell(row.sum.weight(), self.all.weight(), bars),
                plain_cell(grouped(puts)),
                plain_cell(grouped(deletes)),
                plain_cell(format_size(bytes)),
                name_cell(row),
            ]
        };
        // The keys get at most half of the remaining rows, and the prefixes the rest.
        let free_rows = height.saturating_sub(above.len() + 5);
        let keys = self.keys.len().min(free_rows / 2);
        let table = |last: &str, rows: &[Row<Writes>], max_rows: usize, bars: &Style| {
            let head = heading_cells(&["SHARE", "PUTS/s", "DELS/s", "BYTES/s", last]);
            let rows: Vec<_> =
                [head].into_iter().chain(rows.iter().take(max_rows).map(|one| row(one, bars))).collect();
            [vec![String::new()], table_lines(&rows, style)].concat()
        };
        let all = [
            above,
            table("PREFIX", &self.prefixes, free_rows - keys, style),
            table("HOTTEST KEYS", &self.keys, keys, &without_bars),
        ]
        .concat();
        let drawn = all
            .iter()
            .take(height.saturating_sub(1))
            .map(|line| ["\x1b[2K", line, "\n"].concat())
            .collect::<String>();
        format!("{}\x1b[H{drawn}\x1b[J", if is_first { "\x1b[2J" } else { "" })
    }

    /// The frame for a pipe. Each line has the time and its kind first, and the name last, for `grep` and `awk`.
    fn lines(&self) -> String {
        let writes = |kind: &str, sum: Writes, rest: &str| {
            let [puts, deletes, bytes] = self.rates(sum);
            format!("{kind} puts/s={puts} deletes/s={deletes} bytes/s={bytes} {rest}")
        };
        let mut all = vec![writes("all", self.all, &format!("leases/s={:.1}", self.leases_granted()))];
        all.extend(self.gap.iter().map(|gap| format!("warning {gap}")));
        for (kind, rows) in [("prefix", &self.prefixes), ("key", &self.keys)] {
            all.extend(
                rows.iter()
                    .filter(|row| row.kind != RowKind::Rest)
                    .map(|row| writes(kind, row.sum, &escaped(&row.prefix))),
            );
        }
        all.extend(self.members.iter().map(|(name, load)| match load {
            Ok(load) => format!(
                "member fsync={} commit={} watchers={} slow={} sent/s={} memory={} {name}",
                latency_cell(load.fsync).0,
                latency_cell(load.commit).0,
                load.watchers,
                load.slow_watchers,
                self.rate(load.sent_bytes),
                load.memory_bytes
            ),
            Err(why) => format!("warning The metrics of {name} cannot be read: {why}. Either it is down, or, with --endpoints, its metrics have another address, which --metrics takes."),
        }));
        let time = format!("{:.0} ", self.time);
        all.iter().map(|line| [&time, line, "\n"].concat()).collect()
    }

    fn json(&self) -> Value {
        let sums =
            |Writes { puts, deletes, bytes }| json!({"puts": puts, "deletes": deletes, "bytes": bytes});
        let key = |row: &Row<Writes>| json!({"key": escaped(&row.prefix), "puts": row.sum.puts, "deletes": row.sum.deletes, "bytes": row.sum.bytes});
        let member = |(name, load): &(String, Result<Load, NoAnswer>)| match load {
            Ok(load) => json!({
                "name": name, "leader": load.is_leader, "watchers": load.watchers, "slowWatchers": load.slow_watchers, "leasesGranted": load.leases_granted,
                "sentBytes": load.sent_bytes, "memoryBytes": load.memory_bytes,
                "fsyncP99Seconds": load.fsync.map(|seconds| seconds.min(f64::MAX)), "commitP99Seconds": load.commit.map(|seconds| seconds.min(f64::MAX)),
            }),
            Err(why) => json!({"name": name, "error": why}),
        };
        json!({
            "time": self.time,
            "seconds": self.length.as_secs_f64(),
            "warning": self.gap,
            "all": sums(self.all),
            "prefixes": self.prefixes.iter().map(|row| row_json(row, sums(row.sum))).collect::<Value>(),
            "hottestKeys": self.keys.iter().map(key).collect::<Value>(),
            "members": self.members.iter().map(member).collect::<Value>(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Position;

    #[test]
    fn a_watch_without_events_is_behind_only_if_it_has_all_keys() {
        for has_all_keys in [true, false] {
            let mut position = Position::new(100, has_all_keys);
            position.last = Some(150);
            let behind = [150, 150, 500, 500].map(|head| position.end_interval(head));
            assert_eq!(behind, [false, false, false, has_all_keys]);
            position.last = Some(160);
            assert!(position.end_interval(500));
        }
    }
}
