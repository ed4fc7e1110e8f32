//! Tables of numbers whose last column is a key or a prefix. Pure.

use quorate_api::quantity::format_bytes;
use quorate_diagnosis::tree::{Row, RowKind};
use quorate_etcd::key::escaped;
use serde_json::{Value, json};
use unicode_width::{UnicodeWidthChar as _, UnicodeWidthStr as _};

use crate::style::{Cell, Ink, Style};

/// Limit of a line's columns if there is no terminal. A key may have megabytes.
pub(super) const MAX_COLUMNS: usize = 400;
/// A name keeps this many columns, even if the terminal then wraps the line.
const MIN_NAME_COLUMNS: usize = 12;
/// Minimum width of a terminal on which bars are drawn.
const MIN_WIDTH_FOR_BARS: usize = 80;

pub(super) fn plain_cell(text: String) -> Cell {
    (text, Ink::Plain)
}

pub(super) fn heading_cells(names: &[&str]) -> Vec<Cell> {
    names.iter().map(|name| ((*name).to_owned(), Ink::Heading)).collect()
}

/// A size that always has a unit, because a bare number could be taken for a count.
pub(super) fn format_size(bytes: u64) -> String {
    format_bytes(bytes) + if bytes < 1024 { "B" } else { "" }
}

/// A percentage, and a bar if there is room.
pub(super) fn share_cell(part: u64, all: u64, style: &Style) -> Cell {
    let percent = (part.saturating_mul(100) + all / 2).checked_div(all).unwrap_or(0).min(100);
    let cells = usize::try_from((percent + 5) / 10).unwrap_or(0);
    if style.width.is_some_and(|width| width < MIN_WIDTH_FOR_BARS) {
        return plain_cell(format!("{percent}%"));
    }
    plain_cell(format!("{}{} {percent:3}%", style.symbol("█", "#").repeat(cells), " ".repeat(10 - cells)))
}

/// The name of a row, indented by its level.
pub(super) fn name_cell<T>(row: &Row<T>) -> Cell {
    let indent = "  ".repeat(row.level);
    let name = escaped(row.prefix.get(row.parent_prefix_length..).unwrap_or_default());
    match row.kind {
        RowKind::Exact => plain_cell(format!("{indent}{name}")),
        RowKind::LowerBound => plain_cell(format!("{indent}{name} (at least)")),
        RowKind::Rest => (format!("{indent}(other keys)"), Ink::Faint),
    }
}

/// A row with its sums, for scripts.
pub(super) fn row_json<T>(row: &Row<T>, mut sums: Value) -> Value {
    let kind = match row.kind {
        RowKind::Exact => "exact",
        RowKind::LowerBound => "atLeast",
        RowKind::Rest => "otherKeys",
    };
    if let Some(fields) = sums.as_object_mut() {
        fields.extend(
            [("prefix", json!(escaped(&row.prefix))), ("level", json!(row.level)), ("kind", json!(kind))]
                .map(|(name, value)| (name.to_owned(), value)),
        );
    }
    sums
}

/// Cuts the middle out of text that is wider than `columns`.
pub(super) fn cut_middle(text: &str, columns: usize, style: &Style) -> String {
    if text.width() <= columns {
        return text.to_owned();
    }
    let dots = style.symbol("…", "...");
    let within = |mut room: usize| {
        move |character: &char| {
            room.checked_sub(character.width().unwrap_or(1).max(1)).inspect(|left| room = *left).is_some()
        }
    };
    let room = columns.saturating_sub(dots.width());
    let end: Vec<char> = text.chars().rev().take_while(within(room / 2)).collect();
    text.chars()
        .take_while(within(room - room / 2))
        .chain(dots.chars())
        .chain(end.into_iter().rev())
        .collect()
}

/// One line for each row. The last cell is cut to fit the terminal, and all others are aligned to the right.
pub(super) fn table_lines(rows: &[Vec<Cell>], style: &Style) -> Vec<String> {
    let width = |column: usize| {
        rows.iter().filter_map(|row| row.get(column)).map(|(text, _)| text.width()).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..rows.first().map_or(0, Vec::len).saturating_sub(1)).map(width).collect();
    let room = style
        .width
        .unwrap_or(MAX_COLUMNS)
        .saturating_sub(widths.iter().map(|width| width + 2).sum())
        .max(MIN_NAME_COLUMNS);
    let line = |row: &Vec<Cell>| {
        let mut line = String::new();
        for ((text, ink), width) in row.iter().zip(&widths) {
            line.push_str(&format!("{}{}  ", " ".repeat(width - text.width()), style.paint(text, *ink)));
        }
        line.extend(row.last().map(|(text, ink)| style.paint(&cut_middle(text, room, style), *ink)));
        line.trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

/// A table after an empty line; nothing if it has only the heading.
pub(super) fn format_section(rows: &[Vec<Cell>], style: &Style) -> String {
    if rows.len() < 2 { String::new() } else { format!("\n{}\n", table_lines(rows, style).join("\n")) }
}

/// Wraps text to the terminal, and ends it with a line break.
pub(super) fn format_paragraph(text: &str, style: &Style) -> String {
    style.wrap(text, 0) + "\n"
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;

    #[test]
    fn long_and_wide_names_fit_the_terminal() {
        let style = Style { color: false, ascii: false, width: Some(24), now: Timestamp::UNIX_EPOCH };
        let rows = [
            heading_cells(&["KEYS", "KEY"]),
            vec![plain_cell("7".into()), plain_cell(format!("/a/{}/z", "x".repeat(900)))],
            vec![plain_cell("1,200".into()), plain_cell("鍵".repeat(40))],
        ];
        assert_eq!(
            table_lines(&rows, &style),
            [" KEYS  KEY", "    7  /a/xxxxx…xxxxxx/z", "1,200  鍵鍵鍵鍵…鍵鍵鍵鍵"]
        );
    }
}
