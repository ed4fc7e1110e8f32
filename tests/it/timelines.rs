//! Which state a store gives, and which files a schedule deletes, for stores with several histories. The snapshots are empty files:
//! only names, manifests, notes and changes decide.

use quorate_backup::catalog::Catalog;
use quorate_backup::change_log::{LogEntry, Piece, text};
use quorate_backup::choose::{
    Choice, REVISION_BUMP as BUMP, Refusal, Request, Target, choose_state, first_revision, highest_revision,
    passed_over, time_of_state,
};
use quorate_backup::recovery_chain::Missing;
use quorate_backup::retention::Retention;
use quorate_backup::series::Series;
use quorate_backup::store::Store;
use quorate_backup::watch_note::WatchNote;
use quorate_etcd::ClusterId;
use quorate_report::backup::manifest::{Manifest, Parent, beside};
use serde_json::json;

use crate::store_files::{Files, at};

const DAY: i64 = 86_400;

pub(crate) fn main(id: u64) -> Series {
    Series::new("main", ClusterId(id))
}

pub(crate) fn by(id: u64, schedule: &str) -> Series {
    main(id).of_schedule(Some(schedule))
}

impl Files {
    fn backup_in_a_tie(&self, series: &Series, second: i64, revision: i64) -> String {
        let file = self.backup_as(series, second, revision, (false, false));
        let manifest = Manifest { file: file.clone(), revision, tie: true, ..Manifest::default() };
        self.write(&beside(&file), json!(manifest).to_string());
        file
    }

    /// A file with one revision a second. With `since` they were made while nothing watched.
    pub(crate) fn changes(
        &self,
        series: &Series,
        second: i64,
        revisions: std::ops::RangeInclusive<i64>,
        since: Option<i64>,
    ) -> String {
        let Piece { name, .. } = Piece::new(series, revisions.clone(), at(second));
        let change = |(revision, second)| {
            [LogEntry::Time(at(second), since.map_or(0, at)), LogEntry::Put(revision, Vec::new())]
        };
        self.write(&name, text(&revisions.zip(second..).flat_map(change).collect::<Vec<_>>()));
        name
    }

    pub(crate) fn note(&self, series: &Series, second: i64, revision: i64) -> String {
        self.write(
            &WatchNote::name(series),
            json!(WatchNote { revision, until: at(second), unwatched: Vec::new() }).to_string(),
        );
        WatchNote::name(series)
    }

    pub(crate) async fn catalog(&self) -> (Store, Catalog) {
        let store = Store::folder(self.0.path().to_owned());
        let catalog = Catalog::read(&store, |_| true).await.unwrap();
        (store, catalog)
    }

    pub(crate) async fn choose(&self, request: &Request) -> Result<Choice, Refusal> {
        let (store, catalog) = self.catalog().await;
        choose_state(&store, &catalog, request, at(400 * DAY)).await
    }

    /// The cluster ID and the revision.
    async fn state(&self, target: Target) -> Result<(String, i64), Refusal> {
        let choice = self.choose(&asking(target)).await?;
        Ok((choice.cluster_id.unwrap(), choice.revision.unwrap()))
    }

    async fn outdated(&self, series: &Series, retention: Retention) -> Vec<String> {
        let outdated = retention.outdated(&self.catalog().await.1, series, None);
        [outdated.snapshots, outdated.others].concat()
    }
}

pub(crate) fn asking(target: Target) -> Request {
    Request { target, ..Request::default() }
}

fn keep(count: usize) -> Retention {
    Retention { count, ..Retention::default() }
}

/// As v0.1.0 has left it after two restores of the backup of `a`: `b` and `c` have the same revisions.
fn restored_twice() -> Files {
    let files = Files::new();
    files.backup(&main(0xa), 0, 5);
    files.changes(&main(0xa), 20, 6..=10, None);
    files.backup(&main(0xb), 100, BUMP + 5);
    files.changes(&main(0xb), 120, BUMP + 6..=BUMP + 14, None);
    files.backup(&main(0xc), 200, BUMP + 5);
    files.changes(&main(0xc), 220, BUMP + 6..=BUMP + 9, None);
    files
}

