//! Which writes a restore discards.

use std::fmt;

use quorate_api::restore::CheckedBackup;
use quorate_plan::backup::observed::cluster_id_in;
use quorate_report::backup::fetched::Summary;
use quorate_report::{counted, grouped};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Discards {
    /// The backup is an earlier state of the current data.
    Revisions { restored: i64, current: i64 },
    /// The backup is not known to be an earlier state, so its revision cannot be compared with the current one.
    OtherCluster { current: i64 },
    /// Why etcd has not reported its revision.
    Unknown(String),
}

impl Discards {
    /// `current` is the revision of the cluster with this ID.
    pub(super) fn of(backup: &CheckedBackup, cluster_id: &str, current: anyhow::Result<i64>) -> Self {
        let current = match current {
            Ok(current) => current,
            Err(error) => return Self::Unknown(error.to_string()),
        };
        let is_own = backup.file.as_deref().and_then(cluster_id_in) == Some(cluster_id);
        match backup.revision.or_else(|| Some(backup.contents.parse::<Summary>().ok()?.revision)) {
            Some(restored) if is_own && restored <= current => Self::Revisions { restored, current },
            Some(_) | None => Self::OtherCluster { current },
        }
    }

    pub(super) fn count(&self) -> Option<i64> {
        match self {
            Self::Revisions { restored, current } => Some(current - restored),
            Self::OtherCluster { .. } | Self::Unknown(_) => None,
        }
    }
}

impl fmt::Display for Discards {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Revisions { restored, current } if restored == current => {
                write!(formatter, "only writes from now on: etcd is at revision {}", grouped(*current))
            }
            Self::Revisions { restored, current } => write!(
                formatter,
                "{} and all later writes: etcd is at revision {}",
                counted(current - restored, "revision"),
                grouped(*current)
            ),
            Self::OtherCluster { current } => write!(
                formatter,
                "all writes that the backup lacks: etcd is at revision {}, and the backup is not known to be an earlier state of it",
                grouped(*current)
            ),
            Self::Unknown(why) => {
                write!(formatter, "all writes after the backup; etcd does not tell how many: {why}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::json;

    use super::*;

    #[test]
    fn revisions_are_counted_only_within_one_cluster_id() {
        let line = |file: &str, revision: Option<i64>, current| {
            let contents = "Revision 301, 300 keys, 1Mi";
            let backup =
                json!({"store": {}, "file": file, "revision": revision, "contents": contents, "checked": ""});
            format!("{}\n", Discards::of(&serde_json::from_value(backup).unwrap(), "a1", current))
        };
        let own = "main-a1-20270104T000000Z.db";
        let lines = [
            line(own, None, Ok(306)),
            line(own, Some(305), Ok(306)),
            line(own, Some(306), Ok(306)),
            line("main-b2-20270104T000000Z.db", None, Ok(306)),
            line(own, None, Err(anyhow::anyhow!("its members do not answer"))),
        ];
        expect![[r#"
            5 revisions and all later writes: etcd is at revision 306
            1 revision and all later writes: etcd is at revision 306
            only writes from now on: etcd is at revision 306
            all writes that the backup lacks: etcd is at revision 306, and the backup is not known to be an earlier state of it
            all writes after the backup; etcd does not tell how many: its members do not answer
        "#]]
        .assert_eq(&lines.concat());
    }
}
