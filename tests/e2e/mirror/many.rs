//! Many EtcdMirrors with the largest spec.

use std::time::Duration;

use futures::future::join_all;
use serde_json::json;

use super::{create, until_of};
use crate::operator::Operator;
use crate::support::{measured, story_alone};

const MIRRORS: usize = 64;
/// Half of the chart's limit.
const MEMORY_MIB: f64 = 128.0;
/// Each mirror is reconciled at least three times in this time.
const OBSERVATION: Duration = Duration::from_secs(15);

#[tokio::test]
async fn mirrors_with_the_longest_patterns_leave_the_operator_small() {
    story_alone("many-mirrors", async |story| {
        // A new process, whose peak is not that of an earlier story.
        let operator = Operator::find(&story.client).await.replace().await;
        let patterns: Vec<String> = (0..64).map(|number| format!("/{number:x<1020}/.*")).collect();
        let names: Vec<String> = (0..MIRRORS).map(|number| format!("large-{number}")).collect();
        join_all(names.iter().map(|name| create(story, name, json!({"active": "a", "ignore": patterns}))))
            .await;
        for name in &names {
            until_of(story, name, "is reported", |status| status.ignored.len() == patterns.len()).await;
        }
        tokio::time::sleep(OBSERVATION).await;
        // This also fails if the process was killed.
        let peak = operator.peak_memory_mib();
        measured(&format!(
            "{MIRRORS} mirrors with 64 patterns of 1,024 characters: operator {peak:.1} MiB at most"
        ));
        assert!(peak < MEMORY_MIB, "the operator took {peak:.1} MiB");
    })
    .await;
}
