//! `ctl`: runs etcdctl against a cluster that only Pods can reach.
//!
//! The private key is copied from its Secret into a file that only this user can read, and which is deleted at the end.
//! It is never an argument, because every user of this machine can see arguments.

mod credentials;
mod forward;

use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::Context as _;
use credentials::CertificateFiles;
pub(crate) use credentials::identity_of;
use forward::ADDRESS;
pub(crate) use forward::Forward;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_api::cluster::{MemberStatus, TlsMode};
use quorate_plan::names;
use quorate_plan::tls::credentials::Auth;
use rustix::process::{Pid, kill_process};
use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::connect::Host;
use crate::exit::Exit;
use crate::problem::Problem;
use crate::{clusters, connect, etcdctl_variables, terminal};

#[derive(clap::Args, Debug)]
#[command(mut_arg("impersonated", |flag| flag.alias(None).long(connect::AS_USER)))]
pub(crate) struct Arguments {
    /// Name of the EtcdCluster.
    #[arg(value_name = "NAME", value_parser = crate::object_name::parse_cluster)]
    name: String,
    #[command(flatten)]
    connection: connect::Options,
    /// Member to connect to, such as main-1; `all` runs the command for each in turn, the leader last, until it fails
    /// for one. Default: a member that is ready, else one that runs.
    #[arg(long, value_name = "MEMBER")]
    member: Option<String>,
    /// Connect as etcd's user root, with the operator's certificate, for commands that auth refuses to applications.
    #[arg(long)]
    root: bool,
    /// Connect as this EtcdUser, with its Secret. Write NAMESPACE/NAME for one in another namespace than the cluster.
    #[arg(long = "as", value_name = "USER", conflicts_with = "root")]
    user: Option<String>,
    /// The etcdctl program; default: the one in PATH.
    #[arg(long, env = "ETCDCTL", value_name = "FILE", default_value = "etcdctl")]
    etcdctl: PathBuf,
    /// Arguments of etcdctl, such as: get hello. With flags, write `--` first: -- endpoint status -w table
    #[arg(required = true, value_name = "ETCDCTL ARGUMENTS")]
    pub(crate) rest: Vec<OsString>,
}

/// Flags for the address and the certificates, which `ctl` sets itself by environment variables; etcdctl refuses a flag
/// whose variable is set. (`--cluster` would connect to the members' own addresses, which only Pods can reach.)
const RESERVED_FLAGS: [&str; 7] =
    ["--cluster", "--endpoints", "--cacert", "--cert", "--key", "--insecure-transport", "--discovery-srv"];

/// Value of `--member` for all members.
const ALL: &str = "all";

/// Time for etcdctl to release a lock or a lease after Ctrl-C, before it is killed.
const INTERRUPT_GRACE_PERIOD: Duration = Duration::from_secs(10);

/// Runs etcdctl and returns its exit code.
pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    refuse_reserved_flags(&arguments.rest)?;
    let host = arguments.connection.open().await?;
    let cluster = clusters::read_cluster(&host, &arguments.name).await?;
    let credentials = if let Some(user) = &arguments.user {
        Some(CertificateFiles::of_user(&host, &arguments.name, user).await?)
    } else if let Some(secret) = client_secret_name(&cluster, &arguments.name, arguments.root)? {
        Some(CertificateFiles::fetch(&host, &arguments.name, &secret).await?)
    } else {
        None
    };
    let members = match arguments.member.as_deref() {
        None => vec![any_member(&host, &cluster).await?],
        Some(chosen) => choose_members(&cluster, chosen)?,
    };
    let mut exit_code = 0;
    for member in &members {
        if members.len() > 1 {
            terminal::print_error(&format!("{member}:"));
        }
        exit_code = run_etcdctl(&arguments, &host, &cluster, credentials.as_ref(), member).await?;
        if exit_code != 0 {
            break;
        }
    }
    let certificate_lacks_etcd_user = cluster.wants_auth()
        && cluster.spec.handover.is_some()
        && cluster.status.as_ref().and_then(|status| status.auth.as_deref()).and_then(Auth::of)
            != Some(Auth::On);
    if exit_code != 0 && certificate_lacks_etcd_user && !arguments.root && arguments.user.is_none() {
        terminal::print_error(
            "If permission is denied, use --root: the client certificate gets its etcd user when spec.handover is removed.",
        );
    }
    Ok(Exit::Program(exit_code))
}

