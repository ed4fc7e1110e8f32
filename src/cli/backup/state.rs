//! The output about a state in a store: which one was chosen, or why there is none.

use quorate_api::quantity::format_bytes;
use quorate_backup::catalog::Catalog;
use quorate_backup::choose::{Choice, Refusal, Request, Target, timelines_of_cluster};
use quorate_backup::inspect::Snapshot;
use quorate_backup::jobs::location::Location;
use quorate_backup::rebuild::RebuildError;
use quorate_backup::timeline::Stretch;
use quorate_report::backup::fetched::Summary;

use super::time::format_utc;
use super::timeline::{RESTORABLE_HEADING, describe_window};
use crate::output::Output;
use crate::problem::Problem;
use crate::terminal;

pub(super) const UNDER_ALARM: &str = "was taken under the alarm CORRUPT, so its data may be wrong";
/// The most ranges of revisions that a refusal names.
const MAX_NAMED_RANGES: usize = 10;

/// The named file, or the newest backup.
pub(crate) async fn named_or_newest(place: &Location, request: &Request) -> anyhow::Result<String> {
    if let Some(name) = &place.name {
        return Ok(name.clone());
    }
    let (catalog, choice) = place.try_choose(request).await?;
    Ok(choice.map_err(|refusal| explain_refusal(place, &catalog, request, refusal))?.file)
}

/// Turns a refusal into an error that also names what can be restored instead.
pub(crate) fn explain_refusal(
    place: &Location,
    catalog: &Catalog,
    request: &Request,
    refusal: Refusal,
) -> anyhow::Error {
    let restorable_ranges = || {
        let mut timelines = timelines_of_cluster(catalog, request).unwrap_or_default();
        if let Refusal::SeveralIds(ids) = &refusal {
            timelines.retain(|timeline| ids.contains(&timeline.id));
        }
        let stretches: Vec<Stretch> = timelines.iter().flat_map(|timeline| timeline.stretches()).collect();
        let described = |stretch: &Stretch| {
            let id = if timelines.len() > 1 {
                format!(" of {}", stretch.timeline.describe())
            } else {
                String::new()
            };
            format!("{}{id}", describe_window(&stretch.window))
        };
        let earlier = stretches.len().saturating_sub(MAX_NAMED_RANGES);
        let shown: Vec<String> = stretches.iter().skip(earlier).map(described).collect();
        format!("{RESTORABLE_HEADING}: {}{}.", if earlier > 0 { "…, " } else { "" }, shown.join(", "))
    };
    let here = place.here();
    let restorable_ranges = restorable_ranges();
    match refusal {
        Refusal::Empty => empty_store_error(place),
        Refusal::Changes(error @ RebuildError::Unwatched(_)) => Problem::Other(error.to_string()).into(),
        Refusal::Changes(error) => error.into(),
        Refusal::NotKept(_) | Refusal::AfterEnd { .. } => {
            Problem::Other(format!("{refusal}. {restorable_ranges}")).into()
        }
        Refusal::SeveralIds(_) => Problem::Usage(format!("{here}: {refusal}. {restorable_ranges}")).into(),
        Refusal::OnlyOthers { .. }
        | Refusal::SeveralClusters(_)
        | Refusal::SeveralFiles(_)
        | Refusal::Tie(_)
        | Refusal::UnderAlarm(_)
        | Refusal::Future(_) => Problem::Usage(format!("{here}: {refusal}")).into(),
    }
}

/// Opens the snapshot of the state that the request means; its temporary file is already unlinked. With JSON output nothing
/// is printed, because a Pod's log mixes standard error into the output. `alternative` is a sentence for a revision that the store lacks.
pub(crate) async fn fetch_snapshot(
    place: &Location,
    request: &Request,
    output: Output,
    alternative: Option<&str>,
) -> anyhow::Result<(Snapshot, Choice)> {
    let (catalog, choice) = place.try_choose(request).await?;
    let choice = choice.map_err(|refusal| {
        let lacks_revision = matches!((request.target, &refusal), (Target::Revision(_), Refusal::NotKept(_)));
        let error = explain_refusal(place, &catalog, request, refusal);
        match alternative {
            Some(alternative) if lacks_revision => Problem::Other(format!("{error} {alternative}")).into(),
            Some(_) | None => error,
        }
    })?;
    if choice.revision.is_some() && !output.is_json() {
        terminal::print(&format!("{}.\n", describe_choice(place, &choice, request)))?;
    } else if place.name.is_none() && request.file.is_none() && !output.is_json() {
        terminal::print(&format!("{} is the newest.\n", describe_choice(place, &choice, request)))?;
    }
    Ok((place.open_state(&choice).await?, choice))
}

/// The path of the snapshot, or the revision and where it comes from.
pub(super) fn describe_choice(place: &Location, choice: &Choice, request: &Request) -> String {
    let file = place.store.place(&choice.file);
    let Some(revision) = choice.revision else { return file };
    let more = match request.target {
        Target::Time(time) => format!(", as at {} UTC", format_utc(time)),
        Target::Latest | Target::Newest => ", the last one that is kept".to_owned(),
        Target::Backup | Target::Revision(_) => String::new(),
    };
    format!("Revision {revision}{more}, from {file}")
}

/// A hint that later revisions can be restored, if the user has named only a file and so would miss them.
pub(super) fn describe_later_state(choice: &Choice, request: &Request) -> Option<String> {
    let later = Some(choice.later).filter(|later| *later > 0 && request.target == Target::Backup)?;
    let revisions = if later == 1 { "revision is" } else { "revisions are" };
    Some(format!("{later} later {revisions} kept: ask for `latest` to get all."))
}

/// A sentence about revisions that the store knows of, if the last state that can be restored lacks them.
pub(super) fn describe_gap(catalog: &Catalog, choice: &Choice, request: &Request) -> Option<String> {
    if !request.target.is_last_state() {
        return None;
    }
    let (timeline, backup) = catalog.holder(&choice.file)?;
    let last = choice.revision.or(backup.revision())?;
    let highest = timeline.highest();
    (highest > last).then(|| {
        format!(
            "etcd has reached revision {highest}, but the changes after revision {last} are missing in the store, or were rolled back."
        )
    })
}

pub(super) fn empty_store_error(place: &Location) -> anyhow::Error {
    Problem::Other(format!("{} has no snapshots", place.here())).into()
}

pub(super) fn describe_state(Snapshot { contents, bytes, metadata, .. }: &Snapshot) -> String {
    describe_contents(contents.revision, contents.keys(), *bytes, metadata.corrupt_alarm)
}

pub(super) fn describe_contents(revision: i64, keys: usize, bytes: u64, corrupt_alarm: bool) -> String {
    let alarm = if corrupt_alarm { format!(" It {UNDER_ALARM}.") } else { String::new() };
    let details =
        format!("{}, {}.{alarm}", quorate_report::counted_plainly(keys, "key"), format_bytes(bytes));
    Summary { revision, details }.to_string()
}
