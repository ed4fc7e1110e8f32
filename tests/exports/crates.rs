//! rustdoc's descriptions of the workspace's crates, and the paths by which a program can name their items.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::path::Path;
use std::process::{Command, Stdio};
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use rustdoc_types::{Crate, FORMAT_VERSION, Id, Item, ItemEnum, ItemKind, ItemSummary, Visibility};
use serde_json::Value;

const LIBRARY: &str = "quorate";
/// A module that re-exports its parent has paths of any length.
const MAX_PATHS: usize = 100_000;

/// An item, as one of the crates refers to it. Each crate has IDs of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ItemRef {
    crate_index: usize,
    id: Id,
}

impl ItemRef {
    /// Another item that the same crate refers to.
    pub(crate) fn with_id(self, id: Id) -> Self {
        Self { id, ..self }
    }
}

#[derive(Default)]
pub(crate) struct Crates {
    descriptions: Vec<Crate>,
    /// Items by the path of their definition, which is the same in all crates.
    definitions: HashMap<(Vec<String>, ItemKind), ItemRef>,
}

impl Crates {
    /// Runs rustdoc on all crates of a workspace that are published.
    pub(crate) fn document(checkout: &Path) -> Result<Self> {
        let metadata: Value =
            serde_json::from_slice(&cargo(checkout, &["metadata", "--no-deps", "--format-version=1"])?)?;
        let target = metadata
            .get("target_directory")
            .and_then(Value::as_str)
            .context("cargo names no target directory")?;
        // With fewer packages cargo would choose other features than `cargo lint`, and check the dependencies again.
        cargo(checkout, &["doc", "--workspace", "--lib", "--no-deps", "--quiet"])?;
        let mut crates = Self::default();
        for package in metadata.get("packages").and_then(Value::as_array).into_iter().flatten() {
            if package.get("publish").is_some_and(Value::is_null)
                && let Some(name) = package.get("name").and_then(Value::as_str)
            {
                let file = format!("{target}/doc/{}.json", name.replace('-', "_"));
                crates.add(&file).with_context(|| format!("cannot read {file}"))?;
            }
        }
        Ok(crates)
    }

    fn add(&mut self, file: &str) -> Result<()> {
        let description: Crate = serde_json::from_slice(&fs::read(file)?)?;
        let format = description.format_version;
        ensure!(format == FORMAT_VERSION, "this toolchain needs rustdoc-types 0.{format}");
        let crate_index = self.descriptions.len();
        for (&id, summary) in description.paths.iter().filter(|(_, summary)| summary.crate_id == 0) {
            self.definitions.insert((summary.path.clone(), summary.kind), ItemRef { crate_index, id });
        }
        self.descriptions.push(description);
        Ok(())
    }

    pub(crate) fn item(&self, item: ItemRef) -> Option<&Item> {
        self.descriptions.get(item.crate_index)?.index.get(&item.id)
    }

    pub(crate) fn summary(&self, item: ItemRef) -> Option<&ItemSummary> {
        self.descriptions.get(item.crate_index)?.paths.get(&item.id)
    }

    /// The same item in the crate that defines it; `None` if that is not in the workspace.
    pub(crate) fn definition(&self, item: ItemRef) -> Option<ItemRef> {
        if self.item(item).is_some_and(|found| found.crate_id == 0) {
            return Some(item);
        }
        let summary = self.summary(item)?;
        self.definitions.get(&(summary.path.clone(), summary.kind)).copied()
    }

    /// Every public path of the library. A module and a function can have the same one.
    pub(crate) fn exports(&self) -> Result<BTreeMap<String, Vec<ItemRef>>> {
        let root = self.definitions.get(&(vec![LIBRARY.to_owned()], ItemKind::Module));
        let mut waiting =
            VecDeque::from([(LIBRARY.to_owned(), *root.context("the workspace lacks the library")?)]);
        let mut exports: BTreeMap<String, Vec<ItemRef>> = BTreeMap::new();
        for _ in 0..MAX_PATHS {
            let Some((parent, module)) = waiting.pop_front() else { break };
            let Some(Item { inner: ItemEnum::Module(contents), .. }) = self.item(module) else { continue };
            let children = contents.items.iter().filter_map(|id| self.item(module.with_id(*id)));
            for child in children.filter(|child| child.visibility == Visibility::Public) {
                let (name, id) = match (&child.inner, &child.name) {
                    (ItemEnum::Use(import), _) if import.is_glob => (None, import.id),
                    (ItemEnum::Use(import), _) => (Some(&import.name), import.id),
                    (_, Some(name)) => (Some(name), Some(child.id)),
                    (_, None) => continue,
                };
                let item =
                    module.with_id(id.with_context(|| format!("a re-export in {parent} has no target"))?);
                let item = self.definition(item).unwrap_or(item);
                if let Some(name) = name {
                    let path = format!("{parent}::{name}");
                    exports.entry(path.clone()).or_default().push(item);
                    waiting.push_back((path, item));
                } else {
                    waiting.push_back((parent.clone(), item));
                }
            }
        }
        ensure!(waiting.is_empty(), "the library has more than {MAX_PATHS} paths");
        Ok(exports)
    }
}

fn cargo(checkout: &Path, arguments: &[&str]) -> Result<Vec<u8>> {
    let mut command = Command::new("cargo");
    // Build scripts that read these variables of `cargo run` would run again.
    for (name, _) in
        env::vars().filter(|(name, _)| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_"))
    {
        command.env_remove(name);
    }
    command.env("RUSTDOC", concat!(env!("CARGO_MANIFEST_DIR"), "/rustdoc"));
    let output = command.args(arguments).current_dir(checkout).stderr(Stdio::inherit()).output()?;
    ensure!(output.status.success(), "`cargo {}` has failed", arguments.join(" "));
    Ok(output.stdout)
}
