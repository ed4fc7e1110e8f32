//! `status`: shows the state of clusters, once or at every change.

pub(super) mod backups;
pub(super) mod fleet;
mod render;
mod summary;
mod watch;

use anyhow::Context as _;
use fleet::Fleet;
use kube::api::{Api, DynamicObject, ListParams};
use kube::core::ApiResource;
use kube::{Resource as _, ResourceExt as _};
use quorate_api::EtcdCluster;
use render::Related;
use serde_json::{Value, json};

use crate::connect::Host;
use crate::mirror::unfence::orphans;
use crate::problem::{Problem, Request};
use crate::terminal::Appearance;
use crate::{Exit, connect, terminal};

/// Plural name and group, in the terms of RBAC.
pub(crate) const RESOURCE: &str = "etcdclusters.quorate.dev";

/// Arguments of `status`.
#[derive(clap::Args, Debug)]
pub(crate) struct Arguments {
    /// Name of an EtcdCluster; default: all in the namespace.
    #[arg(value_name = "NAME")]
    name: Option<String>,
    /// Show the EtcdClusters of all namespaces.
    #[arg(short = 'A', long, conflicts_with_all = ["name", "namespace"])]
    all_namespaces: bool,
    #[command(flatten)]
    connection: connect::Options,
    /// Format of the output.
    #[arg(short, long, value_name = "FORM", default_value = "table")]
    output: Output,
    /// Show every change until Ctrl-C.
    #[arg(short, long)]
    watch: bool,
    #[command(flatten)]
    appearance: Appearance,
}

/// Format of the output.
#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
enum Output {
    /// The state for people: details of one cluster, or one row per cluster.
    Table,
    /// The objects as JSON.
    Json,
    /// The objects as YAML.
    Yaml,
    /// Resource and name only.
    Name,
}

/// Objects per request: enough for a single request in nearly every Kubernetes cluster.
const PAGE: u32 = 500;
/// Maximum number of requests, so that a server with an endless list cannot block the command.
const PAGES: usize = 200;
/// Maximum number of other clusters that are listed if the named one does not exist.
const SUGGESTIONS: usize = 10;

/// Shows the clusters, and returns the exit code of the worst one.
pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    let host = arguments.connection.open().await?;
    if arguments.watch {
        return watch::execute(&host, &arguments).await;
    }
    let Some(name) = &arguments.name else {
        let objects = list(&host, arguments.scope(&host)).await?;
        if objects.is_empty() && arguments.output == Output::Table {
            terminal::print_error(&none(&host, arguments.all_namespaces).await);
            return Ok(Exit::Done);
        }
        let related = match objects.as_slice() {
            [only] if !arguments.all_namespaces => arguments.related(&host, &understand(only)?).await,
            _ => Related::default(),
        };
        return arguments.show_all(&objects, &related);
    };
    let object = get(&host, name).await?;
    arguments.show(&object, &arguments.related(&host, &understand(&object)?).await)
}

impl Arguments {
    /// The namespace to list; `None` means all.
    fn scope<'a>(&self, host: &'a Host) -> Option<&'a str> {
        (!self.all_namespaces).then_some(host.namespace.as_str())
    }

    async fn related(&self, host: &Host, cluster: &EtcdCluster) -> Related {
        if self.output != Output::Table {
            return Related::default();
        }
        let name = cluster.name_any();
        let fences = cluster.status.as_ref().map(|status| status.fenced_by.as_slice()).unwrap_or_default();
        Related {
            backups: backups::read(host, &name, &self.appearance.style()).await,
            orphaned_fences: orphans(host, &name, fences).await.unwrap_or_default(),
        }
    }

    /// Shows one cluster.
    fn show(&self, object: &DynamicObject, related: &Related) -> anyhow::Result<Exit> {
        let cluster = understand(object)?;
        let text = match self.output {
            Output::Table => render::details(&cluster, related, &self.appearance.style()),
            Output::Json => json_text(&plain(object)?)?,
            Output::Yaml => yaml_text(&plain(object)?)?,
            Output::Name => name_text(object),
        };
        terminal::print(&text)?;
        Ok(summary::summarize(&cluster).exit())
    }

    /// Shows the result of a list: the details of a single cluster, else one row per cluster.
    fn show_all(&self, objects: &[DynamicObject], related: &Related) -> anyhow::Result<Exit> {
        let clusters: Vec<EtcdCluster> = objects.iter().map(understand).collect::<anyhow::Result<_>>()?;
        let text = match self.output {
            Output::Table => self.table(&clusters, related),
            Output::Json => json_text(&list_value(objects)?)?,
            Output::Yaml => yaml_text(&list_value(objects)?)?,
            Output::Name => objects.iter().map(name_text).collect(),
        };
        terminal::print(&text)?;
        Ok(worst(&clusters))
    }

    fn table(&self, clusters: &[EtcdCluster], related: &Related) -> String {
        match clusters {
            [only] if !self.all_namespaces => render::details(only, related, &self.appearance.style()),
            clusters => {
                let Fleet { listed, count } = Fleet::of(clusters, terminal::is_terminal());
                let rows = if listed.is_empty() {
                    String::new()
                } else {
                    render::overview(&listed, self.all_namespaces, &self.appearance.style())
                };
                match count {
                    Some(count) if terminal::is_terminal() => format!("{rows}{count}\n"),
                    Some(count) => {
                        terminal::print_error(&count);
                        rows
                    }
                    None => rows,
                }
            }
        }
    }
}

/// The state of a cluster as a word and a phrase.
pub(crate) fn verdict(cluster: &EtcdCluster) -> (&'static str, String) {
    let verdict = summary::summarize(cluster);
    (verdict.state.word(), verdict.phrase)
}

