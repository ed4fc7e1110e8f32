//! Whether a new cluster can start from a store, and what it would leave behind.

use quorate_backup::choose::{REVISION_BUMP as BUMP, Refusal, Request, Target};
use quorate_backup::recovery::used_before;
use quorate_report::backup::manifest::Parent;

use crate::store_files::{Files, at};
use crate::timelines::{asking, main};

fn new_cluster(target: Target) -> Request {
    Request { for_cluster: Some("main".to_owned()), for_namespace: Some("live".to_owned()), ..asking(target) }
}

/// A backup of a namespace, whose cluster was restored from a revision of a cluster ID.
fn backup(
    files: &Files,
    (id, namespace): (u64, &str),
    second: i64,
    revision: i64,
    parent: Option<(&str, i64)>,
) {
    files.edit(&files.backup(&main(id), second, revision), |manifest| {
        manifest.namespace = Some(namespace.to_owned());
        manifest.parent = parent.map(|(id, revision)| Parent { cluster_id: id.to_owned(), revision });
    });
}

#[tokio::test]
async fn a_choice_that_has_stayed_in_git_is_used_again_only_with_consent_that_counts_once() {
    let files = Files::new();
    backup(&files, (1, "live"), 0, 5, None);
    files.changes(&main(1), 20, 6..=10, None);
    let asks = async |request: &Request| {
        let choice = files.choose(request).await.unwrap();
        used_before(&files.catalog().await.1, request, &choice).map(|later| later.id.clone())
    };
    let time = new_cluster(Target::Time(at(21)));
    assert_eq!(asks(&time).await, None, "the first time");
    backup(&files, (2, "live"), 100, BUMP + 20, Some(("1", 7)));
    assert_eq!(asks(&time).await.as_deref(), Some("2"));
    assert_eq!(asks(&new_cluster(Target::Revision(7))).await.as_deref(), Some("2"));
    assert_eq!(asks(&new_cluster(Target::Revision(6))).await, None, "a new choice");
    assert_eq!(asks(&new_cluster(Target::Latest)).await, None);
    let by_id = Request { cluster_id: Some("1".to_owned()), ..new_cluster(Target::Latest) };
    assert_eq!(asks(&by_id).await.as_deref(), Some("2"), "although that ID has later revisions");
    assert_eq!(asks(&Request { for_namespace: Some("copy".to_owned()), ..time.clone() }).await, None);
    let confirmed = Request { for_cluster_id: Some("2".to_owned()), ..time };
    assert_eq!(asks(&confirmed).await, None);
    backup(&files, (3, "live"), 200, 2 * BUMP + 30, Some(("1", 7)));
    assert_eq!(asks(&confirmed).await.as_deref(), Some("3"));
}

#[tokio::test]
async fn a_rehearsal_in_another_namespace_neither_blocks_a_recovery_nor_is_taken_for_it() {
    let files = Files::new();
    backup(&files, (1, "live"), 0, 5, None);
    backup(&files, (2, "rehearsal"), 100, BUMP + 5, Some(("1", 5)));
    let found = files.choose(&new_cluster(Target::Latest)).await;
    assert!(matches!(&found, Err(Refusal::SeveralIds(ids)) if *ids == ["1", "2"]), "{found:?}");
    backup(&files, (1, "live"), 200, 9, None);
    assert_eq!(files.choose(&new_cluster(Target::Latest)).await.unwrap().revision, Some(9));
    assert!(matches!(files.choose(&asking(Target::Latest)).await, Err(Refusal::SeveralIds(_))));
}