/// The Secret with the client certificate to use; `None` without TLS.
pub(crate) fn client_secret_name(
    cluster: &EtcdCluster,
    name: &str,
    root: bool,
) -> Result<Option<String>, Problem> {
    let secrets = cluster.spec.tls.secrets.as_ref();
    match (cluster.served_tls(), root) {
        (TlsMode::Disabled, _) => Ok(None),
        (TlsMode::OperatorManaged, true) => Ok(Some(names::operator_certificate(name))),
        (TlsMode::OperatorManaged, false) => Ok(Some(names::client_certificate(name))),
        (TlsMode::Secrets, true) => Ok(secrets.map(|secrets| secrets.operator.clone())),
        (TlsMode::Secrets, false) => match secrets.and_then(|secrets| secrets.client.clone()) {
            Some(client) => Ok(Some(client)),
            None => Err(Problem::Other(
                "spec.tls.secrets.client names no Secret with a client certificate; add one to the EtcdCluster, or \
                 use the operator's certificate with --root"
                    .to_owned(),
            )),
        },
    }
}

/// The members that `--member` selects, the leader last. A command such as defrag keeps a member from answering for a
/// while, and with this order that causes one election at most.
fn choose_members(cluster: &EtcdCluster, chosen: &str) -> Result<Vec<String>, Problem> {
    let status = cluster.status.as_ref();
    let mut members: Vec<&MemberStatus> = status.iter().flat_map(|status| &status.members).collect();
    members.sort_by_key(|member| member.role == "leader");
    let names: Vec<String> = members.iter().map(|member| member.name.clone()).collect();
    if chosen == ALL && !names.is_empty() {
        return Ok(names);
    }
    if names.iter().any(|name| name == chosen) {
        return Ok(vec![chosen.to_owned()]);
    }
    let known = if names.is_empty() { "it has none yet".to_owned() } else { names.join(", ") };
    Err(Problem::Usage(format!("{chosen} is not a member of {} (members: {known})", cluster.name_any())))
}

/// Runs etcdctl against one member and returns its exit code.
async fn run_etcdctl(
    arguments: &Arguments,
    host: &Host,
    cluster: &EtcdCluster,
    credentials: Option<&CertificateFiles>,
    member: &str,
) -> anyhow::Result<u8> {
    // Signals are handled from here on, so that none ends this process before the file with the key is deleted.
    let signals = Signals::watch()?;
    let forward = Forward::open(host, member).await?;
    let mut command = Command::new(&arguments.etcdctl);
    command.args(&arguments.rest).kill_on_drop(true);
    for variable in etcdctl_variables::of_another_etcd() {
        command.env_remove(variable);
    }
    match credentials {
        Some(credentials) => {
            let name = match &cluster.spec.tls.secrets {
                Some(secrets) => credentials.accepted_host_name(forward.port, &secrets.server).await?,
                None => ADDRESS,
            };
            command.env("ETCDCTL_ENDPOINTS", format!("https://{name}:{}", forward.port));
            command.envs(credentials.environment());
        }
        None => {
            command.env("ETCDCTL_ENDPOINTS", format!("http://{ADDRESS}:{}", forward.port));
        }
    }
    let child = command.spawn().map_err(|error| spawn_error(&arguments.etcdctl, error))?;
    Ok(shell_exit_code(signals.wait_and_forward(child).await?))
}

fn refuse_reserved_flags(arguments: &[OsString]) -> Result<(), Problem> {
    let given = arguments.iter().filter_map(|argument| argument.to_str());
    let names = given.map(|argument| argument.split_once('=').map_or(argument, |(name, _)| name));
    match names.into_iter().find(|name| RESERVED_FLAGS.contains(name)) {
        Some(name) => Err(Problem::Usage(format!(
            "leave out {name}: `kubectl quorate ctl` sets the address and the certificate itself; choose a member with \
             --member, and the operator's certificate with --root"
        ))),
        None => Ok(()),
    }
}

/// The exit code that a shell would report.
fn shell_exit_code(ended: ExitStatus) -> u8 {
    const SIGNAL_EXIT_BASE: i32 = 128;
    let code = ended.code().or_else(|| ended.signal().map(|signal| SIGNAL_EXIT_BASE + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX)
}

fn spawn_error(etcdctl: &Path, error: std::io::Error) -> anyhow::Error {
    if error.kind() == std::io::ErrorKind::NotFound {
        let shown = etcdctl.display();
        return Problem::Other(format!(
            "there is no {shown} on this machine: unpack it from a release of etcd 3.5 or newer \
             (https://github.com/etcd-io/etcd/releases) into a directory of PATH, or name it with --etcdctl FILE"
        ))
        .into();
    }
    anyhow::Error::from(error).context(format!("could not run {}", etcdctl.display()))
}

/// Chooses a member that is ready, else one that runs. With an alarm or without quorum no member is ready, and that is
/// when users need etcdctl.
async fn any_member(host: &Host, cluster: &EtcdCluster) -> anyhow::Result<String> {
    let name = cluster.name_any();
    let pods =
        host.objects::<Pod>().labelled(&format!("{}={name},{}", names::CLUSTER, names::MEMBER)).await?;
    let best = pods.iter().filter_map(|pod| Some((suitability_of(pod, cluster)?, pod.name_any()))).min();
    let (suitability, member) = best.ok_or_else(|| {
        let seen: Vec<String> = pods.iter().map(ResourceExt::name_any).collect();
        let seen =
            if seen.is_empty() { "it has no Pod".to_owned() } else { format!("Pods: {}", seen.join(", ")) };
        Problem::Other(format!(
            "no voting member of {name} runs ({seen}); see `kubectl quorate status {name} -n {}`",
            host.namespace
        ))
    })?;
    match suitability {
        Suitability::Ready => {}
        Suitability::Runs => terminal::print_error(&format!("No member of {name} is ready; using {member}.")),
        Suitability::OutOfService => {
            terminal::print_error(&format!("No member of {name} is in the client Service; using {member}."));
        }
    }
    Ok(member)
}

/// How well a Pod is suited as etcdctl's endpoint, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Suitability {
    Ready,
    Runs,
    /// The member votes, but is not in the client Service: for example until auth is on.
    OutOfService,
}

