//! `replace`: requests the replacement of a member, and shows its progress.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use futures::{StreamExt as _, TryStreamExt as _};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::{Api, PostParams};
use kube::core::ObjectMeta;
use kube::runtime::{WatchStreamExt as _, watcher};
use kube::{Resource as _, ResourceExt as _};
use quorate_api::EtcdMemberReplacement;
use quorate_api::cluster::{EtcdClusterStatus, MemberStatus};
use quorate_api::quantity::parse_bytes;
use quorate_api::reference::ClusterRef;
use quorate_api::replacement::{
    EtcdMemberReplacementSpec, EtcdMemberReplacementStatus, Phase, ReplacementPlacement, ReplacementStorage,
    ReplacementStrategy, ReplacementVolume,
};
use quorate_etcd::quorum::may_be_replaced;
use serde::de::DeserializeOwned;

use crate::connect::{Host, Objects};
use crate::exit::Exit;
use crate::problem::Problem;
use crate::{clusters, connect, terminal};

/// `members[].health` of a healthy member.
const HEALTHY: &str = "Healthy";
/// Kubernetes' label for the zone of a node.
const ZONE: &str = "topology.kubernetes.io/zone";
/// Kubernetes' label for the name of a node.
const NODE: &str = "kubernetes.io/hostname";
/// How long the command waits for the operator to accept or reject the request.
const FIRST_STATUS_DEADLINE: Duration = Duration::from_secs(5);

#[derive(clap::Args, Debug)]
pub(crate) struct Arguments {
    /// Name of the EtcdCluster.
    #[arg(value_name = "CLUSTER", value_parser = crate::object_name::parse_cluster)]
    cluster: String,
    /// Name of the member to replace, such as main-2.
    #[arg(value_name = "MEMBER", required_unless_present_any = ["on_node", "all"], conflicts_with = "on_node", value_parser = crate::object_name::parse_member)]
    member: Option<String>,
    /// Replace the member on this node.
    #[arg(long, value_name = "NODE")]
    on_node: Option<String>,
    /// Replace all members, one at a time.
    #[arg(long, conflicts_with_all = ["member", "on_node", "to_node", "to_zone", "keep_volume"])]
    all: bool,
    /// Run the new member on this node.
    #[arg(long, value_name = "NODE", conflicts_with = "to_zone")]
    to_node: Option<String>,
    /// Run the new member in this zone.
    #[arg(long, value_name = "ZONE")]
    to_zone: Option<String>,
    /// Storage class of the new member's volume.
    #[arg(long, value_name = "CLASS")]
    storage_class: Option<String>,
    /// Size of the new member's volume; it may be smaller than that of the cluster's other volumes.
    #[arg(long, value_name = "SIZE")]
    size: Option<String>,
    /// Whether the new member joins first or the old one leaves first.
    #[arg(long, value_name = "ORDER", default_value = "auto")]
    strategy: Strategy,
    /// Use the old member's volume again, and put its data aside.
    #[arg(long, conflicts_with_all = ["to_node", "to_zone", "storage_class", "size"])]
    keep_volume: bool,
    /// Only check whether the replacement is possible, by the Kubernetes API and the cluster's status.
    #[arg(long)]
    dry_run: bool,
    /// Show the steps until the replacement has ended, or until this time is over.
    #[arg(long, value_name = "DURATION", num_args = 0..=1, default_missing_value = "1h", value_parser = connect::parse_duration)]
    wait: Option<Duration>,
    #[command(flatten)]
    connection: connect::Options,
}

/// Order of a replacement.
#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
enum Strategy {
    /// The new member joins first if the old one is healthy.
    Auto,
    /// The new member joins first.
    AddFirst,
    /// The old member leaves first.
    RemoveFirst,
}

