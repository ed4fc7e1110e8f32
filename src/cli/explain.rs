//! `explain`: prints the section of the operations manual about a reason, without a network.

use crate::problem::Problem;
use crate::{Exit, terminal};

/// The reasons. `docs/operations.md` gets them from this file, so that an edit of the documents compiles nothing.
const MANUAL: &str = include_str!("reasons.md");

/// Words with which `quorate mirror` ends, and the reasons that an EtcdMirror has for the same causes.
const OTHER_NAMES: [(&str, &str); 10] = [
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
];

/// Arguments of `explain`.
#[derive(clap::Args, Debug)]
pub(crate) struct Arguments {
    /// A reason such as QuorumLost; default: list all reasons.
    #[arg(value_name = "REASON")]
    reason: Option<String>,
}

/// Prints the section, or the list of reasons.
pub(crate) fn execute(arguments: &Arguments) -> anyhow::Result<Exit> {
    let Some(reason) = &arguments.reason else {
        terminal::print(&list(MANUAL))?;
        return Ok(Exit::Done);
    };
    let Some(section) = find(MANUAL, reason) else {
        return Err(Problem::Usage(unknown(MANUAL, reason)).into());
    };
    terminal::print(&format!("{}\n\n{}\n", section.heading, section.text))?;
    Ok(Exit::Done)
}

/// A section of the manual under a heading of the third level.
#[derive(Debug, PartialEq)]
struct Section<'a> {
    heading: &'a str,
    text: &'a str,
}

impl Section<'_> {
    /// A heading may have several reasons, if they share a section.
    fn reasons(&self) -> impl Iterator<Item = &str> {
        self.heading.split([',', '/', ' ']).map(|word| word.trim_matches('`')).filter(|word| !word.is_empty())
    }
}

fn sections(manual: &str) -> impl Iterator<Item = Section<'_>> {
    manual.split("\n### ").skip(1).map(|part| {
        let (heading, rest) = part.split_once('\n').unwrap_or((part, ""));
        // The section ends at the next heading of the first or second level.
        let end = ["\n# ", "\n## "].iter().filter_map(|mark| rest.find(mark)).min().unwrap_or(rest.len());
        let text = rest.get(..end).unwrap_or(rest);
        Section { heading: heading.trim(), text: text.trim() }
    })
}

fn find<'a>(manual: &'a str, reason: &str) -> Option<Section<'a>> {
    let other = OTHER_NAMES.iter().find(|(name, _)| name.eq_ignore_ascii_case(reason));
    let reason = other.map_or(reason, |(_, known)| *known);
    sections(manual).find(|section| section.reasons().any(|known| known.eq_ignore_ascii_case(reason)))
}

fn list(manual: &str) -> String {
    let width = sections(manual).map(|section| section.heading.chars().count()).max().unwrap_or(0);
    let line = |section: Section<'_>| {
        let first = section.text.lines().next().unwrap_or_default();
        format!("{:width$}  {first}\n", section.heading).replace("  \n", "\n")
    };
    sections(manual).map(line).collect()
}

fn unknown(manual: &str, reason: &str) -> String {
    let all: Vec<&str> = sections(manual).map(|section| section.heading).collect();
    let part = reason.to_lowercase();
    let similar: Vec<&str> =
        all.iter().copied().filter(|heading| heading.to_lowercase().contains(&part)).collect();
    if similar.is_empty() {
        format!("there is no reason {reason}; the reasons are: {}", all.join(", "))
    } else {
        format!("there is no reason {reason}; similar reasons are: {}", similar.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    const SAMPLE: &str = "\
# Operations

## Conditions

### QuorumLost
Too few voters answer.

Look at the nodes.

### DataLost, RolledBack
The guard refused to start.

## Other things
### Healthy
All is well.
";

    #[test]
    fn a_section_ends_where_the_next_heading_begins() {
        let section = find(SAMPLE, "quorumlost").unwrap();
        assert_eq!(section.text, "Too few voters answer.\n\nLook at the nodes.");
        assert_eq!(find(SAMPLE, "RolledBack").unwrap().text, "The guard refused to start.");
    }

    #[test]
    fn an_unknown_reason_lists_the_known_ones() {
        assert_eq!(find(SAMPLE, "Lost"), None);
        expect!["there is no reason Gone; the reasons are: QuorumLost, DataLost, RolledBack, Healthy"]
            .assert_eq(&unknown(SAMPLE, "Gone"));
    }

    #[test]
    fn a_part_of_a_name_lists_only_the_reasons_that_have_it() {
        assert_eq!(unknown(SAMPLE, "quorum"), "there is no reason quorum; similar reasons are: QuorumLost");
    }

    #[test]
    fn the_last_word_of_a_mirror_leads_to_its_section() {
        for (name, reason) in OTHER_NAMES {
            assert_eq!(find(MANUAL, name).map(|section| section.heading), Some(reason));
        }
    }

    #[test]
    fn without_a_reason_all_are_listed() {
        expect![[r#"
            QuorumLost            Too few voters answer.
            DataLost, RolledBack  The guard refused to start.
            Healthy               All is well.
        "#]]
        .assert_eq(&list(SAMPLE));
    }
}
