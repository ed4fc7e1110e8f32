//! Answers which state a user means, for every command, EtcdRestore, `startFrom` and restore test.
//!
//! **Invariants:**
//! - The answer is a snapshot's file and a revision. Asked for these two again, the store returns the same state, or none.
//! - A time is answered only if it is known that all changes until then are kept.
//! - Where several clusters or timelines could be meant, none is chosen.
//! - A snapshot from a tie between members, or an unverified one from under the alarm CORRUPT, is used only by its name.

use std::collections::BTreeSet;

use crate::catalog::Catalog;
use crate::change_log::Piece;
use crate::rebuild::RebuildError;
use crate::recovery_chain::Missing;
use crate::replay::{Replay, ReplayEnd};
use crate::store::Store;
use crate::timeline::{Backup, PIECE_SPAN, SECOND, Stretch, Timeline};

/// A restore raises the revision by this unless a user names one. So a cluster with a lower revision may have begun empty.
pub const REVISION_BUMP: i64 = 1_000_000_000;
/// The least that a restore adds if a user names the revision, because the cluster may have gone beyond the highest known one.
const MIN_BUMP: i64 = 100_000;
/// How many milliseconds the clock that named a backup may be ahead of this machine's.
const MAX_CLOCK_SKEW: i64 = 600 * SECOND;

/// Which state of a timeline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Target {
    /// The state of the named snapshot, or of the newest one.
    #[default]
    Backup,
    /// The last state that is stored.
    Latest,
    /// What a restore takes if the user names no state: the last one that is stored. Unlike [`Self::Latest`], it is not chosen beside
    /// snapshots of other tools, which may be newer.
    Newest,
    /// The state at a time, in milliseconds since 1970.
    Time(i64),
    Revision(i64),
}

impl Target {
    /// Whether the state includes all changes that are stored.
    pub fn is_last_state(self) -> bool {
        matches!(self, Self::Latest | Self::Newest)
    }

    fn is_time_or_revision(self) -> bool {
        matches!(self, Self::Time(_) | Self::Revision(_))
    }
}

/// What a user has asked for, and what is known of the cluster that gets the data.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// Name of the cluster whose backups are used.
    pub cluster: Option<String>,
    pub cluster_id: Option<String>,
    /// The snapshot to begin with.
    pub file: Option<String>,
    pub target: Target,
    /// Name and current ID of the cluster that gets the data. They are the defaults for what the user has not named.
    pub for_cluster: Option<String>,
    pub for_cluster_id: Option<String>,
    /// Namespace of the cluster that gets the data, which distinguishes it from a rehearsal or another cluster of that name.
    pub for_namespace: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Choice {
    /// The snapshot.
    pub file: String,
    /// Not known for a snapshot of another tool.
    pub cluster_id: Option<String>,
    /// The revision to which the changes lead; `None` for the snapshot's own.
    pub revision: Option<i64>,
    pub pieces: Vec<Piece>,
    /// A time at which etcd had this state, as far as names and notes show. The last file may have later changes: see [`time_of_state`].
    pub time: Option<i64>,
    /// Number of later revisions that are kept.
    pub later: i64,
}

/// Why no state is chosen.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error("it has no backups")]
    Empty,
    #[error("it has no backups of {wanted}, only of {}", .others.join(", "))]
    OnlyOthers { wanted: String, others: Vec<String> },
    #[error("it has backups of several clusters ({}): name one with --cluster, or cluster in a manifest", .0.join(", "))]
    SeveralClusters(Vec<String>),
    #[error("it has several snapshots whose names do not say their cluster, such as {0}: name one file")]
    SeveralFiles(String),
    #[error("the backups of several cluster IDs could be meant ({}): name one with --cluster-id, or in a manifest with clusterID, which replaces orEmpty", .0.join(", "))]
    SeveralIds(Vec<String>),
    #[error(
        "{0} is dated in the future, so the newest backup is not known: check the clocks, and name one file"
    )]
    Future(String),
    #[error(
        "{0} was made while the members' data differed, so it may have the wrong ones: make a new backup, or name this file or an earlier one, with the time latest for the changes after it. In a manifest, file replaces orEmpty"
    )]
    Tie(String),
    #[error(
        "{0} was taken under the alarm CORRUPT and no other member has compared it, so its data may be wrong: make a new backup, or name this file or an earlier one, with the time latest for the changes after it. In a manifest, file replaces orEmpty"
    )]
    UnderAlarm(String),
    #[error("that point in time cannot be restored: {0}")]
    NotKept(Missing),
    /// The time is after the last one that is known, at which etcd had this revision.
    #[error(
        "that point in time cannot be restored: it is not known what etcd did after revision {revision}. Name that revision, an earlier time, or latest"
    )]
    AfterEnd { revision: i64, until: i64 },
    #[error(transparent)]
    Changes(#[from] RebuildError),
}