/// Creates the EtcdMemberReplacement. With `--wait` it returns when the replacement has ended.
pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    let host = arguments.connection.open().await?;
    let mut object = arguments.object();
    if let Some((placement, hostname)) =
        object.spec.placement.as_mut().zip(arguments.read_hostname(&host).await?)
    {
        placement.node_selector.insert(NODE.to_owned(), hostname);
    }
    let cluster = clusters::read_cluster(&host, &arguments.cluster).await?;
    clusters::read_inherited(&host, &cluster).await.add_untracked_metadata(&mut object.metadata);
    let status = cluster.status.unwrap_or_default();
    if !status.members.is_empty() && !arguments.all {
        // The operator also accepts the name of a member that is still joining.
        let is_candidate = |member: &&MemberStatus| !member.joining || arguments.member.is_some();
        let members: Vec<&MemberStatus> = status.members.iter().filter(is_candidate).collect();
        arguments.find_member(&members).map_err(Problem::Other)?;
    }
    arguments.warn_of_empty_zone(&host).await;
    let replacements = host.objects::<EtcdMemberReplacement>();
    let parameters = PostParams { dry_run: arguments.dry_run, field_manager: Some("quorate-cli".to_owned()) };
    let created = replacements.send("create", None, replacements.api.create(&parameters, &object)).await?;
    let name = created.name_any();
    if arguments.dry_run {
        let description = arguments.check_by_status(&status).map_err(Problem::Other)?;
        arguments.check_size(&cluster.spec.fitting_quota())?;
        if let Some(class) = &arguments.storage_class {
            arguments.find_named(host.global::<StorageClass>(), class).await?;
        }
        let spec = serde_saphyr::to_string(&created.spec).context("could not write the request as YAML")?;
        terminal::print(&format!("# It is possible, and nothing was changed yet. {description}\n{spec}"))?;
        return Ok(Exit::Done);
    }
    terminal::print(&format!("etcdmemberreplacement.quorate.dev/{name} created\n"))?;
    let watch = format!("kubectl get emr {name} {} --watch", arguments.connection.for_kubectl(&host));
    if let Some(timeout) = arguments.wait {
        return follow_replacement(&host, replacements.api, &name, timeout, &watch).await;
    }
    if let Some(rejected) =
        first_status(&replacements, &name).await.filter(|status| status.phase == Some(Phase::Rejected))
    {
        return Err(
            Problem::Other(format!("it was rejected: {}", rejected.message.unwrap_or_default())).into()
        );
    }
    terminal::print(&format!("Watch its progress with: {watch}\n"))?;
    Ok(Exit::Done)
}

/// The replacement's first status with a phase, if the operator writes one soon and the user may read it.
async fn first_status(
    replacements: &Objects<'_, EtcdMemberReplacement>,
    name: &str,
) -> Option<EtcdMemberReplacementStatus> {
    let begun = Instant::now();
    while begun.elapsed() < FIRST_STATUS_DEADLINE {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let status = replacements.get(name).await.ok()?.status;
        if status.as_ref().is_some_and(|status| status.phase.is_some()) {
            return status;
        }
    }
    None
}

impl Arguments {
    fn object(&self) -> EtcdMemberReplacement {
        let who = self.member.as_ref().or(self.on_node.as_ref()).unwrap_or(&self.cluster);
        let mut object = EtcdMemberReplacement::new("", self.spec());
        object.metadata = ObjectMeta { generate_name: Some(format!("{who}-")), ..ObjectMeta::default() };
        object
    }

