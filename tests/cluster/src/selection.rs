//! Turns filters into the names of tests. The test harness passes when a filter matches nothing, so a renamed test
//! would drop out of a run unnoticed.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};

use crate::process::finish;

/// The names of tests.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Selection(Vec<String>);

impl Selection {
    /// All tests in a test program.
    pub(crate) fn list(program: &Path) -> Result<Self> {
        Ok(Self::parse(&finish(Command::new(program).args(["--list", "--format=terse"]))?))
    }

    fn parse(list: &str) -> Self {
        Self(list.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
    }

    pub(crate) fn names(&self) -> &[String] {
        &self.0
    }

    /// The tests whose names begin with one of the filters.
    pub(crate) fn only(&self, filters: &[impl AsRef<str>]) -> Result<Self> {
        self.filtered(filters, true)
    }

    /// The other tests.
    pub(crate) fn except(&self, filters: &[impl AsRef<str>]) -> Result<Self> {
        self.filtered(filters, false)
    }

    /// The tests that do not have exactly one of these names.
    pub(crate) fn without(&self, names: &BTreeSet<String>) -> Self {
        Self(self.0.iter().filter(|name| !names.contains(*name)).cloned().collect())
    }

    fn filtered(&self, filters: &[impl AsRef<str>], matching: bool) -> Result<Self> {
        let filters = || filters.iter().map(AsRef::as_ref);
        let unused: Vec<&str> =
            filters().filter(|filter| !self.0.iter().any(|name| name.starts_with(filter))).collect();
        if !unused.is_empty() {
            bail!("no test has a name that begins with {}", unused.join(" or "));
        }
        let is_kept = |name: &&String| filters().any(|filter| name.starts_with(filter)) == matching;
        Ok(Self(self.0.iter().filter(is_kept).cloned().collect()))
    }

    /// The arguments with which the test harness runs exactly these tests.
    pub(crate) fn arguments(self) -> Result<Vec<String>> {
        // Without a name it would run all tests.
        if self.0.is_empty() {
            bail!("the filters leave no test");
        }
        Ok([vec!["--exact".to_owned()], self.0].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::Selection;

    fn all() -> Selection {
        Selection::parse("plan::a: test\nplan::b: test\nmirror_plan::a: test\n\n3 tests, 0 benchmarks\n")
    }

    #[test]
    fn a_filter_is_the_beginning_of_a_name() {
        assert_eq!(all().only(&["plan::"]).unwrap().arguments().unwrap(), ["--exact", "plan::a", "plan::b"]);
        assert_eq!(all().except(&["plan::"]).unwrap().arguments().unwrap(), ["--exact", "mirror_plan::a"]);
    }

    #[test]
    fn a_filter_that_matches_nothing_is_an_error() {
        for outcome in [all().only(&["plan::a", "gone::"]), all().except(&["gone::"])] {
            assert!(outcome.is_err_and(|error| error.to_string().ends_with("begins with gone::")));
        }
    }

    #[test]
    fn an_empty_selection_does_not_run_everything() {
        assert!(all().except(&["plan::", "mirror_plan::"]).unwrap().arguments().is_err());
    }
}