impl Request {
    /// Makes a request that names no time, revision or file ask for the newest state. `file_in_path` is a file in the store's path or URL.
    #[must_use]
    pub fn or_newest(self, file_in_path: Option<&str>) -> Self {
        let names_no_state = self.target == Target::Backup && self.file.is_none() && file_in_path.is_none();
        if names_no_state { Self { target: Target::Newest, ..self } } else { self }
    }

    /// Whether the request may need the manifests of the cluster with this name.
    pub fn concerns(&self, cluster: &str) -> bool {
        let own = [&self.cluster, &self.for_cluster].into_iter().flatten().any(|name| name == cluster);
        own || self.cluster.is_none()
    }

    /// Whether the request is for the newest state, and names neither a file nor a cluster ID.
    pub(crate) fn is_open(&self) -> bool {
        self.file.is_none() && self.cluster_id.is_none() && !self.target.is_time_or_revision()
    }

    /// Whether a timeline is of the namespace that gets the data; `None` if one of them is not known.
    fn is_in_namespace(&self, timeline: &Timeline) -> Option<bool> {
        Some(self.for_namespace.as_deref()? == timeline.namespace()?)
    }

    /// Whether a timeline is of the cluster that gets the data, as far as that is known.
    pub(crate) fn is_for(&self, timeline: &Timeline) -> bool {
        self.for_cluster.as_ref() == Some(&timeline.cluster) && self.is_in_namespace(timeline) != Some(false)
    }

    /// The revisions of a timeline whose changes the request needs besides the recent ones: above the first number, up to the second.
    pub(crate) fn older_changes(&self, timeline: &Timeline) -> Option<(i64, i64)> {
        let revisions = || timeline.backups.iter().filter_map(|backup| Some((backup.revision()?, backup)));
        let named = match &self.file {
            Some(file) => Some(revisions().find(|(_, backup)| backup.file == *file)?.0),
            None => None,
        };
        match self.target {
            Target::Backup => None,
            Target::Latest | Target::Newest => Some((named?, i64::MAX)),
            Target::Revision(revision) => {
                let bases = revisions().filter(|(at, _)| *at <= revision);
                let (base, _) = bases.max_by_key(|(at, backup)| (backup.proven, *at))?;
                Some((named.unwrap_or(base), revision))
            }
            Target::Time(time) => {
                revisions().find(|(_, backup)| backup.reached() <= time)?;
                let after = named.unwrap_or_else(|| timeline.recent_revision(time));
                let next =
                    revisions().find(|(at, backup)| *at > after && backup.made > time + MAX_CLOCK_SKEW);
                Some((after, next.map_or(i64::MAX, |(at, _)| at)))
            }
        }
    }
}

/// Chooses the state. The store is read only for a time, to find its revision.
pub async fn choose_state(
    store: &Store,
    catalog: &Catalog,
    request: &Request,
    now: i64,
) -> Result<Choice, Refusal> {
    if let Some(file) = &request.file
        && !request.target.is_time_or_revision()
        && catalog.holder(file).is_none()
    {
        return Ok(Choice { file: file.clone(), ..Choice::default() });
    }
    let timelines = timelines_of_cluster(catalog, request)?;
    let is_base =
        |(_, backup): &(i64, &Backup)| request.file.as_ref().is_none_or(|file| *file == backup.file);
    let mut stretches: Vec<Stretch> = timelines.iter().flat_map(|timeline| timeline.stretches()).collect();
    for stretch in &mut stretches {
        stretch.bases.retain(is_base);
    }
    stretches.retain(|stretch| !stretch.bases.is_empty());
    let (stretch, revision, time) = match request.target {
        Target::Revision(revision) => (with_revision(&stretches, revision)?, revision, None),
        Target::Time(time) => {
            let stretch = at_time(&stretches, request, time)?;
            (stretch, revision_at(store, stretch, time).await?, Some(time))
        }
        Target::Backup | Target::Latest | Target::Newest => {
            let Some((timeline, backup)) = named_or_newest(catalog, &timelines, request, now)? else {
                return only_foreign(catalog);
            };
            let of_timeline = stretches.iter().filter(|stretch| stretch.timeline.id == timeline.id);
            let of_timeline = of_timeline.filter(|stretch| request.file.is_some() || !stretch.is_superseded);
            let not_lagging = of_timeline
                .clone()
                .filter(|stretch| !of_timeline.clone().any(|other| stretch.lags_behind(other)));
            let latest = not_lagging.max_by_key(|stretch| (stretch.window.at, stretch.window.last));
            // The newest backup is in no stretch if it lacks its manifest.
            let is_newest =
                |stretch: &&Stretch| backup.manifest.is_some() || stretch.window.at >= backup.made;
            if request.target.is_last_state()
                && let Some(stretch) = latest.filter(is_newest)
            {
                (stretch, stretch.window.last, Some(stretch.window.at))
            } else {
                return Ok(whole_snapshot(timeline, check_undisputed(backup, request)?, of_timeline));
            }
        }
    };
    let (after, base) = stretch.base_for(revision).ok_or(Refusal::NotKept(Missing::TooEarly))?;
    let is_snapshot = revision == after && request.target.is_last_state();
    Ok(Choice {
        file: check_undisputed(base, request)?.file.clone(),
        cluster_id: Some(stretch.timeline.id.clone()),
        // A file that is named without a revision can be restored without its manifest.
        revision: (!is_snapshot || request.target == Target::Latest).then_some(revision),
        pieces: stretch.between(after, revision),
        time: if is_snapshot { time.max(Some(base.reached())) } else { time },
        later: stretch.window.last - revision,
    })
}