#[tokio::test]
async fn a_time_means_the_timeline_that_served_then_and_is_pinned_to_it() {
    let files = restored_twice();
    for (second, id, revision) in [(21, "a", 7), (121, "b", BUMP + 7), (221, "c", BUMP + 7)] {
        let choice = files.choose(&asking(Target::Time(at(second)))).await.unwrap();
        assert_eq!((choice.cluster_id.as_deref(), choice.revision), (Some(id), Some(revision)));
        assert!(passed_over(&files.catalog().await.1, &asking(Target::Time(at(second))), &choice).is_none());
        let pinned = Request { file: Some(choice.file.clone()), ..asking(Target::Revision(revision)) };
        assert_eq!(files.choose(&pinned).await.unwrap(), Choice { time: None, ..choice });
    }
}

#[tokio::test]
async fn a_second_restore_blocks_no_further_one() {
    let files = restored_twice();
    assert_eq!(files.state(Target::Revision(7)).await.unwrap(), ("a".to_owned(), 7));
    assert_eq!(files.state(Target::Revision(BUMP + 12)).await.unwrap(), ("b".to_owned(), BUMP + 12));
    assert_eq!(files.state(Target::Latest).await.unwrap(), ("c".to_owned(), BUMP + 9));
    let twice = asking(Target::Revision(BUMP + 7));
    assert!(matches!(files.choose(&twice).await, Err(Refusal::SeveralIds(ids)) if ids == ["b", "c"]));
    let named = files.choose(&Request { cluster_id: Some("b".to_owned()), ..twice }).await.unwrap();
    assert!(named.file.starts_with("main-b-"));
    let newest = files.choose(&Request::default()).await.unwrap();
    assert_eq!((newest.cluster_id.as_deref(), newest.revision, newest.later), (Some("c"), None, 4));
    assert_eq!(highest_revision(&files.catalog().await.1, &Request::default(), &newest), BUMP + 14);
}

#[test]
fn a_named_revision_is_taken_exactly_but_never_lets_the_revision_go_back() {
    assert_eq!(first_revision(7, None), Some(BUMP + 7));
    assert_eq!(first_revision(7, Some(5_000_000)), Some(5_000_000));
    assert_eq!(first_revision(5_000_000, Some(7)), Some(5_100_000));
    assert_eq!(first_revision(i64::MAX, Some(7)), None);
}

#[tokio::test]
async fn of_two_clusters_in_a_store_the_named_one_or_the_own_one_is_meant() {
    let files = Files::new();
    let (own, other) =
        (files.backup(&main(1), 0, 5), files.backup(&Series::new("main-2", ClusterId(2)), 10, 9));
    assert!(matches!(files.choose(&Request::default()).await, Err(Refusal::SeveralClusters(_))));
    let for_main = Request { for_cluster: Some("main".to_owned()), ..Request::default() };
    assert_eq!(files.choose(&for_main).await.unwrap().file, own);
    assert_eq!(
        files.choose(&Request { cluster: Some("main-2".to_owned()), ..for_main }).await.unwrap().file,
        other
    );
    let misspelt = Request { cluster: Some("mian".to_owned()), ..Request::default() };
    assert!(matches!(files.choose(&misspelt).await, Err(Refusal::OnlyOthers { .. })));
}

#[tokio::test]
async fn a_cluster_that_was_made_anew_or_runs_elsewhere_is_not_taken_for_the_newest_state() {
    for (second, revision, is_asked) in [(200, 1, true), (50, BUMP, true), (200, BUMP, false)] {
        let files = Files::new();
        files.backup(&main(1), 0, 500);
        let own = files.backup(&main(1), 100, 900);
        files.backup(&main(2), second, revision);
        files.backup(&main(2), 300, revision + 1);
        let choice = files.choose(&asking(Target::Latest)).await;
        assert_eq!(matches!(choice, Err(Refusal::SeveralIds(_))), is_asked, "{choice:?}");
        let running = Request { for_cluster_id: Some("1".to_owned()), ..Request::default() };
        assert_eq!(files.choose(&running).await.unwrap().file, own);
        let anew = Request { for_cluster_id: Some("2".to_owned()), ..Request::default() };
        let (catalog, choice) = (files.catalog().await.1, files.choose(&anew).await.unwrap());
        assert_eq!(passed_over(&catalog, &anew, &choice).is_some(), revision == 1);
    }
}

