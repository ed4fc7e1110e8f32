//! Stores with more files of changes than one listing returns.

use quorate_backup::catalog::Catalog;
use quorate_backup::change_log::Piece;
use quorate_backup::choose::{Choice, Request, Target};
use quorate_backup::jobs::location::Location;
use quorate_backup::retention::Retention;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::store_files::{Files, at};
use crate::timelines::{asking, by};

/// 3,000 files, some with many revisions, a backup in the middle of every 150th, and two gaps. Returns the backups, and the last
/// revision and second.
async fn long_store(random: &mut StdRng) -> (Files, Vec<String>, i64, i64) {
    let (files, series) = (Files::new(), by(1, "main"));
    let (mut backups, mut revision, mut second) = (vec![files.backup(&series, 0, 1)], 1, 20);
    for number in 1..=3_000 {
        let count = random.random_range(1..=5);
        if number % 150 == 0 {
            // Only its name is used, and it begins long before the backup's revision.
            files.write(&Piece::new(&series, revision + 1..=revision + 9_000, at(second)).name, "");
            let windows = files.catalog().await.1.timelines[0].windows();
            backups.push(files.backup(&series, second + 1, revision + 8_000));
            files.edit(backups.last().unwrap(), |manifest| manifest.windows = windows);
            revision += 9_000;
        } else {
            if number % 1_100 != 0 {
                files.changes(&series, second, revision + 1..=revision + count, None);
            }
            revision += count;
        }
        second += 20;
    }
    files.note(&series, second, revision);
    (files, backups, revision, second)
}

#[tokio::test]
async fn a_short_listing_gives_the_same_states_windows_and_deletions_as_a_whole_one() {
    let mut random = StdRng::seed_from_u64(1);
    let (files, backups, last, seconds) = long_store(&mut random).await;
    let (store, whole) = files.catalog().await;
    let place = Location { store: store.clone(), name: None, progress: |_| Box::new(|_, _| ()) };
    let mut requests = Vec::from([Target::Backup, Target::Latest, Target::Newest].map(asking));
    for _ in 0..15 {
        let revision = Target::Revision(random.random_range(1..last + 100));
        requests.extend([revision, Target::Time(at(random.random_range(0..seconds)))].map(asking));
        let file = Some(backups[random.random_range(0..backups.len())].clone());
        requests.extend(
            [revision, Target::Latest].map(|target| Request { file: file.clone(), ..asking(target) }),
        );
    }
    let mut shortened = 0;
    for request in &requests {
        let state = |choice: Choice| (choice.file, choice.revision, choice.pieces);
        let (catalog, found) = place.try_choose(request).await.unwrap();
        let [found, expected] = [found, files.choose(request).await]
            .map(|result| result.map(state).map_err(|why| why.to_string()));
        assert_eq!(found, expected, "{request:?}");
        shortened += usize::from(catalog.timelines[0].pieces.len() < 2_000);
    }
    assert!(shortened > 20, "{shortened}");

    let mut short = Catalog::read_recent(&store, |_| true).await.unwrap();
    assert!(short.timelines[0].unlisted.is_some());
    assert_eq!(short.timelines[0].windows(), whole.timelines[0].windows());
    assert_eq!(whole.timelines[0].windows().len(), 3);
    let (retention, series) = (Retention { count: 6, ..Retention::default() }, by(1, "main"));
    let until = retention.outdated(&short, &series, None).changes_until;
    short.add_changes(&store, |timeline| Some((0, until[&timeline.id]))).await.unwrap();
    let [mut found, mut expected] =
        [&short, &whole].map(|catalog| retention.outdated(catalog, &series, None).others);
    found.sort();
    expected.sort();
    assert!(found.len() > 2_000 && found == expected, "{} of {}", found.len(), expected.len());
}
