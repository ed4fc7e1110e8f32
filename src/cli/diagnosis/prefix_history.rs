//! `history --prefix`: what has happened below a prefix. etcd's own history comes first, and a continuous backup adds the times and
//! what etcd has compacted.

use jiff::Timestamp;
use quorate_backup::choose::{Request, timelines};
use quorate_backup::jobs::location::Location;
use quorate_backup::stored_changes::{StoredChange, StoredChanges};
use quorate_diagnosis::prefix_history::{PrefixHistory, Row};
use quorate_etcd::key::escaped;
use quorate_report::grouped;
use serde_json::{Value, json};

use super::screen::{headings, lines, paragraph, plain};
use super::source::Source;
use crate::backup::state::{newest, refused};
use crate::backup::time::utc;
use crate::reach::Members;
use crate::style::{Ink, Style};

const NEEDS_ROOT: &str = "A prefix is searched in a snapshot, which needs the role root. Log in as root, or read only backups, with --from instead of the cluster";

pub(super) struct Changes {
    history: PrefixHistory,
    /// The time of the first change in each row.
    times: Vec<Option<i64>>,
    /// Earlier changes are not kept.
    known_after: i64,
}

pub(super) async fn read(
    mut history: PrefixHistory,
    members: Option<&Members>,
    place: Option<&Location>,
    request: &Request,
) -> anyhow::Result<Changes> {
    let directory = place.filter(|place| place.name.is_none());
    let mut known_after = match (members, place) {
        (Some(members), _) => {
            Some(Source::snapshot(members, NEEDS_ROOT).await?.read(|file| history.add_database(file))?)
        }
        (None, Some(place)) if directory.is_none() => Some(
            Source::backup(place, &newest(place, request).await?)
                .await?
                .read(|file| history.add_database(file))?,
        ),
        (None, _) => None,
    };
    let mut times = Vec::new();
    if let Some(place) = directory {
        let head = members.and_then(|members| members.head().ok());
        let id = head.map(|(id, _)| id.to_string());
        if let Some(id) = &id {
            let newest = history.rows.first().map(|row| row.first_revision);
            place.wait_for_revision(request, id, newest.max(known_after).unwrap_or_default()).await?;
        }
        let catalog = place.catalog_for(request).await?;
        let all =
            timelines(&catalog, request).map_err(|refusal| refused(place, &catalog, request, refusal))?;
        // After a restore the cluster has another ID, and the later changes of the old one have not happened to it.
        if let Some(timeline) =
            all.into_iter().rfind(|timeline| id.as_ref().is_none_or(|id| *id == timeline.id))
        {
            let mut stored = StoredChanges::new(&place.store, timeline);
            let until = known_after.or_else(|| stored.last_revision()).unwrap_or_default();
            let add = |change: StoredChange| {
                history.add(change.revision, &change.key, change.is_deletion);
                history.is_full.then_some(())
            };
            stored.find_backwards((0, until), add).await?;
            known_after = stored.stretch_with(until).map(|stretch| stretch.window.first).or(known_after);
            for row in &history.rows {
                times.push(stored.time_of(row.first_revision).await?);
            }
        }
    }
    times.resize(history.rows.len(), None);
    Ok(Changes { history, times, known_after: known_after.unwrap_or_default() })
}

fn word(row: &Row) -> &'static str {
    if row.is_deletion { "deleted" } else { "written" }
}

impl Changes {
    pub(super) fn is_empty(&self) -> bool {
        self.history.rows.is_empty()
    }

    fn rows(&self) -> impl Iterator<Item = (&Row, Option<i64>)> {
        self.history.rows.iter().zip(self.times.iter().copied())
    }

    pub(super) fn as_json(&self, prefix: &[u8]) -> Value {
        let row = |(row, time): (&Row, Option<i64>)| {
            json!({
                "firstRevision": row.first_revision,
                "lastRevision": row.last_revision,
                "change": word(row),
                "count": row.changes,
                "firstKey": escaped(&row.key),
                "time": time.and_then(|time| Timestamp::from_millisecond(time).ok()),
            })
        };
        json!({"prefix": escaped(prefix), "changes": self.rows().map(row).collect::<Value>(), "more": self.history.is_full})
    }

    pub(super) fn as_text(&self, style: &Style) -> String {
        let has_times = self.times.iter().any(Option::is_some);
        let mut notes = Vec::new();
        if self.is_empty() {
            notes.push("No change below this prefix is kept.".to_owned());
        }
        if self.history.is_full {
            notes.push("There are earlier changes: raise --limit.".to_owned());
        } else if self.known_after > 1 {
            notes.push(format!("Changes up to revision {} are not kept.", grouped(self.known_after)));
        }
        if self.is_empty() {
            return paragraph(&notes.join(" "), style);
        }
        if !has_times {
            notes.push("Only a continuous backup has the times.".to_owned());
        }
        let cells = |(row, time): (&Row, Option<i64>)| {
            let cells = [
                plain(time.map_or_else(|| "?".to_owned(), utc)),
                plain(grouped(row.first_revision)),
                plain(grouped(row.changes)),
                (word(row).to_owned(), if row.is_deletion { Ink::Warning } else { Ink::Plain }),
                plain(escaped(&row.key)),
            ];
            cells.into_iter().skip(usize::from(!has_times)).collect()
        };
        let head = headings(&["TIME (UTC)", "FROM REVISION", "KEYS", "CHANGE", "FIRST KEY"])
            .split_off(usize::from(!has_times));
        let table =
            lines(&[head].into_iter().chain(self.rows().map(cells)).collect::<Vec<_>>(), style).join("\n");
        if notes.is_empty() {
            format!("{table}\n")
        } else {
            format!("{table}\n\n{}", paragraph(&notes.join(" "), style))
        }
    }
}