/// The exit code for several clusters.
pub(crate) fn worst(clusters: &[EtcdCluster]) -> Exit {
    let exits = clusters.iter().map(|cluster| summary::summarize(cluster).exit());
    exits.fold(Exit::Done, |worst, exit| match (worst, exit) {
        (Exit::Unavailable, _) | (_, Exit::Unavailable) => Exit::Unavailable,
        (Exit::Degraded, _) | (_, Exit::Degraded) => Exit::Degraded,
        (worst, _) => worst,
    })
}

/// Reads EtcdClusters as untyped objects, so that `-o json` also shows the fields of a newer version.
fn api(host: &Host, namespace: Option<&str>) -> Api<DynamicObject> {
    let resource = ApiResource::erase::<EtcdCluster>(&());
    match namespace {
        Some(namespace) => Api::namespaced_with(host.client.clone(), namespace, &resource),
        None => Api::all_with(host.client.clone(), &resource),
    }
}

/// Reads one cluster of the chosen namespace.
pub(crate) async fn get(host: &Host, name: &str) -> anyhow::Result<DynamicObject> {
    let request =
        Request { verb: "get", resource: RESOURCE, name: Some(name), namespace: Some(&host.namespace) };
    match host.call(request, api(host, Some(&host.namespace)).get_opt(name)).await? {
        Some(object) => Ok(object),
        None => Err(missing(host, name).await.into()),
    }
}

/// Reads all clusters of a namespace, or of all namespaces.
pub(crate) async fn list(host: &Host, namespace: Option<&str>) -> Result<Vec<DynamicObject>, Problem> {
    let api = api(host, namespace);
    let request = Request { verb: "list", resource: RESOURCE, name: None, namespace };
    let mut parameters = ListParams::default().limit(PAGE);
    let mut objects = Vec::new();
    for _ in 0..PAGES {
        let page = host.call(request, api.list(&parameters)).await?;
        objects.extend(page.items);
        match page.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => parameters = parameters.continue_token(&token),
            None => break,
        }
    }
    Ok(objects)
}

/// Turns an object into an `EtcdCluster`.
pub(crate) fn understand(object: &DynamicObject) -> anyhow::Result<EtcdCluster> {
    let value = serde_json::to_value(object).context("could not read an answer of the Kubernetes API")?;
    serde_json::from_value(value).with_context(|| {
        format!(
            "the EtcdCluster {}/{} cannot be read by this version of kubectl quorate; use the version of the operator",
            object.namespace().unwrap_or_default(),
            object.name_any()
        )
    })
}

/// The error for a cluster that does not exist, with the names of other clusters.
async fn missing(host: &Host, name: &str) -> Problem {
    // A user who may not list all namespaces gets the clusters of the chosen one. If Quorate is not installed, that is
    // the better error.
    let elsewhere = match list(host, None).await {
        Ok(objects) => objects,
        Err(problem @ Problem::NotInstalled) => return problem,
        Err(_) => list(host, Some(&host.namespace)).await.unwrap_or_default(),
    };
    let here = elsewhere.iter().filter(|object| object.namespace().as_ref() == Some(&host.namespace));
    let similar =
        here.map(DynamicObject::name_any).find(|other| strsim::damerau_levenshtein(other, name) <= 2);
    let hint = similar.map_or_else(|| suggestions(&elsewhere), |other| format!("; did you mean {other}?"));
    Problem::Other(format!("there is no EtcdCluster {name} in namespace {}{hint}", host.namespace))
}

/// The message for an empty list.
async fn none(host: &Host, all_namespaces: bool) -> String {
    if all_namespaces {
        return "There is no EtcdCluster in any namespace.".to_owned();
    }
    let elsewhere = list(host, None).await.unwrap_or_default();
    format!("There is no EtcdCluster in namespace {}{}.", host.namespace, suggestions(&elsewhere))
}

fn suggestions(objects: &[DynamicObject]) -> String {
    let names: Vec<String> = objects
        .iter()
        .take(SUGGESTIONS)
        .map(|object| format!("{}/{}", object.namespace().unwrap_or_default(), object.name_any()))
        .collect();
    match objects.len().saturating_sub(SUGGESTIONS) {
        _ if names.is_empty() => String::new(),
        0 => format!("; other ones: {} (choose with -n NAMESPACE)", names.join(", ")),
        more => format!("; other ones: {} and {more} more (choose with -n NAMESPACE)", names.join(", ")),
    }
}

/// The object without the records of server-side apply, which kubectl does not show either.
fn plain(object: &DynamicObject) -> anyhow::Result<Value> {
    let mut object = object.clone();
    object.metadata.managed_fields = None;
    // The items of a list have no type of their own.
    let types = kube::core::TypeMeta {
        api_version: EtcdCluster::api_version(&()).into_owned(),
        kind: EtcdCluster::kind(&()).into_owned(),
    };
    object.types.get_or_insert(types);
    serde_json::to_value(&object).context("could not write an object as JSON")
}

fn list_value(objects: &[DynamicObject]) -> anyhow::Result<Value> {
    let items: Vec<Value> = objects.iter().map(plain).collect::<anyhow::Result<_>>()?;
    Ok(json!({"apiVersion": "v1", "kind": "List", "metadata": {}, "items": items}))
}

fn json_text(value: &Value) -> anyhow::Result<String> {
    Ok(serde_json::to_string_pretty(value).context("could not write JSON")? + "\n")
}

fn yaml_text(value: &Value) -> anyhow::Result<String> {
    serde_saphyr::to_string(value).context("could not write YAML")
}

fn name_text(object: &DynamicObject) -> String {
    format!("etcdcluster.{}/{}\n", quorate_api::GROUP, object.name_any())
}