#[tokio::test]
async fn a_time_at_which_nothing_watched_is_refused() {
    let files = Files::new();
    files.backup(&main(1), 0, 1);
    assert!(matches!(files.state(Target::Time(at(5))).await, Err(Refusal::NotKept(Missing::NoChanges))));
    files.changes(&main(1), 10, 2..=4, None);
    let revision = async |second| files.state(Target::Time(at(second))).await.map(|(_, revision)| revision);
    assert!(matches!(revision(0).await, Err(Refusal::NotKept(Missing::TooEarly))));
    assert_eq!([revision(1).await.unwrap(), revision(11).await.unwrap()], [1, 3]);
    for second in [13, 100] {
        assert!(matches!(revision(second).await, Err(Refusal::AfterEnd { revision: 4, .. })), "{second}");
    }
    files.note(&main(1), 100, 4);
    assert_eq!(revision(100).await.unwrap(), 4);
    assert!(revision(101).await.is_err());
    files.changes(&main(1), 500, 5..=6, Some(100));
    files.note(&main(1), 600, 6);
    assert!(matches!(revision(300).await, Err(Refusal::Changes(_))));
    assert_eq!([revision(100).await.unwrap(), revision(501).await.unwrap()], [4, 6]);
}

#[tokio::test]
async fn the_last_state_of_a_follower_that_has_not_caught_up_is_not_called_recent() {
    let files = Files::new();
    files.backup(&main(1), 0, 1);
    files.changes(&main(1), 500, 2..=4, Some(100));
    let note = WatchNote { revision: 4, until: at(100), unwatched: vec![(at(100), at(500))] };
    files.write(&WatchNote::name(&main(1)), json!(note).to_string());
    let latest = files.choose(&asking(Target::Latest)).await.unwrap();
    assert_eq!((latest.revision, latest.time), (Some(4), Some(at(100))));
    // Its changes are from after that time.
    assert_eq!(time_of_state(&files.catalog().await.0, &latest).await.unwrap(), None);
}

#[tokio::test]
async fn the_time_of_the_newest_state_is_not_before_its_last_write() {
    let files = Files::new();
    let time = async || {
        let newest = files.choose(&asking(Target::Newest)).await.unwrap();
        (newest.revision, time_of_state(&files.catalog().await.0, &newest).await.unwrap())
    };
    files.backup(&main(1), 0, 1);
    assert_eq!(time().await, (None, Some(at(0) + 500)));
    files.changes(&main(1), 10, 2..=8, None);
    assert_eq!(time().await, (Some(8), Some(at(16))));
    files.note(&main(1), 100, 8);
    assert_eq!(time().await, (Some(8), Some(at(100))));
}

#[tokio::test]
async fn a_snapshot_of_another_tool_may_be_the_newest_state() {
    let files = Files::new();
    let own = files.backup(&main(1), 0, 5);
    files.write("other.db", "");
    assert!(matches!(files.choose(&asking(Target::Newest)).await, Err(Refusal::SeveralFiles(_))));
    assert_eq!(files.choose(&asking(Target::Latest)).await.unwrap().file, own);
}

#[tokio::test]
async fn an_unverified_snapshot_from_under_the_alarm_is_restored_only_by_its_name() {
    let files = Files::new();
    let under_alarm = |second, revision, proven| {
        let file = files.backup_as(&main(1), second, revision, (proven, false));
        files.edit(&file, |manifest| manifest.corrupt_alarm = Some(true));
        file
    };
    let verified = under_alarm(0, 5, true);
    assert_eq!(files.choose(&asking(Target::Newest)).await.unwrap().file, verified);
    let doubtful = under_alarm(100, 9, false);
    assert!(matches!(files.choose(&asking(Target::Newest)).await, Err(Refusal::UnderAlarm(_))));
    let named = Request { file: Some(doubtful.clone()), ..Request::default() };
    assert_eq!(files.choose(&named).await.unwrap().file, doubtful);
}

#[tokio::test]
async fn a_gap_and_a_time_that_came_twice_are_not_guessed() {
    let files = Files::new();
    files.backup(&main(1), 0, 10);
    files.changes(&main(1), 100, 11..=12, None);
    files.changes(&main(1), 300, 13..=14, None);
    files.changes(&main(1), 200, 15..=16, None);
    files.backup(&main(1), 900, 30);
    assert!(matches!(files.state(Target::Time(at(250))).await, Err(Refusal::NotKept(Missing::Twice))));
    assert!(files.state(Target::Time(at(600))).await.is_err());
    for (revision, why) in [(9, Missing::TooEarly), (20, Missing::Gap), (31, Missing::TooLate)] {
        assert!(
            matches!(files.state(Target::Revision(revision)).await, Err(Refusal::NotKept(found)) if found == why)
        );
    }
}