fn suitability_of(pod: &Pod, cluster: &EtcdCluster) -> Option<Suitability> {
    let running = suitability_by_state(pod)?;
    if pod.labels().get(names::ROLE).is_some_and(|role| role == names::VOTER) {
        return Some(running);
    }
    let member = cluster.status.as_ref()?.members.iter().find(|member| member.name == pod.name_any())?;
    matches!(member.role.as_str(), "leader" | "follower").then_some(Suitability::OutOfService)
}

fn suitability_by_state(pod: &Pod) -> Option<Suitability> {
    if pod.metadata.deletion_timestamp.is_some() {
        return None;
    }
    let status = pod.status.as_ref()?;
    let mut conditions = status.conditions.iter().flatten();
    if conditions.any(|one| one.type_ == "Ready" && one.status == "True") {
        return Some(Suitability::Ready);
    }
    let mut containers = status.container_statuses.iter().flatten();
    containers
        .any(|one| one.name == "etcd" && one.state.as_ref().is_some_and(|state| state.running.is_some()))
        .then_some(Suitability::Runs)
}

/// The signals that would otherwise end this process at once.
struct Signals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
}

impl Signals {
    fn watch() -> anyhow::Result<Self> {
        let watch = |kind| signal(kind).context("could not watch for signals");
        Ok(Self {
            interrupt: watch(SignalKind::interrupt())?,
            terminate: watch(SignalKind::terminate())?,
            hangup: watch(SignalKind::hangup())?,
        })
    }

    /// Waits for etcdctl, and passes signals on to it. In a terminal etcdctl gets Ctrl-C twice, which makes no
    /// difference.
    async fn wait_and_forward(mut self, mut child: Child) -> anyhow::Result<ExitStatus> {
        let wait_failed = "could not wait for etcdctl";
        let received = tokio::select! {
            ended = child.wait() => return ended.context(wait_failed),
            _ = self.interrupt.recv() => rustix::process::Signal::INT,
            _ = self.terminate.recv() => rustix::process::Signal::TERM,
            _ = self.hangup.recv() => rustix::process::Signal::HUP,
        };
        if let Some(id) = child.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw) {
            // The process was not waited for yet, so its ID cannot belong to another process, even if it has just
            // ended.
            kill_process(id, received).context("could not pass the signal on to etcdctl")?;
        }
        if let Ok(ended) = tokio::time::timeout(INTERRUPT_GRACE_PERIOD, child.wait()).await {
            return ended.context(wait_failed);
        }
        child.start_kill().context("could not stop etcdctl")?;
        child.wait().await.context(wait_failed)
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::{Value, json};

    use super::*;

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[derive(clap::Parser)]
    struct Line {
        #[command(flatten)]
        ctl: Arguments,
    }

    #[test]
    fn only_flags_of_etcdctl_need_two_dashes() {
        let parsed = |line: &str| <Line as clap::Parser>::try_parse_from(words(line)).map(|line| line.ctl);
        for (line, rest, root) in [
            ("ctl main get hello", "get hello", false),
            ("ctl main user list --root", "user list", true),
            ("ctl main get / -- --prefix", "get / --prefix", false),
            ("ctl main -- put k -- --root", "put k -- --root", false),
        ] {
            let ctl = parsed(line).unwrap();
            assert_eq!((ctl.rest, ctl.root), (words(rest), root), "{line}");
        }
        let refused = parsed("ctl main get / --prefix").unwrap_err().to_string();
        assert!(refused.contains("use '-- --prefix'"), "{refused}");
        assert!(parsed("ctl main").is_err());
    }