/// A time at which etcd had the chosen state, and so no earlier than its last write. `None` if none is known.
pub async fn time_of_state(store: &Store, choice: &Choice) -> Result<Option<i64>, RebuildError> {
    let (Some(time), Some(revision), Some(piece)) = (choice.time, choice.revision, choice.pieces.last())
    else {
        return Ok(choice.time);
    };
    let mut replay = Replay::new(piece.revisions.start() - 1, BTreeSet::new(), ReplayEnd::Revision(revision));
    replay.add(&piece.name, &store.read(&piece.name).await?, |_| Ok(()))?;
    let (seen_at, unwatched_since) = replay.seen;
    // A follower that is catching up sees a change when etcd may have long gone on.
    let is_known = seen_at <= time || unwatched_since == 0;
    Ok(is_known.then_some(time.max(seen_at)))
}

/// The highest revision that the chosen cluster, or the one that gets its data, is known to have had in any timeline.
pub fn highest_revision(catalog: &Catalog, request: &Request, choice: &Choice) -> i64 {
    let chosen = catalog.holder(&choice.file).map(|(timeline, _)| &timeline.cluster);
    let names = [chosen, request.for_cluster.as_ref()];
    let own = catalog.timelines.iter().filter(|timeline| names.contains(&Some(&timeline.cluster)));
    own.map(Timeline::highest).max().unwrap_or_default()
}

/// The revision at which a restored cluster starts. `None` if that is too high.
pub fn first_revision(highest_known: i64, named: Option<i64>) -> Option<i64> {
    match named {
        None => highest_known.checked_add(REVISION_BUMP),
        Some(named) => Some(highest_known.checked_add(MIN_BUMP)?.max(named)),
    }
}

/// The last timeline of the same cluster with a higher revision, if the chosen one may have begun empty and the user has not named it.
pub fn passed_over<'a>(catalog: &'a Catalog, request: &Request, choice: &Choice) -> Option<&'a Timeline> {
    let holder = catalog.holder(&choice.file);
    let (chosen, _) = holder.filter(|(chosen, _)| request.is_open() && chosen.highest() < REVISION_BUMP)?;
    catalog
        .timelines
        .iter()
        .rfind(|other| other.cluster == chosen.cluster && other.highest() > chosen.highest())
}

/// Refuses a snapshot that may have wrong data, unless it is named. An earlier one is not chosen instead, since that would silently lose writes.
fn check_undisputed<'a>(backup: &'a Backup, request: &Request) -> Result<&'a Backup, Refusal> {
    if request.file.is_some() {
        return Ok(backup);
    }
    if backup.is_from_tie() {
        return Err(Refusal::Tie(backup.file.clone()));
    }
    let is_under_alarm =
        backup.manifest.as_ref().is_some_and(|manifest| manifest.corrupt_alarm == Some(true));
    if is_under_alarm && !backup.proven {
        return Err(Refusal::UnderAlarm(backup.file.clone()));
    }
    Ok(backup)
}

