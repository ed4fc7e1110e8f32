//! Formats output: colours, symbols, aligned columns, wrapped sentences and short numbers. Pure.

use jiff::Timestamp;
use textwrap::core::display_width;
use textwrap::{WordSeparator, WordSplitter, WrapAlgorithm};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Style {
    pub(crate) color: bool,
    pub(crate) ascii: bool,
    /// Columns of the terminal, to which sentences are wrapped.
    pub(crate) width: Option<usize>,
    /// The current time, to calculate ages.
    pub(crate) now: Timestamp,
}

/// Colours, named by their meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ink {
    Plain,
    Heading,
    Good,
    Warning,
    Bad,
    Faint,
}

impl Ink {
    /// The parameter of ANSI's SGR sequence.
    fn code(self) -> Option<&'static str> {
        match self {
            Self::Plain => None,
            Self::Heading => Some("1"),
            Self::Good => Some("32"),
            Self::Warning => Some("33"),
            Self::Bad => Some("31"),
            Self::Faint => Some("2"),
        }
    }
}

/// Minimum width for wrapped sentences. In a narrower column the terminal wraps the lines.
const MIN_WRAP_WIDTH: usize = 30;
/// Minimum width of a table's last column, and of the text after a label. With less, the text goes on a line of its own.
const MIN_LAST_COLUMN_WIDTH: usize = 40;

impl Style {
    pub(crate) fn paint(&self, text: &str, ink: Ink) -> String {
        match ink.code() {
            Some(code) if self.color && !text.is_empty() => format!("\x1b[{code}m{text}\x1b[0m"),
            _ => text.to_owned(),
        }
    }

    /// Returns the symbol, or its replacement in ASCII.
    pub(crate) fn symbol(&self, symbol: &'static str, ascii: &'static str) -> &'static str {
        if self.ascii { ascii } else { symbol }
    }

    pub(crate) fn bar(&self, percent: u64, ink: Ink) -> String {
        const BAR_WIDTH: u64 = 24;
        // Half a cell is rounded up, and a bar above 0 % has at least one full cell.
        let filled = ((percent.min(100) * BAR_WIDTH + 50) / 100).max(u64::from(percent > 0));
        let filled = usize::try_from(filled).unwrap_or(0);
        let empty = usize::try_from(BAR_WIDTH).unwrap_or(0).saturating_sub(filled);
        let full = self.paint(&self.symbol("█", "#").repeat(filled), ink);
        format!("{full}{}", self.paint(&self.symbol("░", "-").repeat(empty), Ink::Faint))
    }

    /// Wraps a sentence that begins in the column `indent`, and indents the following lines.
    pub(crate) fn wrap(&self, text: &str, indent: usize) -> String {
        let Some(room) =
            self.width.and_then(|width| width.checked_sub(indent)).filter(|room| *room >= MIN_WRAP_WIDTH)
        else {
            return text.to_owned();
        };
        // A long word may be a path or a flag that the user copies.
        let options = textwrap::Options::new(room)
            .wrap_algorithm(WrapAlgorithm::FirstFit)
            .word_separator(WordSeparator::AsciiSpace)
            .word_splitter(WordSplitter::NoHyphenation)
            .break_words(false);
        textwrap::wrap(text, options).join(&format!("\n{}", " ".repeat(indent)))
    }

    /// Wraps each line below its label or indent. A line that is indented by exactly four spaces is preformatted, as in
    /// Markdown, and stays whole, so that a command can be copied.
    pub(crate) fn wrap_lines(&self, text: &str) -> String {
        let wrapped = |line: &str| {
            let words = line.trim_start();
            let is_preformatted = line.starts_with("    ") && !line.starts_with("     ");
            if is_preformatted || self.width.is_none_or(|width| display_width(line) <= width) {
                return line.to_owned();
            }
            let after_label = words.split_once("  ").map(|(_, rest)| rest.trim_start());
            let rest = words.strip_prefix("- ").or(after_label).unwrap_or(words);
            let label = line.strip_suffix(rest).unwrap_or_default();
            if self.width.is_some_and(|width| width < display_width(label) + MIN_LAST_COLUMN_WIDTH)
                && !label.trim().is_empty()
            {
                return format!("{}\n  {}", label.trim_end(), self.wrap(rest, 2));
            }
            format!("{label}{}", self.wrap(rest, display_width(label)))
        };
        text.split('\n').map(wrapped).collect::<Vec<_>>().join("\n")
    }

    /// The age in kubectl's format: `3s`, `12m`, `5h`, `40d`.
    pub(crate) fn since(&self, then: Timestamp) -> String {
        let seconds = self.now.duration_since(then).as_secs().max(0);
        let minutes = seconds / 60;
        let hours = seconds / 3600;
        let days = seconds / 86_400;
        // Small units are used up to 120 s, 120 min and 48 h, because 119 s is more precise than 1 m.
        match () {
            () if seconds < 120 => format!("{seconds}s"),
            () if minutes < 120 => format!("{minutes}m"),
            () if hours < 48 => format!("{hours}h"),
            () => format!("{days}d"),
        }
    }
}

