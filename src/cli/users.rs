//! `users`: the EtcdUsers of a cluster, and whom auth would lock out.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use quorate_api::cluster::{Plain, TlsMode};
use quorate_api::condition::{READY, is_true};
use quorate_api::quantity::format_bytes;
use quorate_api::user::{Access, Permission, SIGNED_TOKENS};
use quorate_api::{EtcdCluster, EtcdUser};
use quorate_plan::tls::credentials::Auth;
use serde_json::json;

use crate::connect::{self, Host};
use crate::exit::Exit;
use crate::output::Output;
use crate::problem::Problem;
use crate::style::{Ink, Style, format_table, strip_control_characters};
use crate::{clusters, ctl, terminal};

/// Limit of the Pods or users that are named in one sentence.
const MAX_NAMED: usize = 10;

#[derive(clap::Args, Debug)]
pub(crate) struct Arguments {
    /// Name of the EtcdCluster.
    #[arg(value_name = "NAME", value_parser = crate::object_name::parse_cluster)]
    name: String,
    #[command(flatten)]
    connection: connect::Options,
    #[command(flatten)]
    output: Output,
}

pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    let host = arguments.connection.open().await?;
    let cluster = clusters::read_cluster(&host, &arguments.name).await?;
    let users = list_users(&host, &cluster).await?;
    let locked_out = if cluster.wants_auth() {
        Vec::new()
    } else {
        locked_out(&cluster, &users, &pods_with_shared_secret(&host, &cluster).await)
    };
    if arguments.output.is_json() {
        let row = |user: &EtcdUser| json!({"namespace": user.namespace(), "name": user.name_any(), "spec": user.spec, "status": user.status});
        let users: Vec<_> = users.iter().map(row).collect();
        arguments
            .output
            .json(&json!({"auth": cluster.wants_auth(), "users": users, "lockedOutByAuth": locked_out}))?;
    } else {
        let style = Style { ascii: true, width: terminal::width(), ..terminal::default_style() };
        terminal::print(&render_users(&cluster, &users, &locked_out, &style))?;
    }
    Ok(if users.iter().all(is_ready) { Exit::Done } else { Exit::Degraded })
}

fn is_ready(user: &EtcdUser) -> bool {
    user.status.as_ref().is_some_and(|status| is_true(&status.conditions, READY))
}

/// The cluster's EtcdUsers. If the user may not list all namespaces, the readable ones of `spec.access.namespaces` are searched.
async fn list_users(host: &Host, cluster: &EtcdCluster) -> anyhow::Result<Vec<EtcdUser>> {
    let mut users = match host.objects_in::<EtcdUser>(None).labelled("").await {
        Err(Problem::Forbidden(_)) => {
            let mut users = Vec::new();
            for consent in cluster.spec.access.iter().flat_map(|access| &access.namespaces) {
                match host.objects_in::<EtcdUser>(Some(&consent.name)).labelled("").await {
                    Err(Problem::Forbidden(_)) => {
                        terminal::print_error(&format!(
                            "You may not list the EtcdUsers in {}.",
                            consent.name
                        ));
                    }
                    found => users.extend(found?),
                }
            }
            users
        }
        found => found?,
    };
    users.retain(|user| user.cluster() == (host.namespace.clone(), cluster.name_any()));
    users.sort_by_cached_key(|user| (is_ready(user), user.user_name()));
    Ok(users)
}

/// The Pods in the cluster's namespace that mount the Secret which all applications share; none if they cannot be listed.
async fn pods_with_shared_secret(host: &Host, cluster: &EtcdCluster) -> Vec<String> {
    let Ok(Some(secret)) = ctl::client_secret_name(cluster, &cluster.name_any(), false) else {
        return Vec::new();
    };
    let mounts = |pod: &Pod| {
        let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
        volumes.filter_map(|volume| volume.secret.as_ref()?.secret_name.as_ref()).any(|name| *name == secret)
    };
    // Quorate's own Pods are left out: mirrors and backups use gRPC, so auth does not lock them out.
    let others = host.objects::<Pod>().labelled("app.kubernetes.io/managed-by!=quorate").await;
    others.into_iter().flatten().filter(mounts).map(|pod| pod.name_any()).collect()
}