/// The choice of a snapshot without changes after it.
fn whole_snapshot<'a>(
    timeline: &Timeline,
    backup: &Backup,
    mut stretches: impl Iterator<Item = &'a Stretch<'a>>,
) -> Choice {
    let stretch = stretches.find(|stretch| stretch.bases.iter().any(|(_, base)| base.file == backup.file));
    let later = stretch.zip(backup.revision()).map_or(0, |(stretch, own)| stretch.window.last - own);
    let file = backup.file.clone();
    let cluster_id = Some(timeline.id.clone());
    Choice { file, cluster_id, time: Some(backup.reached()), later, ..Choice::default() }
}

/// The choice in a store without backups of Quorate: the snapshot of another tool, if there is exactly one.
fn only_foreign(catalog: &Catalog) -> Result<Choice, Refusal> {
    match catalog.foreign.as_slice() {
        [] => Err(Refusal::Empty),
        [file] => Ok(Choice { file: file.name.clone(), ..Choice::default() }),
        [.., file] => Err(Refusal::SeveralFiles(file.name.clone())),
    }
}

/// The timelines of the one cluster that is meant, in the order of the catalog.
pub fn timelines_of_cluster<'a>(
    catalog: &'a Catalog,
    request: &Request,
) -> Result<Vec<&'a Timeline>, Refusal> {
    let mut all: Vec<&Timeline> = catalog.timelines.iter().filter(|one| !one.backups.is_empty()).collect();
    let names = |all: &[&Timeline]| -> Vec<String> {
        all.iter().map(|one| one.cluster.clone()).collect::<BTreeSet<_>>().into_iter().collect()
    };
    if let Some(wanted) = &request.cluster {
        let others = names(&all);
        all.retain(|timeline| timeline.cluster == *wanted);
        if all.is_empty() && !others.is_empty() {
            return Err(Refusal::OnlyOthers { wanted: wanted.clone(), others });
        }
    }
    if let Some(id) = &request.cluster_id {
        let others = all.iter().map(|one| one.id.clone()).collect();
        all.retain(|timeline| timeline.id.eq_ignore_ascii_case(id));
        if all.is_empty() {
            return Err(Refusal::OnlyOthers { wanted: format!("the cluster ID {id}"), others });
        }
    }
    let is_own = |timeline: &&Timeline| Some(&timeline.cluster) == request.for_cluster.as_ref();
    if let Some(file) = &request.file {
        let others = all.iter().map(|one| format!("{}-{}", one.cluster, one.id)).collect();
        all.retain(|timeline| timeline.backups.iter().any(|backup| backup.file == *file));
        if all.is_empty() {
            return Err(Refusal::OnlyOthers { wanted: format!("the name {file}"), others });
        }
    } else if all.iter().any(is_own) {
        all.retain(is_own);
    } else if let Some(file) = catalog.foreign.last()
        && request.cluster.is_none()
        && request.cluster_id.is_none()
        && !all.is_empty()
        && matches!(request.target, Target::Backup | Target::Newest)
    {
        return Err(Refusal::SeveralFiles(file.name.clone()));
    }
    match names(&all) {
        names if names.len() > 1 => Err(Refusal::SeveralClusters(names)),
        _ => Ok(all),
    }
}

/// The named backup; else the newest one of the cluster's current timeline, or of the last one if no other competes with it.
fn named_or_newest<'a>(
    catalog: &'a Catalog,
    timelines: &[&'a Timeline],
    request: &Request,
    now: i64,
) -> Result<Option<(&'a Timeline, &'a Backup)>, Refusal> {
    if let Some(file) = &request.file {
        return Ok(catalog.holder(file));
    }
    let current = timelines.iter().find(|one| Some(&one.id) == request.for_cluster_id.as_ref());
    let Some(&timeline) = current.or(timelines.last()) else { return Ok(None) };
    // The last timeline may be a cluster that was recreated empty by accident, or one of the same name in another namespace.
    let competes = |other: &&Timeline| match [timeline, other].map(|one| request.is_in_namespace(one)) {
        [Some(true), Some(false)] => false,
        [Some(false), Some(true)] => true,
        _ => {
            let began_empty = timeline.highest() < REVISION_BUMP.min(other.highest());
            other.id != timeline.id && (began_empty || Some(other.last_seen() - SECOND) >= timeline.began())
        }
    };
    let competitors: Vec<&Timeline> = timelines.iter().copied().filter(competes).collect();
    if current.is_none() && !competitors.is_empty() {
        return Err(several_ids_refusal(competitors.into_iter().chain([timeline])));
    }
    let Some(backup) = timeline.backups.last() else { return Ok(None) };
    if backup.made > now + MAX_CLOCK_SKEW && (timelines.len() > 1 || timeline.backups.len() > 1) {
        return Err(Refusal::Future(backup.file.clone()));
    }
    Ok(Some((timeline, backup)))
}

