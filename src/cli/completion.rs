//! Completion: a script for shells, and the answers to kubectl, which runs `kubectl_complete-quorate` with the words so far.

use clap::{Command, Parser};
use kube::ResourceExt as _;

use crate::connect::{KUBE_SCOPE_FLAGS, Options};
use crate::exit::Exit;
use crate::{clusters, explain, terminal};

/// The name under which kubectl looks for the completion of its plugin.
pub(crate) const FOR_KUBECTL: &str = "kubectl_complete-quorate";

#[derive(clap::Args, Debug)]
pub(crate) struct Arguments {
    /// The shell. For `kubectl quorate`, link this program to kubectl_complete-quorate in your PATH instead.
    shell: clap_complete::Shell,
}

pub(crate) fn execute(mut root: Command, arguments: &Arguments) -> anyhow::Result<Exit> {
    let mut script = Vec::new();
    clap_complete::generate(arguments.shell, &mut root, "quorate", &mut script);
    terminal::print(&String::from_utf8_lossy(&script))?;
    Ok(Exit::Done)
}

/// The possible completions of the last word.
#[derive(Debug, PartialEq, Eq)]
enum Candidates {
    Words(Vec<String>),
    Clusters,
}

/// Prints the candidates for the last word, one in a line. Without any, the shell completes file names.
pub(crate) async fn answer_kubectl(root: Command, words: &[String]) -> anyhow::Result<Exit> {
    let (last, before) = words.split_last().map_or(("", words), |(last, before)| (last, before));
    let all = match completion_candidates(root, before, last) {
        Candidates::Words(words) => words,
        Candidates::Clusters => list_cluster_names(before).await.unwrap_or_default(),
    };
    let matching: Vec<String> = all.into_iter().filter(|word| word.starts_with(last)).collect();
    // Cobra's directive 4 turns off the completion of file names.
    terminal::print(&if matching.is_empty() { ":0\n".to_owned() } else { matching.join("\n") + "\n:4\n" })?;
    Ok(Exit::Done)
}

fn completion_candidates(mut root: Command, before: &[String], last: &str) -> Candidates {
    root.build();
    let mut command = &root;
    let mut positionals = 0;
    let mut words = before.iter();
    while let Some(word) = words.next() {
        let flag = command.get_arguments().find(|flag| flag_names(flag).any(|name| name == *word));
        if positionals == 0
            && let Some(inner) = command.find_subcommand(word)
        {
            command = inner;
        } else if KUBE_SCOPE_FLAGS.contains(&word.as_str())
            || flag.is_some_and(|flag| flag.get_action().takes_values())
        {
            if words.next().is_none() {
                return Candidates::Words(flag.map_or_default(possible_values));
            }
        } else if !word.starts_with('-') {
            positionals += 1;
        }
    }
    let positional = command.get_positionals().nth(positionals);
    let next_positional_is = |name: &str| {
        positional
            .and_then(clap::Arg::get_value_names)
            .is_some_and(|names| names.first().is_some_and(|first| first == name))
    };
    if last.starts_with('-') {
        Candidates::Words(
            command.get_arguments().filter(|flag| !flag.is_hide_set()).flat_map(flag_names).collect(),
        )
    } else if command.has_subcommands() {
        let visible = command.get_subcommands().filter(|inner| !inner.is_hide_set());
        Candidates::Words(visible.map(Command::get_name).map(str::to_owned).collect())
    } else if command.get_name() == "explain" {
        Candidates::Words(explain::known_words())
    } else if (next_positional_is("NAME") || next_positional_is("CLUSTER"))
        && !before.iter().any(|word| word == "mirror")
    {
        Candidates::Clusters
    } else {
        Candidates::Words(positional.map_or_default(possible_values))
    }
}

fn flag_names(flag: &clap::Arg) -> impl Iterator<Item = String> {
    flag.get_long()
        .map(|long| format!("--{long}"))
        .into_iter()
        .chain(flag.get_short().map(|short| format!("-{short}")))
}

fn possible_values(argument: &clap::Arg) -> Vec<String> {
    argument.get_possible_values().iter().map(|value| value.get_name().to_owned()).collect()
}

/// The EtcdClusters of the namespace that the words name.
async fn list_cluster_names(words: &[String]) -> anyhow::Result<Vec<String>> {
    #[derive(Parser)]
    struct ScopeFlags {
        #[command(flatten)]
        connection: Options,
    }
    let is_flag = |word: &str| KUBE_SCOPE_FLAGS.contains(&word.split('=').next().unwrap_or(word));
    let previous = std::iter::once("").chain(words.iter().map(String::as_str));
    let flags = words
        .iter()
        .zip(previous)
        .filter(|(word, previous)| is_flag(word) || KUBE_SCOPE_FLAGS.contains(previous));
    let arguments = ["quorate", "--timeout=2s"].into_iter().chain(flags.map(|(word, _)| word.as_str()));
    let host = ScopeFlags::try_parse_from(arguments)?.connection.open().await?;
    Ok(clusters::list_clusters(&host, Some(&host.namespace))
        .await?
        .iter()
        .map(kube::api::DynamicObject::name_any)
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The candidates for the last word of a line.
    fn of(line: &str) -> String {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let (last, before) = words.split_last().unwrap();
        match completion_candidates(crate::build_command(), before, last) {
            Candidates::Words(all) => {
                all.into_iter().filter(|word| word.starts_with(last)).collect::<Vec<_>>().join(" ")
            }
            Candidates::Clusters => "clusters".to_owned(),
        }
    }

    #[test]
    fn commands_flags_values_and_names_are_completed() {
        for (line, expected) in [
            ("rest", "restart restore restore-keys"),
            ("-n prod backup f", "follow fetch"),
            ("backup rec", ""),
            ("restore main --gi", "--gives-up"),
            ("health -o ", "text json"),
            ("status -n prod --ascii ", "clusters"),
            ("status main ", ""),
            ("explain QuorumL", "QuorumLost"),
        ] {
            assert_eq!(of(line), expected, "{line}");
        }
    }
}
