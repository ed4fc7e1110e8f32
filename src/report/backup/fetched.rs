//! How a restore learns which backup a Pod has checked: `backup fetch` writes a [`FetchReport`] as its termination message.

use serde::{Deserialize, Serialize};

use super::manifest::Parent;

/// Names the file for the report. It is no flag, because a Pod with the image of v0.1.0 would reject an unknown flag.
pub const REPORT_VARIABLE: &str = "QUORATE_FETCH_REPORT";

/// Names a revision of the running cluster that `--at latest` waits for. Earlier images ignore it.
pub const AWAIT_REVISION_VARIABLE: &str = "QUORATE_AWAIT_REVISION";

const WHOLE: &str = ": whole. ";

/// A checked backup. "The newest", "latest" and a time may mean another state a moment later; a file and a revision do not.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FetchReport {
    /// The snapshot. Absent if the store was empty, and if v0.1.0 was asked for a revision or a time.
    pub file: Option<String>,
    /// Present if the state is not asked for as that of a snapshot.
    pub revision: Option<i64>,
    /// A sentence with its revision, keys and size.
    pub contents: String,
    /// The timeline, and the revision of the state in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<Parent>,
    /// When etcd had that state, and how many seconds before the fetch that was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub age_seconds: Option<i64>,
    /// Number of later revisions that its cluster is known to have had.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub later_revisions: Option<i64>,
    /// The newest cluster ID of the restored cluster's name of which the store has other, later data.
    #[serde(default, rename = "laterClusterID", skip_serializing_if = "Option::is_none")]
    pub later_cluster_id: Option<String>,
    /// Sentences for a plan, about what else the state has and lacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

impl From<Fetched<'_>> for FetchReport {
    fn from(Fetched { file, revision, contents }: Fetched<'_>) -> Self {
        Self { file, revision, contents: contents.to_owned(), ..Self::default() }
    }
}

/// A [`FetchReport`] as read from the log of a Pod of v0.1.0.
#[derive(Debug)]
pub struct Fetched<'a> {
    pub file: Option<String>,
    pub revision: Option<i64>,
    /// A sentence with its revision, keys and size.
    pub contents: &'a str,
}

/// The last line of the output. The operator and plugin of v0.1.0 parse it, so its form must stay.
/// `what` is the path of a file, or begins like "Revision 7,".
pub fn line(what: &str, contents: &str) -> String {
    format!("{what}{WHOLE}{contents}\n")
}

/// The revision with which [`FetchReport::contents`] begins. An EtcdRestore has a field for it only if changes are applied.
pub fn revision_in(contents: &str) -> Option<i64> {
    contents.strip_prefix("Revision ")?.split_once(',')?.0.parse().ok()
}

impl<'a> Fetched<'a> {
    /// **For Pods of v0.1.0**, which write no report: parses their last [`line`].
    /// `is_moment`: a revision or a time was asked for.
    pub fn read(log: &'a str, is_moment: bool) -> Option<Self> {
        let (what, contents) = log.lines().rev().find_map(|line| line.rsplit_once(WHOLE))?;
        let (file, revision) = if is_moment {
            (None, Some(revision_in(what)?))
        } else {
            (Some(what.rsplit_once('/')?.1.to_owned()), None)
        };
        Some(Self { file, revision, contents })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONTENTS: &str = "Revision 7, 3 keys, 20Ki.";

    fn read(log: &str, is_moment: bool) -> Option<FetchReport> {
        Fetched::read(log, is_moment).map(FetchReport::from)
    }

    #[test]
    fn the_log_of_v0_1_0_is_read() {
        let file = "/backups/a.db: whole. Revision 7, 3 keys, 20Ki.\n";
        let expected = FetchReport {
            file: Some("a.db".to_owned()),
            revision: None,
            contents: CONTENTS.to_owned(),
            ..FetchReport::default()
        };
        assert_eq!(read(file, false), Some(expected.clone()));
        let moment =
            "Revision 7, the last one that is kept, from /backups/a.db: whole. Revision 7, 3 keys, 20Ki.\n";
        assert_eq!(read(moment, true), Some(FetchReport { file: None, revision: Some(7), ..expected }));
        assert_eq!(read("Error: no backup\n", false), None);
        assert_eq!(line("/backups/a.db", CONTENTS), file, "v0.1.0 reads this line");
    }
}
