//! Reads an EtcdMirror, and writes a field or an annotation of it.

use anyhow::Context as _;
use kube::api::{Patch, PatchParams};
use quorate_api::EtcdMirror;
use quorate_plan::mirror::writers::COMMAND;
use serde_json::{Value, json};

use crate::connect::Host;
use crate::exit::Exit;
use crate::problem::Problem;
use crate::{connect, git, terminal};

/// Selects an EtcdMirror.
#[derive(clap::Args, Debug)]
pub(crate) struct MirrorName {
    /// Name of the EtcdMirror.
    #[arg(value_name = "NAME", value_parser = crate::object_name::parse_mirror)]
    pub(super) name: String,
    #[command(flatten)]
    pub(super) connection: connect::Options,
}

/// Arguments of all commands that change an EtcdMirror.
#[derive(clap::Args, Debug)]
pub(crate) struct EditArguments {
    #[command(flatten)]
    pub(super) named: MirrorName,
    /// Only let the Kubernetes API check the change, and show it.
    #[arg(long)]
    pub(super) dry_run: bool,
}

fn annotation_patch(name: &str, value: &str) -> Value {
    json!({"metadata": {"annotations": {name: value}}})
}

pub(super) async fn read_mirror(host: &Host, name: &str) -> Result<EtcdMirror, Problem> {
    let missing = || Problem::Other(format!("there is no EtcdMirror {name} in namespace {}", host.namespace));
    match host.objects().find(name).await? {
        Some(mirror) => Ok(mirror),
        // Only a list shows whether the CRD is installed at all.
        None => match host.objects::<EtcdMirror>().labelled("").await {
            Err(Problem::NotInstalled) => Err(Problem::NotInstalled),
            Ok(_) | Err(_) => Err(missing()),
        },
    }
}

pub(super) async fn patch_mirror(change: &EditArguments, patch: &Value) -> anyhow::Result<Exit> {
    let host = change.named.connection.open().await?;
    let object = read_mirror(&host, &change.named.name).await?;
    write_change(&host, change, patch).await?;
    warn_of_gitops(&object, patch);
    Ok(Exit::Done)
}

pub(super) fn warn_of_gitops(before: &EtcdMirror, patch: &Value) {
    if let Some(warning) = patch.get("spec").and_then(|spec| git::gitops_warning(&before.metadata, spec)) {
        terminal::print_error(warning.trim_end());
    }
}

/// Writes a request for the agent that copies. Returns the EtcdMirror as it was before.
pub(super) async fn annotate_for_agent(
    change: &EditArguments,
    name: &str,
    value: &str,
) -> anyhow::Result<(Host, EtcdMirror)> {
    let host = change.named.connection.open().await?;
    let before = read_mirror(&host, &change.named.name).await?;
    let EtcdMirror { spec, status, .. } = &before;
    if status.as_ref().is_some_and(|status| status.observes) {
        let other = spec.sites.iter().find(|site| Some(&site.name) != spec.agent.site.as_ref());
        let other = other.map_or("", |site| &site.name);
        let why =
            format!("this declaration only observes: run the command in the Kubernetes cluster of {other}");
        return Err(Problem::Usage(why).into());
    }
    write_change(&host, change, &annotation_patch(name, value)).await?;
    Ok((host, before))
}

/// Patches the EtcdMirror, prints the outcome, and returns the changed object.
pub(super) async fn write_change(
    host: &Host,
    change: &EditArguments,
    patch: &Value,
) -> anyhow::Result<EtcdMirror> {
    let name = &change.named.name;
    let parameters = PatchParams {
        dry_run: change.dry_run,
        field_manager: Some(COMMAND.to_owned()),
        ..PatchParams::default()
    };
    let mirrors = host.objects::<EtcdMirror>();
    let changed =
        mirrors.send("patch", Some(name), mirrors.api.patch(name, &parameters, &Patch::Merge(patch))).await?;
    if change.dry_run {
        let yaml = serde_saphyr::to_string(patch).context("could not write the change as YAML")?;
        terminal::print(&format!("# The change would be:\n{yaml}"))?;
    } else {
        terminal::print(&format!("etcdmirror.quorate.dev/{name} patched\n"))?;
    }
    Ok(changed)
}
