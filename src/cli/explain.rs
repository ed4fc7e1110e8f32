//! `explain`: prints the runbook's entry for a reason, an alert or a word of a status, as plain text.

use crate::exit::Exit;
use crate::problem::Problem;
use crate::terminal;

/// `docs/operations.md` is generated from this file, so that an edit of other documents compiles nothing.
const RUNBOOK: &str = include_str!("reasons.md");
const MANUAL: &str = "https://github.com/quorate/quorate/blob/main/docs/";

/// Words that are explained by the entry of another word: the errors with which `quorate mirror` ends, the illnesses of members,
/// and the defects of etcd.
const SYNONYMS: &[(&str, &str)] = &[
    ("RangeClaimed", "ClaimOverlaps"),
    ("Fenced", "AnotherAgent"),
    ("Promoted", "ActiveMismatch"),
    ("SiteMismatch", "ActiveMismatch"),
    ("CheckpointUnreadable", "CheckpointDamaged"),
    ("CheckpointLost", "CheckpointDamaged"),
    ("CheckpointChanged", "CheckpointDamaged"),
    ("ResyncApprovalRequired", "PruneRefused"),
    ("EmptyKey", "MappingInvalid"),
    ("RoleTooNarrow", "PermissionDenied"),
    ("Denied", "PermissionDenied"),
    ("Disk", "MemberIll"),
    ("CPU", "MemberIll"),
    ("CPULimit", "MemberIll"),
    ("Network", "MemberIll"),
    ("Unresponsive", "MemberIll"),
    ("Memory", "MemoryLow"),
    ("OldRelease", "EtcdKnownDefect"),
    ("RangeBypassesAuth", "EtcdKnownDefect"),
    ("AlarmBypassesAuth", "EtcdKnownDefect"),
    ("DefragmentationNotDurable", "EtcdKnownDefect"),
];

#[derive(clap::Args, Debug)]
pub(crate) struct Arguments {
    /// A reason, alert, condition, state or phase, such as QuorumLost; default: list all.
    #[arg(value_name = "WORD")]
    word: Option<String>,
    /// Has no effect, so that an alias with a namespace works.
    #[arg(short = 'n', long = "namespace", hide = true)]
    _namespace: Option<String>,
}

pub(crate) fn execute(arguments: &Arguments) -> anyhow::Result<Exit> {
    let text = match &arguments.word {
        None => list_words(RUNBOOK),
        Some(word) => {
            explain_word(RUNBOOK, word).ok_or_else(|| Problem::Usage(unknown_word_message(RUNBOOK, word)))?
        }
    };
    terminal::print(&terminal::wrap_to_terminal(&text))?;
    Ok(Exit::Done)
}

/// Whether the runbook has an entry for a word. Tests use it to check the words that other crates print.
pub fn is_explained(word: &str) -> bool {
    explain_word(RUNBOOK, word).is_some()
}

/// Everything that can be explained.
pub(crate) fn known_words() -> Vec<String> {
    runbook_entries(RUNBOOK).map(|(word, _)| word.to_owned()).collect()
}

/// Each word with its Markdown: reasons and alerts are headings, and other words are items "- **Word**: text".
fn runbook_entries(runbook: &str) -> impl Iterator<Item = (&str, &str)> {
    let sections = runbook.split("\n##").skip(1).filter_map(|part| part.strip_prefix('#')?.split_once('\n'));
    let items = runbook.lines().filter_map(|line| line.strip_prefix("- **")?.split_once("**: "));
    sections.chain(items).map(|(word, text)| (word.trim_start_matches('#').trim(), text.trim()))
}

/// All entries of a word as plain text. A word may have several, such as the state STALLED and the condition Stalled.
fn explain_word(runbook: &str, word: &str) -> Option<String> {
    let synonym = SYNONYMS.iter().find(|(name, _)| name.eq_ignore_ascii_case(word));
    // A word that has a synonym is also looked up itself, because a reason may have the same name.
    let words = std::iter::once(word).chain(synonym.map(|(_, known)| *known));
    let found = words
        .flat_map(|word| runbook_entries(runbook).filter(move |(known, _)| known.eq_ignore_ascii_case(word)));
    let texts: Vec<String> =
        found.map(|(word, text)| format!("{word}\n\n{}\n", to_plain_text(text))).collect();
    (!texts.is_empty()).then(|| texts.join("\n"))
}

fn list_words(runbook: &str) -> String {
    let width = runbook_entries(runbook).map(|(word, _)| word.len()).max().unwrap_or(0);
    let line = |(word, text): (&str, &str)| {
        format!("{word:width$}  {}\n", to_plain_text(text.lines().next().unwrap_or_default()))
    };
    runbook_entries(runbook).map(line).collect()
}

fn unknown_word_message(runbook: &str, word: &str) -> String {
    let lower = word.to_lowercase();
    let likeness = |known: &str| {
        let known = known.to_lowercase();
        strsim::normalized_damerau_levenshtein(&known, &lower) + f64::from(known.contains(&lower))
    };
    let mut near: Vec<(f64, &str)> = runbook_entries(runbook)
        .map(|(known, _)| (likeness(known), known))
        .filter(|(likeness, _)| *likeness > 0.6)
        .collect();
    near.sort_by(|one, other| other.0.total_cmp(&one.0));
    let near: Vec<&str> = near.into_iter().take(5).map(|(_, known)| known).collect();
    if near.is_empty() {
        format!("{word} is not known; `kubectl quorate explain` lists all words")
    } else {
        format!("{word} is not known; similar: {}", near.join(", "))
    }
}