    /// Finds the member that the arguments name, directly or by its node.
    fn find_member<'a>(&self, members: &[&'a MemberStatus]) -> Result<&'a MemberStatus, String> {
        let who = self.member.as_ref().or(self.on_node.as_ref()).map_or("member", |name| name.as_str());
        let is_meant = |member: &&MemberStatus| match &self.member {
            Some(name) => member.name == *name,
            None => member.node == self.on_node,
        };
        let matching: Vec<&MemberStatus> = members.iter().copied().filter(is_meant).collect();
        let what = match matching.as_slice() {
            [member] => return Ok(member),
            [] => "is not a member of this cluster, nor a node that runs one",
            _ => "runs more than one member",
        };
        let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
        Err(format!("it would be rejected: {who} {what}. The members are {}.", names.join(", ")))
    }

    /// Checks the request as the operator would, by the cluster's status. Returns a description of the replacement.
    fn check_by_status(&self, status: &EtcdClusterStatus) -> Result<String, String> {
        let voters: Vec<&MemberStatus> = status.members.iter().filter(|member| !member.joining).collect();
        let is_healthy = |member: &MemberStatus| member.health == HEALTHY;
        let first = voters.iter().copied().min_by_key(|member| (is_healthy(member), member.role == "leader"));
        let member = first.filter(|_| self.all).map_or_else(|| self.find_member(&voters), Ok)?;
        let healthy = voters.iter().filter(|member| is_healthy(member)).count();
        let spec = self.spec();
        let strategy = spec.strategy.resolve(is_healthy(member), spec.volume);
        let joins_first = strategy == ReplacementStrategy::AddFirst;
        let healthy_others =
            may_be_replaced(&member.name, is_healthy(member), healthy, voters.len(), joins_first)
                .map_err(|why| format!("it would be rejected: {why}"))?;
        if is_healthy(member)
            && status.dispute.as_ref().is_some_and(quorate_api::consistency::Dispute::is_tie)
        {
            return Err("it would wait, because the members' data differ. Decide that first, with kubectl quorate resolve.".to_owned());
        }
        let order = if joins_first { "the new member joins first" } else { "the old member leaves first" };
        Ok(format!(
            "{}: {order}; {healthy_others} of the {} other voters are healthy",
            member.name,
            voters.len() - 1
        ))
    }

    fn check_size(&self, quota: &str) -> Result<(), Problem> {
        let Some(size) = &self.size else { return Ok(()) };
        if parse_bytes(size).ok().zip(parse_bytes(quota).ok()).is_some_and(|(size, quota)| size <= quota) {
            return Err(Problem::Other(format!(
                "it would be rejected: --size {size} must be larger than the quota {quota}"
            )));
        }
        Ok(())
    }

    /// A zone without nodes is no error, because an autoscaler may add a node there.
    async fn warn_of_empty_zone(&self, host: &Host) {
        let Some(zone) = &self.to_zone else { return };
        if host.global::<Node>().labelled(&format!("{ZONE}={zone}")).await.is_ok_and(|nodes| nodes.is_empty())
        {
            terminal::print_error(&terminal::wrap_to_terminal(&format!(
                "Warning: no node is in the zone {zone}, so the new member waits for one. Deleting the EtcdMemberReplacement cancels it."
            )));
        }
    }

    /// The label that selects the node of `--to-node`, if the user may read it. It can differ from the node's name.
    async fn read_hostname(&self, host: &Host) -> Result<Option<String>, Problem> {
        let Some(name) = &self.to_node else { return Ok(None) };
        let node = self.find_named(host.global::<Node>(), name).await?;
        Ok(node.and_then(|node| node.labels().get(NODE).cloned()))
    }

    /// Reads an object that a flag names, if the user may. A missing one fails only a dry run, because it may still be created.
    async fn find_named<K: Clone + Debug + DeserializeOwned>(
        &self,
        objects: Objects<'_, K>,
        name: &str,
    ) -> Result<Option<K>, Problem> {
        match objects.find(name).await {
            Ok(None) if self.dry_run => Err(Problem::Other(format!(
                "it is impossible: there is no {name} among the {}",
                objects.resource
            ))),
            Err(Problem::Forbidden(..)) => Ok(None),
            found => found,
        }
    }

    fn spec(&self) -> EtcdMemberReplacementSpec {
        let label = |key: &str, value: &String| BTreeMap::from([(key.to_owned(), value.clone())]);
        let node = self.to_node.as_ref().map(|node| label(NODE, node));
        let place = node.or_else(|| self.to_zone.as_ref().map(|zone| label(ZONE, zone)));
        let storage =
            ReplacementStorage { storage_class_name: self.storage_class.clone(), size: self.size.clone() };
        EtcdMemberReplacementSpec {
            cluster_ref: ClusterRef { name: self.cluster.clone() },
            member: self.member.clone(),
            member_id: None,
            node: self.on_node.clone(),
            all: self.all,
            strategy: match self.strategy {
                Strategy::Auto => ReplacementStrategy::Auto,
                Strategy::AddFirst => ReplacementStrategy::AddFirst,
                Strategy::RemoveFirst => ReplacementStrategy::RemoveFirst,
            },
            volume: if self.keep_volume { ReplacementVolume::Keep } else { ReplacementVolume::Auto },
            storage: Some(storage).filter(|storage| *storage != ReplacementStorage::default()),
            placement: place.map(|node_selector| ReplacementPlacement { node_selector }),
            time_limit: "1h".to_owned(),
        }
    }
}

/// Prints every change until the replacement has ended.
async fn follow_replacement(
    host: &Host,
    api: Api<EtcdMemberReplacement>,
    name: &str,
    timeout: Duration,
    watch: &str,
) -> anyhow::Result<Exit> {
    let mut last = String::new();
    let mut changes = watcher::watch_object(api, name).default_backoff().boxed();
    let watched = async {
        while let Some(object) = changes.try_next().await? {
            let Some(object) = object else { return Ok(None) };
            let status = object.status.unwrap_or_default();
            let line = status_line(&status);
            if line != last {
                terminal::print(&terminal::wrap_to_terminal(&line))?;
                last = line;
            }
            if let Some(phase) = status.phase.filter(|phase| phase.is_over()) {
                return Ok(Some(phase));
            }
        }
        anyhow::Ok(None)
    };
    match tokio::time::timeout(timeout, watched).await {
        Err(_) => {
            let more = format!("not done in {} s; it continues: {watch}", timeout.as_secs_f64());
            terminal::print_error(&more);
            Ok(Exit::Timeout)
        }
        Ok(ended) => match ended? {
            Some(Phase::Complete) => Ok(Exit::Done),
            Some(_) => Ok(Exit::Unavailable),
            None => {
                let kind = EtcdMemberReplacement::kind(&());
                let what = format!("the {kind} {}/{name} was deleted", host.namespace);
                Err(Problem::Other(what).into())
            }
        },
    }
}

fn status_line(status: &EtcdMemberReplacementStatus) -> String {
    let phase = status.phase.unwrap_or_default();
    let step = status.step.as_deref().unwrap_or("-");
    let message = status.message.as_deref().unwrap_or("The operator has not looked at it yet.");
    format!("{:<10} {step:<10} {message}\n", format!("{phase:?}"))
}
