//! Runs a command where the backups of an EtcdCluster are: in a Pod like those of its EtcdBackupSchedule. So a volume can be
//! read, and neither credentials nor data leave Kubernetes.

use std::time::Duration;

use anyhow::Context as _;
use futures::{AsyncBufReadExt as _, TryStreamExt as _};
use k8s_openapi::api::batch::v1::CronJob;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, DeleteParams, LogParams};
use quorate_api::backup::BackupStore;
use quorate_operator::backup::manifests::{LONGEST_SECONDS, endpoints, pod_for_command};
use quorate_operator::backup::observed::stuck;
use quorate_operator::backup::task::{Asks as _, Task};
use quorate_plan::manifests::backup_store::access;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use crate::connect::{Host, Options};
use crate::problem::{Problem, Request, sentences};
use crate::{Exit, status, terminal};

/// The Pod may wait so long for a node, its volume and its image.
const PATIENCE: Duration = Duration::from_mins(5);
const PAUSE: Duration = Duration::from_millis(250);

/// Which schedule's store is meant.
#[derive(clap::Args, Debug)]
pub(crate) struct ScheduleChoice {
    /// Name of the EtcdBackupSchedule, if the cluster has several.
    #[arg(long, value_name = "NAME")]
    schedule: Option<String>,
}

/// An EtcdCluster with a schedule.
#[derive(clap::Args, Debug)]
pub(crate) struct ClusterName {
    /// Name of the EtcdCluster.
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    choice: ScheduleChoice,
    #[command(flatten)]
    connection: Options,
}

/// The schedule that was chosen.
pub(crate) struct Schedule {
    host: Host,
    task: Task,
}

/// How the Pod of a command has ended.
pub(crate) struct PodResult {
    pub(crate) exit: Exit,
    pub(crate) termination_message: String,
    pub(crate) last_line: String,
}

impl ClusterName {
    /// Shows what is kept. The EtcdCluster may be gone.
    pub(crate) async fn list(self) -> anyhow::Result<Exit> {
        self.choice.find(&self.connection, &self.name).await?.run(&["backup", "list"], Vec::new()).await
    }

    pub(super) async fn save(self) -> anyhow::Result<Exit> {
        let schedule = self.choice.find(&self.connection, &self.name).await?;
        schedule.run_with_etcd(&["backup", "save"], vec![format!("--name={}", self.name)]).await
    }
}

impl ScheduleChoice {
    /// The same choice for another command.
    pub(crate) fn argument(&self) -> Option<String> {
        self.schedule.as_ref().map(|name| format!("--schedule={name}"))
    }

    pub(crate) async fn find(&self, connection: &Options, cluster: &str) -> anyhow::Result<Schedule> {
        let host = connection.open().await?;
        let all = status::backups::schedules(&host, cluster).await?;
        let mut fitting =
            all.iter().filter(|one| self.schedule.is_none() || self.schedule == one.metadata.name);
        if let (Some(schedule), None) = (fitting.next(), fitting.next()) {
            return Ok(Schedule { task: schedule.task(), host });
        }
        let names: Vec<String> = all.iter().map(kube::ResourceExt::name_any).collect();
        let what = if names.is_empty() {
            format!("{cluster} has no EtcdBackupSchedule in namespace {}: create one", host.namespace)
        } else {
            format!("name an EtcdBackupSchedule of {cluster} with --schedule: {}", names.join(", "))
        };
        Err(Problem::Usage(what).into())
    }
}

impl Schedule {
    pub(crate) fn store(&self) -> &BackupStore {
        &self.task.store
    }

    /// Runs a command that also talks to the members.
    pub(crate) async fn run_with_etcd(&self, verb: &[&str], mut flags: Vec<String>) -> anyhow::Result<Exit> {
        let cluster = status::understand(&status::get(&self.host, &self.task.cluster).await?)?;
        flags.extend(endpoints(&self.task, &cluster));
        self.run(verb, flags).await
    }

    /// Runs `quorate VERB STORE FLAGS`, prints its output and returns its exit code.
    async fn run(&self, verb: &[&str], flags: Vec<String>) -> anyhow::Result<Exit> {
        Ok(self.run_on(verb, None, flags).await?.exit)
    }

