//! `history --prefix`: what has happened below a prefix. etcd's own history comes first, and a continuous backup adds the times and
//! what etcd has compacted.

use jiff::Timestamp;
use quorate_backup::choose::{Request, timelines_of_cluster};
use quorate_backup::jobs::location::Location;
use quorate_backup::stored_changes::{StoredChange, StoredChanges};
use quorate_diagnosis::prefix_history::{PrefixHistory, Row};
use quorate_etcd::key::escaped;
use quorate_report::grouped;
use serde_json::{Value, json};

use super::screen::{format_paragraph, heading_cells, plain_cell, table_lines};
use super::source::Source;
use crate::backup::state::{explain_refusal, named_or_newest};
use crate::backup::time::format_utc;
use crate::reach::Members;
use crate::style::{Ink, Style};

const NEEDS_ROOT: &str = "A prefix is searched in a snapshot, which needs the role root. Log in as root, or read only backups, with --from instead of the cluster";

pub(super) struct Changes {
    history: PrefixHistory,
    /// The time of the first change in each row, as far as the store was read.
    times: Vec<Option<i64>>,
    /// Changes up to this revision are not kept.
    known_after: Option<i64>,
    /// Why only etcd's own history is shown.
    store_error: Option<String>,
}

pub(super) async fn read_all_changes(
    mut history: PrefixHistory,
    members: Option<&Members>,
    place: Option<&Location>,
    request: &Request,
) -> anyhow::Result<Changes> {
    let directory = place.filter(|place| place.name.is_none());
    let database = match (members, place) {
        (Some(members), _) => Some(Source::snapshot(members, NEEDS_ROOT).await?),
        (None, Some(place)) if directory.is_none() => {
            Some(Source::backup(place, &named_or_newest(place, request).await?).await?)
        }
        (None, _) => None,
    };
    let known_after =
        database.map(|database| database.read(|file| history.add_database(file))).transpose()?;
    let mut changes = Changes { history, times: Vec::new(), known_after, store_error: None };
    if let Some(place) = directory
        && let Err(error) = changes.add_stored(place, members, request).await
    {
        if members.is_none() {
            return Err(error);
        }
        changes.store_error = Some(format!("{error:#}"));
    }
    Ok(changes)
}

fn row_label(row: &Row) -> &'static str {
    if row.is_deletion { "deleted" } else { "written" }
}

impl Changes {
    async fn add_stored(
        &mut self,
        place: &Location,
        members: Option<&Members>,
        request: &Request,
    ) -> anyhow::Result<()> {
        let Self { history, times, known_after, .. } = self;
        let id = members.and_then(|members| members.head().ok()).map(|(id, _)| id.to_string());
        if let Some(id) = &id {
            let newest = history.rows.first().map(|row| row.first_revision);
            place.wait_for_revision(request, id, newest.max(*known_after).unwrap_or_default()).await?;
        }
        let catalog = place.catalog_for(request).await?;
        let all = timelines_of_cluster(&catalog, request)
            .map_err(|refusal| explain_refusal(place, &catalog, request, refusal))?;
        // After a restore the cluster has another ID, and the later changes in the old timeline do not apply to it.
        let Some(timeline) =
            all.into_iter().rfind(|timeline| id.as_ref().is_none_or(|id| *id == timeline.id))
        else {
            return Ok(());
        };
        let mut stored = StoredChanges::new(&place.store, timeline);
        let until = known_after.or_else(|| stored.last_revision()).unwrap_or_default();
        let add = |change: StoredChange| {
            history.add(change.revision, &change.key, change.is_deletion);
            history.is_full.then_some(())
        };
        stored.find_backwards((0, until), add).await?;
        *known_after = stored.stretch_with(until).map(|stretch| stretch.window.first).or(*known_after);
        for row in &history.rows {
            times.push(stored.time_of(row.first_revision).await?);
        }
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.history.rows.is_empty()
    }

    fn rows(&self) -> impl Iterator<Item = (&Row, Option<i64>)> {
        self.history.rows.iter().zip(self.times.iter().copied().chain(std::iter::repeat(None)))
    }

    pub(super) fn as_json(&self, prefix: &[u8]) -> Value {
        let row = |(row, time): (&Row, Option<i64>)| {
            json!({
                "firstRevision": row.first_revision,
                "lastRevision": row.last_revision,
                "change": row_label(row),
                "count": row.changes,
                "firstKey": escaped(&row.key),
                "time": time.and_then(|time| Timestamp::from_millisecond(time).ok()),
            })
        };
        json!({"prefix": escaped(prefix), "changes": self.rows().map(row).collect::<Value>(), "more": self.history.is_full, "backupError": self.store_error})
    }

    pub(super) fn as_text(&self, style: &Style) -> String {
        let has_times = self.times.iter().any(Option::is_some);
        let unused = |why: &String| format!("The backup is not used: {}.", why.trim_end_matches('.'));
        let mut notes = Vec::from_iter(self.store_error.as_ref().map(unused));
        if self.is_empty() {
            notes.push("No change below this prefix is kept.".to_owned());
        }
        if self.history.is_full {
            notes.push("There are earlier changes: raise --limit.".to_owned());
        } else if let Some(revision @ 2..) = self.known_after {
            notes.push(format!("Changes up to revision {} are not kept.", grouped(revision)));
        }
        if self.is_empty() {
            return format_paragraph(&notes.join(" "), style);
        }
        if !has_times && self.store_error.is_none() {
            notes.push("Only a continuous backup has the times.".to_owned());
        }
        let cells = |(row, time): (&Row, Option<i64>)| {
            let cells = [
                plain_cell(time.map_or_else(|| "?".to_owned(), format_utc)),
                plain_cell(grouped(row.first_revision)),
                plain_cell(grouped(row.changes)),
                (row_label(row).to_owned(), if row.is_deletion { Ink::Warning } else { Ink::Plain }),
                plain_cell(escaped(&row.key)),
            ];
            cells.into_iter().skip(usize::from(!has_times)).collect()
        };
        let head = heading_cells(&["TIME (UTC)", "FROM REVISION", "KEYS", "CHANGE", "FIRST KEY"])
            .split_off(usize::from(!has_times));
        let table = table_lines(&[head].into_iter().chain(self.rows().map(cells)).collect::<Vec<_>>(), style)
            .join("\n");
        if notes.is_empty() {
            format!("{table}\n")
        } else {
            format!("{table}\n\n{}", format_paragraph(&notes.join(" "), style))
        }
    }
}
