//! The last line of `backup fetch`, by which a restore learns from a Pod's log which backup was checked.

const WHOLE: &str = ": whole. ";

/// A checked backup. "The newest" and a time may mean another state a moment later; a file and a revision do not.
#[derive(Debug)]
pub struct Fetched<'a> {
    pub file: Option<String>,
    pub revision: Option<i64>,
    /// A sentence with its revision, keys and size.
    pub contents: &'a str,
}

/// `what` is the path of a file, or begins like "Revision 7,".
pub fn line(what: &str, contents: &str) -> String {
    format!("{what}{WHOLE}{contents}\n")
}

impl<'a> Fetched<'a> {
    /// `is_moment`: a revision or a time was asked for.
    pub fn read(log: &'a str, is_moment: bool) -> Option<Self> {
        let (what, contents) = log.lines().rev().find_map(|line| line.rsplit_once(WHOLE))?;
        let (file, revision) = if is_moment {
            (None, Some(what.strip_prefix("Revision ")?.split_once(',')?.0.parse().ok()?))
        } else {
            (Some(what.rsplit_once('/')?.1.to_owned()), None)
        };
        Some(Self { file, revision, contents })
    }
}