    /// The same for the store or one file in it.
    pub(crate) async fn run_on(
        &self,
        verb: &[&str],
        file: Option<&str>,
        flags: Vec<String>,
    ) -> anyhow::Result<PodResult> {
        let Self { host, task } = self;
        let verb = verb.iter().map(|word| (*word).to_owned());
        let arguments: Vec<String> =
            verb.chain(access(&task.store, file, true).arguments).chain(flags).collect();
        let jobs: Api<CronJob> = Api::namespaced(host.client.clone(), &host.namespace);
        let job = host
            .call(self.request("get", "cronjobs.batch", Some(&task.name)), jobs.get_opt(&task.name))
            .await?;
        let pod = pod_for_command(task, &json!(job), &arguments).ok_or_else(|| {
            Problem::Other(format!(
                "{0} makes no backups yet: `kubectl get ebs {0} -o wide` says why",
                task.name
            ))
        })?;
        let pod: Pod = serde_json::from_value(pod).context("the CronJob has no valid Pod")?;
        let (pods, name) = (self.pods(), host.create_pod(&pod).await?);
        let exit = tokio::select! {
            exit = timeout(Duration::from_secs(LONGEST_SECONDS.into()), self.show(&name)) => {
                exit.unwrap_or_else(|_| Err(Problem::Late(format!("the Pod {name} does not end")).into()))
            }
            _ = tokio::signal::ctrl_c() => Err(Problem::Other("the command was interrupted".to_owned()).into()),
        };
        let at_once = DeleteParams::default().grace_period(1);
        if let Err(problem) =
            host.call(self.request("delete", "pods", Some(&name)), pods.delete(&name, &at_once)).await
        {
            terminal::print_error(&sentences(&problem.into()));
        }
        exit
    }

    async fn show(&self, name: &str) -> anyhow::Result<PodResult> {
        self.wait(name, "start", |pod| (pod.status.as_ref()?.phase.as_deref()? != "Pending").then_some(()))
            .await?;
        let (pods, all) = (self.pods(), LogParams { follow: true, ..LogParams::default() });
        let log =
            self.host.call(self.request("get", "pods/log", Some(name)), pods.log_stream(name, &all)).await?;
        let (mut lines, mut last) = (log.lines(), String::new());
        while let Some(line) = lines.try_next().await.context("the output of the Pod was cut")? {
            terminal::print(&format!("{line}\n"))?;
            last = line;
        }
        let end =
            |pod: &Pod| pod.status.as_ref()?.container_statuses.as_ref()?.first()?.state.clone()?.terminated;
        let end = self.wait(name, "end", end).await?;
        // Higher codes are signals, and the command has said nothing of them.
        let own = u8::try_from(end.exit_code).ok().filter(|code| *code < 128);
        let killed = || format!("the Pod {name} was killed ({})", end.reason.clone().unwrap_or_default());
        let exit = Exit::Program(own.ok_or_else(|| Problem::Other(killed()))?);
        Ok(PodResult { exit, termination_message: end.message.unwrap_or_default(), last_line: last })
    }

    /// Waits until the Pod shows something, and says what holds it up.
    async fn wait<T>(&self, name: &str, verb: &str, shown: impl Fn(&Pod) -> Option<T>) -> Result<T, Problem> {
        let (end, mut reported) = (Instant::now() + PATIENCE, None);
        while Instant::now() < end {
            let pod = self.host.call(self.request("get", "pods", Some(name)), self.pods().get(name)).await?;
            if let Some(shown) = shown(&pod) {
                return Ok(shown);
            }
            if let Some(why) = stuck(&pod).filter(|why| reported.as_ref() != Some(why)) {
                terminal::print_error(&format!("The Pod {name} waits: {why}"));
                reported = Some(why);
            }
            sleep(PAUSE).await;
        }
        Err(Problem::Late(format!("the Pod {name} does not {verb}: `kubectl get events` says why")))
    }

    fn pods(&self) -> Api<Pod> {
        Api::namespaced(self.host.client.clone(), &self.host.namespace)
    }

    fn request<'a>(&'a self, verb: &'a str, resource: &'a str, name: Option<&'a str>) -> Request<'a> {
        Request { verb, resource, name, namespace: Some(&self.host.namespace) }
    }
}
