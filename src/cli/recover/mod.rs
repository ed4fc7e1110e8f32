//! `recover`: a cluster whose quorum is lost for good goes on from the volume of one member.
//!
//! **Invariant:** the spec is edited only if the evidence of this very run leaves no majority that could live, and the user has
//! named exactly the lost members and the ID of the current data. From there on it is a restore (`restore.rs`).

pub(crate) mod inspect;
mod plan;

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_api::EtcdCluster;
use quorate_api::backup::StartFrom;
use quorate_api::cluster::ClusterState;
use quorate_api::condition::{READY, is_true};
use serde_json::json;

use crate::connect::{Options, positive};
use crate::output::Output;
use crate::problem::Problem;
use crate::restore::in_place::{InPlace, consequences, wrong_id};
use crate::terminal::quoted;
use crate::{Exit, restart, status};

/// Arguments of `recover`.
#[derive(clap::Args, Debug)]
pub(crate) struct Arguments {
    /// Name of the EtcdCluster.
    #[arg(value_name = "NAME")]
    name: String,
    /// The members that the plan counts as lost; confirms that they are gone permanently.
    #[arg(long, value_name = "MEMBERS", value_delimiter = ',', requires = "gives_up")]
    lost: Vec<String>,
    /// Current cluster ID; confirms that writes which only the lost members had will be discarded. Without this, the command only shows
    /// the evidence and the plan.
    #[arg(long, value_name = "CLUSTER_ID", requires = "lost")]
    gives_up: Option<String>,
    /// The member whose data are taken. Default: the one with the newest log.
    #[arg(long, value_name = "MEMBER")]
    survivor: Option<String>,
    /// Quorate's image, for the Pods that read the volumes. Default: that in the newest Pod of a member.
    #[arg(long, value_name = "IMAGE")]
    image: Option<String>,
    /// How long to wait until a volume is read.
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = positive)]
    patience: Duration,
    /// How long to wait until the new cluster serves.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = positive)]
    wait: Duration,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    connection: Options,
}

/// Shows the evidence and the plan. With consent it returns when the new cluster serves.
pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    let Arguments { name, lost, gives_up, survivor, image, patience, wait, output, connection } = &arguments;
    let target = InPlace::open(name, *wait, connection, *output).await?;
    let InPlace { host, found, place, .. } = &target;
    if let Some(given) = gives_up.as_deref() {
        let is_present = found.cluster_id() == Some(given);
        // A cluster that was woken meanwhile may have its quorum again.
        let is_under_way = !is_present
            || found.spec.state == ClusterState::Hibernated
            || restart::pods(host, name).await?.is_empty();
        let begun = found.spec.start_from.as_ref().filter(|from| {
            from.gives_up == *gives_up
                && from.survivor.is_some()
                && (survivor.is_none() || from.survivor == *survivor)
        });
        if let Some(from) = begun.filter(|_| is_under_way) {
            return target.go_on(given, from).await;
        }
        if !is_present {
            return Err(wrong_id(name, given).into());
        }
    }
    let present = target.present()?;
    if has_quorum(found) {
        return needs_nothing(name, *output);
    }
    output.text("First each member's volume is read, in a Pod of its own.\n")?;
    let members = inspect::members(host, found, image.as_deref(), *patience).await?;
    if has_quorum(&target.cluster().await?) {
        return needs_nothing(name, *output);
    }
    output.text(&format!("\n{}\n", plan::evidence(&members)))?;
    let plan = plan::plan(name, &members, survivor.as_deref()).map_err(Problem::Other)?;
    // A missing right to list them does not hold up a recovery.
    let schedules = status::backups::schedules(host, name).await.unwrap_or_default();
    let backup = schedules.into_iter().filter_map(|one| one.status?.last).max_by_key(|last| last.revision);
    output.text(&plan.words(name, backup.as_ref()))?;
    output.text(&consequences(found, &target.mirrors().await))?;
    output.text(&format!(
        "GitOps    suspend it for {name}: it must not revert spec.state or spec.startFrom meanwhile\n\n"
    ))?;
    let (source, names) = (&plan.source.status.name, plan.lost.join(","));
    if gives_up.is_none() {
        let image = image.as_ref().map(|image| format!(" --image={}", quoted(image))).unwrap_or_default();
        let command = format!(
            "kubectl quorate recover {name} --survivor={source} --lost={names} --gives-up={present}{image} --patience={}s {place}",
            patience.as_secs().max(1)
        );
        output.text(&format!(
            "Nothing was changed. If the lost members are gone permanently, run:\n  {command}\n"
        ))?;
        output.json(&json!({"changed": false, "clusterID": present, "survivor": source, "lost": plan.lost, "command": command}))?;
        return Ok(Exit::Done);
    }
    if lost.iter().map(String::as_str).collect::<BTreeSet<_>>()
        != plan.lost.iter().copied().collect::<BTreeSet<_>>()
    {
        let words = format!("--lost must name exactly {names}, so nothing was changed: read the plan above");
        return Err(Problem::Usage(words).into());
    }
    let from =
        StartFrom { survivor: Some(source.clone()), gives_up: gives_up.clone(), ..StartFrom::default() };
    target.finish(&from).await
}

fn has_quorum(cluster: &EtcdCluster) -> bool {
    cluster.status.as_ref().is_some_and(|status| is_true(&status.conditions, READY))
}

fn needs_nothing(name: &str, output: Output) -> anyhow::Result<Exit> {
    output.text(&format!("{name} has quorum, so nothing is needed.\n"))?;
    output.json(&json!({"changed": false, "hasQuorum": true}))?;
    Ok(Exit::Done)
}
