//! `crds`: the custom resource definitions as YAML.

use crate::exit::Exit;
use crate::terminal;

/// The generated files of the directory `crds`, to which `definitions` links. Generating them here would add 2 MB to the program.
const DEFINITIONS: [&str; 7] = [
    include_str!("definitions/etcdclusters.yaml"),
    include_str!("definitions/etcdmemberreplacements.yaml"),
    include_str!("definitions/etcdmirrors.yaml"),
    include_str!("definitions/etcdbackups.yaml"),
    include_str!("definitions/etcdbackupschedules.yaml"),
    include_str!("definitions/etcdrestores.yaml"),
    include_str!("definitions/etcdusers.yaml"),
];

#[derive(clap::Args, Debug)]
pub(crate) struct Arguments {}

pub(crate) fn execute(Arguments {}: &Arguments) -> anyhow::Result<Exit> {
    terminal::print(&yaml_documents())?;
    Ok(Exit::Done)
}

/// A separator replaces the first line of each file, which says how the file is generated.
fn yaml_documents() -> String {
    let lines = |file: &'static str| ["---\n"].into_iter().chain(file.split_inclusive('\n').skip(1));
    DEFINITIONS.into_iter().flat_map(lines).collect()
}

#[cfg(test)]
mod tests {
    use quorate_api::schema;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn the_yaml_says_what_the_definitions_say() {
        let read: Vec<Value> = serde_saphyr::from_str_multiple(&yaml_documents()).unwrap();
        assert!(json!(read) == json!(schema::all_crds()), "run `UPDATE_EXPECT=1 cargo test --test it crds`");
    }

    #[test]
    fn words_that_yaml_1_1_takes_for_booleans_are_quoted() {
        // kubectl reads YAML 1.1, where Off without quotation marks is false. In an enum it would be refused.
        let text = yaml_documents();
        let bare = |line: &str| {
            let value = line.trim_start_matches([' ', '-']).rsplit(": ").next().unwrap_or_default();
            matches!(value.to_lowercase().as_str(), "on" | "off" | "yes" | "no" | "y" | "n")
        };
        let wrong: Vec<&str> = text.lines().filter(|line| bare(line)).collect();
        assert!(wrong.is_empty(), "{wrong:?}");
    }
}