    #[test]
    fn flags_that_ctl_sets_itself_are_refused() {
        for line in ["get / --endpoints=http://x", "get / --endpoints http://x", "--key /tmp/k get /"] {
            assert!(matches!(refuse_reserved_flags(&words(line)), Err(Problem::Usage(_))), "{line}");
        }
        for line in ["get --keys-only --prefix /", "get --endpoints-are-not-a-flag", "put --key-like x"] {
            assert!(refuse_reserved_flags(&words(line)).is_ok(), "{line}");
        }
    }

    fn cluster(tls: &Value) -> EtcdCluster {
        let member = |name: &str, role: &str| json!({"name": name, "role": role});
        let members = [member("main-0", "leader"), member("main-1", "follower"), member("main-4", "unknown")];
        serde_json::from_value(json!({
            "apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdCluster", "metadata": {"name": "main"},
            "spec": {"tls": tls}, "status": {"members": members},
        }))
        .unwrap()
    }

    #[test]
    fn root_comes_with_the_operators_certificate() {
        let of = |tls: &Value, root| client_secret_name(&cluster(tls), "main", root).unwrap();
        let own = json!({});
        let plain = json!({"mode": "Disabled"});
        assert_eq!(of(&own, false).as_deref(), Some("main-client"));
        assert_eq!(of(&own, true).as_deref(), Some("main-operator"));
        assert_eq!((of(&plain, false), of(&plain, true)), (None, None));
        let from_secrets =
            json!({"mode": "Secrets", "secrets": {"server": "s", "peer": "p", "operator": "o"}});
        assert_eq!(of(&from_secrets, true).as_deref(), Some("o"));
        assert!(
            client_secret_name(&cluster(&from_secrets), "main", false)
                .unwrap_err()
                .to_string()
                .contains("--root")
        );
    }

    #[test]
    fn all_members_are_asked_the_leader_last() {
        let cluster = cluster(&json!({}));
        assert_eq!(choose_members(&cluster, "all").unwrap(), ["main-1", "main-4", "main-0"]);
        assert_eq!(choose_members(&cluster, "main-4").unwrap(), ["main-4"]);
        expect!["main-2 is not a member of main (members: main-1, main-4, main-0)"]
            .assert_eq(&choose_members(&cluster, "main-2").unwrap_err().to_string());
    }

    #[test]
    fn the_exit_code_is_the_programs() {
        assert_eq!(shell_exit_code(ExitStatus::from_raw(4 << 8)), 4);
        assert_eq!(shell_exit_code(ExitStatus::from_raw(9)), 137);
    }

    #[test]
    fn a_missing_etcdctl_says_where_to_get_it() {
        let error = spawn_error(Path::new("etcdctl"), std::io::Error::from(std::io::ErrorKind::NotFound));
        expect!["there is no etcdctl on this machine: unpack it from a release of etcd 3.5 or newer (https://github.com/etcd-io/etcd/releases) into a directory of PATH, or name it with --etcdctl FILE"].assert_eq(&error.to_string());
    }

    #[test]
    fn a_pod_that_is_ready_is_chosen_before_one_that_runs() {
        let pod = |status: &str, state: &str, deleted: bool| -> Pod {
            let deletion = deleted.then_some("2026-01-01T00:00:00Z");
            serde_json::from_value(serde_json::json!({
                "metadata": {"name": "main-0", "deletionTimestamp": deletion},
                "status": {
                    "conditions": [{"type": "Ready", "status": status}],
                    "containerStatuses": [{"name": "etcd", "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": {state: {}}}],
                },
            }))
            .unwrap()
        };
        assert_eq!(suitability_by_state(&pod("True", "running", false)), Some(Suitability::Ready));
        assert_eq!(suitability_by_state(&pod("False", "running", false)), Some(Suitability::Runs));
        assert_eq!(suitability_by_state(&pod("False", "waiting", false)), None);
        assert_eq!(suitability_by_state(&pod("True", "running", true)), None);
        assert_eq!(suitability_by_state(&Pod::default()), None);
        assert!(Suitability::Ready < Suitability::Runs);
    }

    #[test]
    fn a_voter_outside_the_client_service_is_chosen_last() {
        let suitability_with = |name: &str, labels: Value| {
            let status = json!({"conditions": [{"type": "Ready", "status": "True"}]});
            let pod = json!({"metadata": {"name": name, "labels": labels}, "status": status});
            suitability_of(&serde_json::from_value(pod).unwrap(), &cluster(&json!({})))
        };
        assert_eq!(suitability_with("main-1", json!({names::ROLE: names::VOTER})), Some(Suitability::Ready));
        assert_eq!(suitability_with("main-1", json!({})), Some(Suitability::OutOfService));
        assert_eq!(suitability_with("main-4", json!({})), None, "it may be a learner");
        assert!(Suitability::Runs < Suitability::OutOfService);
    }
}