/// A stored time without the fraction of its second.
pub(crate) fn whole_seconds(time: &str) -> String {
    time.parse::<Timestamp>().map_or_else(|_| strip_control_characters(time), |time| format!("{time:.0}"))
}

pub(crate) type Cell = (String, Ink);

/// Formats a table with aligned columns, two spaces apart, without spaces at the end of a line. The last column may
/// have sentences: they are wrapped, and go below their row if the column is too narrow for that.
pub(crate) fn format_table(rows: &[Vec<Cell>], style: &Style) -> String {
    let count = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| {
        rows.iter().filter_map(|row| row.get(column)).map(|(text, _)| display_width(text)).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..count).map(width).collect();
    let indent: usize = widths.iter().take(count.saturating_sub(1)).map(|width| width + 2).sum();
    let mut drawn = String::new();
    for row in rows {
        let mut line = String::new();
        let mut gap = 0;
        for (column, ((text, ink), width)) in row.iter().zip(&widths).enumerate() {
            if text.is_empty() {
                gap += width + 2;
                continue;
            }
            let last = column + 1 == count;
            let room = style.width.map(|width| width.saturating_sub(indent));
            if last
                && column > 0
                && room.is_some_and(|room| room < display_width(text).min(MIN_LAST_COLUMN_WIDTH))
            {
                line = format!("{line}\n  {}", style.paint(&style.wrap(text, 2), *ink));
                continue;
            }
            let shown = if last { style.wrap(text, indent) } else { text.clone() };
            line.push_str(&" ".repeat(gap));
            line.push_str(&style.paint(&shown, *ink));
            gap = (width + 2).saturating_sub(display_width(text));
        }
        drawn.push_str(&line);
        drawn.push('\n');
    }
    drawn
}

/// Trims the text and replaces control characters with spaces, so that text from outside cannot control the terminal.
pub(crate) fn strip_control_characters(text: &str) -> String {
    let one_line = |character: char| if character.is_control() { ' ' } else { character };
    text.trim().chars().map(one_line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_are_kubectls() {
        let style = Style {
            color: false,
            ascii: false,
            width: None,
            now: Timestamp::from_second(10_000_000).unwrap(),
        };
        let age = |seconds: i64| style.since(Timestamp::from_second(10_000_000 - seconds).unwrap());
        assert_eq!(
            [age(-5), age(3), age(119), age(120), age(7200), age(172_800)],
            ["0s", "3s", "119s", "2m", "2h", "2d"]
        );
    }

    #[test]
    fn what_comes_from_outside_cannot_steer_the_terminal() {
        assert_eq!(strip_control_characters("panic:\n\x1b[2Jgone\t"), "panic:  [2Jgone");
    }

    #[test]
    fn lines_are_wrapped_below_their_labels_and_commands_stay_whole() {
        let style = Style { color: true, ascii: false, width: Some(50), now: Timestamp::UNIX_EPOCH };
        let command = "    kubectl quorate recover main --survivor=main-0 --lost=main-1\n";
        assert_eq!(style.wrap_lines(command), command);
        assert_eq!(
            style.wrap_lines("Clients   get no answer until the data are restored\n"),
            "Clients   get no answer until the data are\n          restored\n"
        );
        assert_eq!(display_width(&format!("a {} c", style.paint("bb", Ink::Bad))), 6);
    }

    #[test]
    fn sentences_are_wrapped_to_the_terminal() {
        let style = Style { color: false, ascii: false, width: Some(40), now: Timestamp::UNIX_EPOCH };
        let text = style.wrap("one two three four five six seven eight nine", 10);
        assert_eq!(text, "one two three four five six\n          seven eight nine");
    }

    #[test]
    fn words_are_not_broken_at_hyphens_or_for_their_length() {
        let style = Style { color: false, ascii: false, width: Some(30), now: Timestamp::UNIX_EPOCH };
        let path = "/a".repeat(20);
        assert_eq!(
            style.wrap(&format!("name the file with --password-file {path} now"), 0),
            format!("name the file with\n--password-file\n{path}\nnow")
        );
    }

    #[test]
    fn wide_characters_take_two_columns() {
        let style = Style { color: false, ascii: false, width: Some(30), now: Timestamp::UNIX_EPOCH };
        let word = "鍵".repeat(7);
        assert_eq!(style.wrap(&format!("{word} {word} {word}"), 0), format!("{word} {word}\n{word}"));
        let rows =
            [["鍵鍵", "a"], ["key", "b"]].map(|row| row.map(|text| (text.to_owned(), Ink::Plain)).to_vec());
        assert_eq!(format_table(&rows, &style), "鍵鍵  a\nkey   b\n");
    }
}
