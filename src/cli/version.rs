//! `version`: the versions of this program and of the installed operators.

use k8s_openapi::api::apps::v1::Deployment;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use crate::connect::Options;
use crate::exit::Exit;
use crate::output::Output;
use crate::problem::Problem;
use crate::style::strip_control_characters;
use crate::terminal;

const OPERATOR_SELECTOR: &str = "app.kubernetes.io/name=quorate,app.kubernetes.io/component=operator";
pub(crate) const USUAL_NAMESPACE: &str = "quorate-system";

#[derive(clap::Args, Debug)]
pub(crate) struct Arguments {
    /// Show only the version of this program, without connecting to Kubernetes.
    #[arg(long)]
    client: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    connection: Options,
}

pub(crate) async fn execute(Arguments { client, output, connection }: Arguments) -> anyhow::Result<Exit> {
    let own = concat!("v", env!("CARGO_PKG_VERSION"));
    output.text(&format!("Client    {own}\n"))?;
    let found = if client { Vec::new() } else { list_operators(&connection).await? };
    let mut items = Vec::new();
    for operator in &found {
        let pod = operator.spec.as_ref().and_then(|spec| spec.template.spec.as_ref());
        let image = pod.and_then(|pod| pod.containers.first()?.image.as_deref()).unwrap_or_default();
        // An operator installed by 0.1.0 has no such label.
        let version = operator.labels().get("app.kubernetes.io/version").map_or("unknown", String::as_str);
        let namespace = operator.namespace().unwrap_or_default();
        let ready = operator.status.as_ref().and_then(|status| status.ready_replicas).unwrap_or_default();
        output.text(&format!(
            "Operator  {version} in {namespace}, image {}, {ready} ready\n",
            strip_control_characters(image)
        ))?;
        items.push(
            json!({"version": version, "namespace": namespace, "image": image, "readyReplicas": ready}),
        );
    }
    output.json(&json!({"client": own, "operators": Value::from(items)}))?;
    if !client && found.is_empty() {
        terminal::print_error("No operator was found in this Kubernetes cluster.");
        return Ok(Exit::Unavailable);
    }
    Ok(Exit::Done)
}

/// The operators' Deployments in all namespaces, or only in the usual one if the user may not list all.
async fn list_operators(connection: &Options) -> anyhow::Result<Vec<Deployment>> {
    let host = connection.open().await?;
    match host.objects_in(None).labelled(OPERATOR_SELECTOR).await {
        Err(Problem::Forbidden(_)) => {
            Ok(host.objects_in(Some(USUAL_NAMESPACE)).labelled(OPERATOR_SELECTOR).await?)
        }
        found => Ok(found?),
    }
}