/// The clients that auth would lock out, as far as Kubernetes shows them. etcd does not report who its clients are.
fn locked_out(cluster: &EtcdCluster, users: &[EtcdUser], pods: &[String]) -> Vec<String> {
    if cluster.spec.tls.mode == TlsMode::Disabled {
        return vec!["All clients: auth needs TLS. Set spec.tls.mode first.".to_owned()];
    }
    let mut shared = "Clients of the HTTP gateway (Patroni, APISIX, etcd3gw, curl) whose certificate has a common name, as the shared one has. \
        Give each an EtcdUser with password: true."
        .to_owned();
    if !pods.is_empty() {
        let more = if pods.len() > MAX_NAMED {
            format!(" and {} more", pods.len() - MAX_NAMED)
        } else {
            String::new()
        };
        shared += &format!(
            " These Pods mount the shared one: {}{more}.",
            pods.get(..MAX_NAMED).unwrap_or(pods).join(", ")
        );
    }
    let mut all = vec![shared];
    if cluster.spec.tls.plain.contains(&Plain::Clients) {
        all.push(
            "Clients without TLS that do not log in. Give each an EtcdUser with password: true.".to_owned(),
        );
    }
    all.extend(
        users
            .iter()
            .filter(|user| !is_ready(user))
            .map(|user| format!("The EtcdUser {}, from the keys that it is not granted.", user.user_name())),
    );
    let with_password: Vec<String> =
        users.iter().filter(|user| user.spec.password).map(EtcdUser::user_name).collect();
    if !with_password.is_empty() {
        all.push(format!(
            "Go clients with a password, until you restart them. These users have one: {}.",
            with_password.join(", ")
        ));
    }
    all.push("Certificates that you have issued, unless etcd has a user for their common name.".to_owned());
    all.push(
        "Compaction by clients, which only root may do. Give a kube-apiserver --etcd-compaction-interval=0."
            .to_owned(),
    );
    all
}

fn format_permission(permission: &Permission) -> String {
    let access = if permission.access == Access::Read { "r" } else { "rw" };
    strip_control_characters(&format!(
        "{access} {}{}",
        permission.start(),
        if permission.prefix.is_some() { "*" } else { "" }
    ))
}

fn render_users(cluster: &EtcdCluster, users: &[EtcdUser], locked_out: &[String], style: &Style) -> String {
    let mut rows = vec![
        ["USER", "LOGIN", "STATUS", "SIZE", "REQUESTS"]
            .map(|title| (title.to_owned(), Ink::Heading))
            .to_vec(),
    ];
    let mut notes = String::new();
    for user in users {
        let status = user.status.clone().unwrap_or_default();
        rows.push(vec![
            (user.user_name(), Ink::Plain),
            (if user.spec.password { "password" } else { "certificate" }.to_owned(), Ink::Plain),
            (
                strip_control_characters(status.reason.as_deref().unwrap_or("Pending")),
                if is_ready(user) { Ink::Good } else { Ink::Bad },
            ),
            (
                status.size_bytes.map_or("-".to_owned(), |bytes| format_bytes(bytes.unsigned_abs())),
                Ink::Plain,
            ),
            (user.spec.permissions.iter().map(format_permission).collect::<Vec<_>>().join(", "), Ink::Plain),
        ]);
        if !is_ready(user)
            && let Some(condition) = status.conditions.first()
        {
            notes += &format!(
                "\n{}\n",
                style.wrap(
                    &strip_control_characters(&format!("{}: {}", user.user_name(), condition.message)),
                    0
                )
            );
        }
    }
    let renamed = users.iter().filter(|user| user.etcd_name() != user.user_name());
    let renamed: Vec<String> = renamed.take(MAX_NAMED).map(EtcdUser::etcd_name).collect();
    if !renamed.is_empty() {
        let note = format!("After a revocation, these users have a number in etcd: {}.", renamed.join(", "));
        notes += &format!("\n{}\n", style.wrap(&strip_control_characters(&note), 0));
    }
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    if let Some(pending) = conditions.find(|one| one.type_ == quorate_api::condition::REVOCATION_PENDING) {
        notes += &format!("\n{}\n", style.wrap(&strip_control_characters(&pending.message), 0));
    }
    let mut text = if users.is_empty() {
        format!("{} has no EtcdUsers.\n", cluster.name_any())
    } else {
        format_table(&rows, style) + &notes
    };
    if cluster.spec.auth.jwt.is_some() && users.iter().any(|user| user.spec.password) {
        text += &format!("\n{}\n", style.wrap(SIGNED_TOKENS, 0));
    }
    if !locked_out.is_empty() {
        let auth = cluster.status.as_ref().and_then(|status| Auth::of(status.auth.as_deref()?));
        text += if auth == Some(Auth::ForFence) {
            "\nAuth is on only while a mirror's fence lasts. It locks out:\n"
        } else {
            "\nAuth is off, so nothing is enforced. Turning it on locks out:\n"
        };
        for line in locked_out {
            text += &format!("- {}\n", style.wrap(line, 2));
        }
    }
    text
}