#[tokio::test]
async fn changes_of_a_history_that_was_set_back_are_not_applied_to_a_later_backup() {
    let files = Files::new();
    files.backup(&main(1), 0, 2);
    files.changes(&main(1), 10, 3..=9, None);
    files.changes(&main(1), 20, 10..=12, None);
    let later = files.backup(&main(1), 100, 5);
    assert!(files.state(Target::Time(at(112))).await.is_err());
    let latest = files.choose(&asking(Target::Latest)).await.unwrap();
    assert_eq!((latest.file, latest.revision, latest.pieces), (later, Some(5), Vec::new()));
}

#[tokio::test]
async fn a_proven_snapshot_is_preferred_where_it_leads_to_the_revision() {
    let files = Files::new();
    let proven = files.backup(&main(1), 0, 10);
    files.changes(&main(1), 100, 11..=20, None);
    files.backup_as(&main(1), 120, 15, (false, false));
    let unproven = files.backup_as(&main(1), 130, 30, (false, false));
    for (revision, file) in [(18, proven), (30, unproven)] {
        assert_eq!(files.choose(&asking(Target::Revision(revision))).await.unwrap().file, file);
    }
}

#[tokio::test]
async fn latest_is_not_the_state_of_a_survivor_that_lagged_behind() {
    for lagging in [8, 15, 17] {
        let files = Files::new();
        files.backup(&main(1), 0, 10);
        files.changes(&main(1), 100, 11..=15, None);
        files.changes(&main(1), 105, 16..=20, None);
        files.backup_as(&main(1), 200, lagging, (false, false));
        assert_eq!(files.state(Target::Latest).await.unwrap().1, 20, "{lagging}");
    }
}

#[tokio::test]
async fn a_snapshot_from_a_tie_is_restored_only_by_its_name() {
    let files = Files::new();
    let earlier = files.backup(&main(0xa), 0, 5);
    let disputed = files.backup_in_a_tie(&main(0xa), 100, 9);
    for target in [Target::Backup, Target::Latest, Target::Newest, Target::Revision(9)] {
        let refusal = files.choose(&asking(target)).await.unwrap_err();
        assert!(matches!(&refusal, Refusal::Tie(file) if *file == disputed), "{target:?}: {refusal}");
    }
    for file in [&earlier, &disputed] {
        let named = Request { file: Some(file.clone()), ..Request::default() };
        assert_eq!(files.choose(&named).await.unwrap().file, *file);
    }
    // The member that was kept had fewer revisions.
    let new = files.backup(&main(0xa), 200, 7);
    for target in [Target::Backup, Target::Latest, Target::Newest] {
        assert_eq!(files.choose(&asking(target)).await.unwrap().file, new);
    }
}

#[tokio::test]
async fn a_follower_continues_below_the_revisions_of_a_discarded_member() {
    let files = Files::new();
    let continued = async || files.catalog().await.1.timelines[0].continued().unwrap().last;
    files.backup(&main(0xa), 0, 5);
    files.changes(&main(0xa), 20, 6..=12, None);
    files.backup_in_a_tie(&main(0xa), 100, 30);
    assert_eq!(continued().await, 12);
    files.backup(&main(0xa), 200, 8);
    assert_eq!(continued().await, 8);
    files.changes(&main(0xa), 220, 9..=10, None);
    files.note(&main(0xa), 230, 10);
    assert_eq!(continued().await, 10);
    let latest = files.choose(&asking(Target::Latest)).await.unwrap();
    assert_eq!(latest.revision, Some(10), "{latest:?}");
}

#[tokio::test]
async fn a_backup_by_a_clock_that_is_ahead_hides_no_later_changes() {
    let files = Files::new();
    files.backup(&main(0xa), 0, 5);
    files.changes(&main(0xa), 20, 6..=8, None);
    files.backup(&main(0xa), 90, 8);
    files.changes(&main(0xa), 40, 9..=12, None);
    files.changes(&main(0xa), 200, 13..=15, None);
    assert_eq!(files.state(Target::Latest).await.unwrap().1, 15);
    assert_eq!(files.catalog().await.1.timelines[0].continued().unwrap().last, 15);
}

#[tokio::test]
async fn files_that_only_look_like_backups_are_never_deleted() {
    let (files, series) = (Files::new(), Series::new("etcd", ClusterId(1)));
    for name in ["etcd-backup-20200101T000000Z.db", "etcd-backup-20200102T000000Z.db"] {
        files.write(name, "");
    }
    files.backup(&series, 0, BUMP);
    assert_eq!(files.outdated(&series, keep(1)).await, [""; 0]);
    assert_eq!(files.catalog().await.1.foreign.len(), 2);
}