/// Converts the runbook's Markdown. Commands are indented, and each row of a table becomes a line for each of its columns.
fn to_plain_text(markdown: &str) -> String {
    let mut lines = Vec::new();
    let mut is_code = false;
    let mut columns = Vec::new();
    for line in markdown.lines() {
        if line.starts_with("```") {
            is_code = !is_code;
        } else if is_code {
            lines.push(format!("    {line}"));
        } else if let Some(row) = line.strip_prefix('|') {
            let cells = row.trim_end_matches('|').split('|').map(|cell| strip_inline_markup(cell.trim()));
            if columns.is_empty() {
                columns = cells.collect();
            } else if !row.starts_with('-') {
                let marks = std::iter::once('-').chain(std::iter::repeat(' '));
                lines.extend(
                    marks
                        .zip(&columns)
                        .zip(cells)
                        .map(|((mark, column), cell)| format!("{mark} {column}: {cell}")),
                );
            }
        } else {
            columns.clear();
            lines.push(strip_inline_markup(line));
        }
    }
    lines.join("\n")
}

/// Removes emphasis and the marks of code and links. A link to another page is followed by its address.
fn strip_inline_markup(line: &str) -> String {
    let line = line.replace("**", "").replace('`', "");
    let mut parts = line.split('[');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (label, rest) = part.split_once(']').unwrap_or((part, ""));
        text += &match rest.strip_prefix('(').and_then(|rest| rest.split_once(')')) {
            Some((target, rest)) if target.starts_with('#') => format!("{label}{rest}"),
            Some((target, rest)) => format!("{label} ({MANUAL}{target}){rest}"),
            None => format!("{label}{rest}"),
        };
    }
    text
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    const SAMPLE: &str = "\
## Conditions

### QuorumLost

Too few voters answer.
**Action:** read [DataLost], [this](#x) and [the guide](restore.md#y).

| cause | remedy |
|---|---|
| a `node` | start it |

```console
kubectl get pods -o jsonpath={.items[0]}
```

## Alerts

#### EtcdDown

It is down.

## States

- **ASLEEP**: No member runs.
";

    #[test]
    fn an_entry_is_plain_text_and_ends_at_the_next_heading() {
        expect![[r#"
            QuorumLost

            Too few voters answer.
            Action: read DataLost, this and the guide (https://github.com/quorate/quorate/blob/main/docs/restore.md#y).

            - cause: a node
              remedy: start it

                kubectl get pods -o jsonpath={.items[0]}
        "#]].assert_eq(&explain_word(SAMPLE, "quorumlost").unwrap());
        assert_eq!(explain_word(SAMPLE, "Lost"), None);
    }

    #[test]
    fn the_nearest_words_are_suggested() {
        assert_eq!(unknown_word_message(SAMPLE, "quorum"), "quorum is not known; similar: QuorumLost");
        assert_eq!(
            unknown_word_message(SAMPLE, "QourumLots"),
            "QourumLots is not known; similar: QuorumLost"
        );
        assert_eq!(
            unknown_word_message(SAMPLE, "Gone"),
            "Gone is not known; `kubectl quorate explain` lists all words"
        );
    }

    #[test]
    fn the_last_word_of_a_mirror_leads_to_its_entry() {
        for (name, reason) in SYNONYMS {
            let text = explain_word(RUNBOOK, name).unwrap();
            let is_own_reason = runbook_entries(RUNBOOK).any(|(word, _)| word == *name);
            assert_eq!(text.lines().next(), Some(if is_own_reason { *name } else { *reason }));
            assert!(text.lines().any(|line| line == *reason), "{text}");
        }
    }

    #[test]
    fn every_state_and_condition_is_explained_without_markdown() {
        let quoted = |source: &'static str, mark: &'static str| {
            source.lines().filter(move |line| line.contains(mark)).filter_map(|line| line.split('"').nth(1))
        };
        let states =
            quoted(include_str!("status/summary.rs"), "Self::").filter(|word| *word == word.to_uppercase());
        let failures = quoted(include_str!("../etcd/failure.rs"), "            Self::")
            .filter(|word| *word != "Unknown");
        let checks = include_str!("../diagnosis/doctor/report.rs").lines().map(str::trim);
        let checks = checks.skip_while(|line| *line != "pub enum Check {").take_while(|line| *line != "}");
        let checks = checks.filter_map(|line| line.strip_suffix(',')).filter(|word| !word.contains('('));
        for cause in quorate_api::repair::RepairCause::ALL {
            assert!(is_explained(&cause.to_string()), "{cause}");
        }
        let words: Vec<&str> = states
            .chain(checks)
            .chain(failures)
            .chain(quoted(include_str!("../api/condition.rs"), "pub const"))
            .collect();
        assert!(words.contains(&"DatabaseDamaged"), "{words:?}");
        assert!(words.contains(&"ASLEEP") && words.contains(&"BackupProven"), "{words:?}");
        for word in words.into_iter().map(str::to_owned).chain(super::known_words()) {
            let text =
                explain_word(RUNBOOK, &word).unwrap_or_else(|| panic!("{word} has no entry in reasons.md"));
            assert!(
                ["**", "`", "](", "|"].iter().all(|mark| !text.replace(" | sed", "").contains(mark)),
                "{text}"
            );
        }
    }

    #[test]
    fn without_a_word_all_are_listed() {
        expect![[r#"
            QuorumLost  Too few voters answer.
            EtcdDown    It is down.
            ASLEEP      No member runs.
        "#]]
        .assert_eq(&list_words(SAMPLE));
    }
}