fn several_ids_refusal<'a>(timelines: impl Iterator<Item = &'a Timeline>) -> Refusal {
    let ids: BTreeSet<String> = timelines.map(|timeline| timeline.id.clone()).collect();
    Refusal::SeveralIds(ids.into_iter().collect())
}

/// The newest of the stretches, if all are of one timeline. An older one has a history that was abandoned.
fn newest_of_one_timeline<'a, 'b>(found: &[&'a Stretch<'b>]) -> Result<Option<&'a Stretch<'b>>, Refusal> {
    let newest = found.iter().copied().max_by_key(|stretch| stretch.window.at);
    if newest.is_some_and(|newest| found.iter().any(|other| other.timeline.id != newest.timeline.id)) {
        return Err(several_ids_refusal(found.iter().map(|stretch| stretch.timeline)));
    }
    Ok(newest)
}

fn with_revision<'a, 'b>(stretches: &'a [Stretch<'b>], revision: i64) -> Result<&'a Stretch<'b>, Refusal> {
    let found: Vec<&Stretch> = stretches.iter().filter(|stretch| stretch.has(revision)).collect();
    newest_of_one_timeline(&found)?.ok_or_else(|| {
        let before =
            stretches.iter().filter(|one| one.window.last < revision).max_by_key(|one| one.window.last);
        let Some(timeline) = before.map(|before| before.timeline) else {
            return if stretches.is_empty() { Refusal::Empty } else { Refusal::NotKept(Missing::TooEarly) };
        };
        Refusal::NotKept(match timeline {
            _ if revision > timeline.highest() => Missing::TooLate,
            _ if timeline.is_followed() => Missing::Gap,
            _ => Missing::NoChanges,
        })
    })
}

/// The stretch of the timeline that served at a time.
fn at_time<'a, 'b>(
    stretches: &'a [Stretch<'b>],
    request: &Request,
    time: i64,
) -> Result<&'a Stretch<'b>, Refusal> {
    let begun = || stretches.iter().filter(|stretch| stretch.window.since <= time);
    let mut found: Vec<&Stretch> = begun().filter(|stretch| time <= stretch.window.at).collect();
    let has_current_id = |stretch: &&Stretch| Some(&stretch.timeline.id) == request.for_cluster_id.as_ref();
    if found.iter().any(has_current_id) {
        found.retain(has_current_id);
    }
    // If no stretch reaches that time, the last change file of the newest one may still cover it.
    match newest_of_one_timeline(&found)?.or_else(|| begun().max_by_key(|stretch| stretch.window.at)) {
        None if stretches.is_empty() => Err(Refusal::Empty),
        None => Err(Refusal::NotKept(Missing::TooEarly)),
        Some(stretch) if time > stretch.window.at && !stretch.timeline.is_followed() => {
            Err(Refusal::NotKept(Missing::NoChanges))
        }
        Some(stretch) => Ok(stretch),
    }
}

/// etcd's revision at a time, from the few change files around that time.
async fn revision_at(store: &Store, stretch: &Stretch<'_>, time: i64) -> Result<i64, Refusal> {
    let last = stretch.window.last;
    let until = stretch.window.at;
    if time > until + PIECE_SPAN {
        return Err(Refusal::AfterEnd { revision: last, until });
    }
    let earlier_bases = stretch.bases.iter().filter(|(_, backup)| backup.reached() <= time);
    let after =
        earlier_bases.map(|(revision, _)| *revision).max().ok_or(Refusal::NotKept(Missing::TooEarly))?;
    let pieces = stretch.between(after, last);
    let begun_count = pieces.iter().take_while(|piece| piece.begins <= time).count();
    if pieces.iter().skip(begun_count).any(|piece| piece.begins <= time) {
        return Err(Refusal::NotKept(Missing::Twice));
    }
    // The time in a name is cut to the second.
    let first = pieces.iter().take(begun_count).rposition(|piece| piece.begins + SECOND <= time).unwrap_or(0);
    let before = first.checked_sub(1).and_then(|before| pieces.get(before));
    let start_revision = before.map_or(after, |piece| *piece.revisions.end());
    let mut replay = Replay::new(start_revision, BTreeSet::new(), ReplayEnd::Time(time));
    for piece in pieces.iter().take(begun_count + 1).skip(first) {
        let bytes = store.read(&piece.name).await.map_err(RebuildError::from)?;
        replay.add(&piece.name, &bytes, |_| Ok(()))?;
    }
    if replay.passed || time <= until {
        Ok(replay.revision)
    } else {
        Err(Refusal::AfterEnd { revision: last, until })
    }
}