#[tokio::test]
async fn a_schedule_deletes_only_its_own_backups_and_the_changes_that_nobody_needs() {
    let (files, hourly, nightly) = (Files::new(), by(1, "hourly"), by(1, "nightly"));
    files.backup(&nightly, 0, 1);
    files.backup_as(&main(1), 1, 1, (true, true));
    // Saved by hand, by a release that did not mark that.
    files.backup(&main(1), 2, 1);
    let old = files.backup(&hourly, 3, 1);
    let early = files.changes(&hourly, 10, 2..=5, None);
    files.backup(&hourly, 100, 5);
    files.changes(&hourly, 110, 6..=7, None);
    files.note(&hourly, 120, 7);
    files.backup(&nightly, 200, 7);
    assert_eq!(files.outdated(&hourly, keep(1)).await, [old.clone(), early]);
    assert!(
        files
            .outdated(&nightly, keep(1))
            .await
            .iter()
            .all(|file| !file.contains("hourly") && !file.ends_with(".log"))
    );
    files.note(&nightly, 120, 7);
    assert_eq!(files.outdated(&hourly, keep(1)).await, [old], "both keep changes");
}

#[tokio::test]
async fn backups_from_before_a_restore_count_and_go_in_their_turn() {
    let (files, former, present) = (Files::new(), by(1, "main"), by(2, "main"));
    let (first, second) = (files.backup(&former, 0, 1), files.backup(&former, 100, 5));
    let (early, late) = (files.changes(&former, 10, 2..=5, None), files.changes(&former, 110, 6..=7, None));
    let note = files.note(&former, 150, 7);
    let early_own = files.backup(&present, 200, BUMP + 7);
    assert_eq!(
        files.outdated(&present, keep(1)).await,
        [""; 0],
        "the former cluster may still run elsewhere"
    );
    std::fs::remove_file(files.0.path().join(early_own)).unwrap();
    let restored = files.backup(&present, 400, BUMP + 7);
    assert_eq!(
        files.outdated(&present, keep(1)).await,
        [first.clone(), early.clone()],
        "a cluster that was restored from another one leaves the last backup"
    );
    let parent = Parent { cluster_id: "1".to_owned(), revision: 7 };
    files.edit(&restored, |manifest| manifest.parent = Some(parent));
    assert_eq!(files.outdated(&present, keep(3)).await, [""; 0]);
    assert_eq!(files.outdated(&present, keep(2)).await, [first.clone(), early.clone()]);
    assert_eq!(files.outdated(&present, keep(1)).await, [first, second, early, late, note]);
    files.backup(&former, 500, 9);
    files.backup(&present, DAY, BUMP + 7);
    assert_eq!(files.outdated(&present, keep(2)).await, [""; 0], "the former cluster still runs elsewhere");
}

#[tokio::test]
async fn a_cluster_that_began_empty_leaves_the_last_backup_of_the_one_before() {
    let files = Files::new();
    let first = files.backup(&by(1, "main"), 0, 100);
    files.backup(&by(1, "main"), 100, 900);
    files.backup(&by(2, "main"), 400, 1);
    assert_eq!(files.outdated(&by(2, "main"), keep(1)).await, [first]);
}

#[tokio::test]
async fn backups_are_kept_by_age_and_in_tiers() {
    let (files, series) = (Files::new(), by(1, "main"));
    // Twice a day, from September 21 to November 19.
    let all: Vec<String> = (0..120).map(|half| files.backup(&series, half * DAY / 2, half + 1)).collect();
    let kept = async |retention| {
        let outdated = files.outdated(&series, retention).await;
        (0..all.len()).filter(|half| !outdated.contains(&all[*half])).collect::<Vec<_>>()
    };
    assert_eq!(kept(Retention { since: Some(at(58 * DAY + 1)), ..keep(1) }).await, [116, 117, 118, 119]);
    assert_eq!(kept(Retention { days: 3, ..keep(2) }).await, [115, 117, 118, 119]);
    assert_eq!(kept(Retention { weeks: 3, ..keep(1) }).await, [97, 111, 119]);
    assert_eq!(kept(Retention { months: 9, ..keep(1) }).await, [19, 81, 119]);
}

#[tokio::test]
async fn a_backup_that_is_not_proven_replaces_no_proven_one() {
    let (files, series) = (Files::new(), main(1));
    files.backup(&series, 0, 1);
    let unproven = [1, 2, 3].map(|second| files.backup_as(&series, second, 1, (false, false)));
    assert_eq!(files.outdated(&series, keep(1)).await, unproven[..1]);
}
