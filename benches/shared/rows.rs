//! Tables in benches/results.md that a long bench fills row by row.

use crate::results::{RESULTS, measured, write_section};

/// Puts a row into the table of a section. Rows are sorted by `key`, and one with the same key is replaced.
pub(crate) fn write_row<K: Ord>(
    name: &str,
    head: &str,
    row: &str,
    load: &str,
    key: impl Fn(&str) -> Option<K>,
) {
    let text = std::fs::read_to_string(RESULTS).unwrap();
    let (_, rest) = text.split_once(&format!("<!-- {name} -->")).unwrap();
    let (section, _) = rest.split_once(&format!("<!-- /{name} -->")).unwrap();
    let rows: std::collections::BTreeMap<K, &str> =
        section.lines().chain([row]).filter_map(|row| Some((key(row)?, row))).collect();
    let rule = "---|".repeat(head.matches('|').count() - 1);
    let rows = rows.into_values().collect::<Vec<_>>().join("\n");
    write_section(name, &format!("{head}\n|{rule}\n{rows}\n\n{}", measured(load)));
}
