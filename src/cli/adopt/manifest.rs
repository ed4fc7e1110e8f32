//! The EtcdCluster for a running etcd, and the commands that come before it.

use std::collections::BTreeSet;

use quorate_api::quantity::format_bytes;
use quorate_etcd::survey::{ListedMember, Tokens};
use quorate_plan::desired::mebibytes;
use quorate_plan::observed::guests::{Guests, client_url};
use serde_json::{Value, json};

use super::carried::{carried_over_settings, present_fields};
use super::certificates::SecretCommands;
use super::source::{Arguments, Report, Source, Verdict};
use crate::connect::Host;
use crate::problem::Problem;
use crate::terminal::shell_quote;

pub(super) struct Proposal {
    pub(super) manifest: Value,
    /// What the user does next, in this order: shell commands, and a last instruction.
    pub(super) next: Vec<String>,
}

pub(super) fn propose_manifest(
    arguments: &Arguments,
    host: &Host,
    source: &Source,
    guests: &Guests,
    report: &mut Report,
) -> Result<Proposal, Problem> {
    let name = &arguments.name;
    let access = &guests.access;
    let namespace = &host.namespace;
    let flags = source.settings.flags();
    let kubectl = format!("kubectl {}", arguments.connection.for_kubectl(host));
    let entry = guests.entry.as_ref().and_then(|entry| entry.as_ref().ok());
    let Some((entry, quorum)) = entry.and_then(|entry| Some((entry, entry.quorum.as_ref()?))) else {
        return Err(Problem::Other("the etcd refuses a read with quorum. If it has auth, give --password-file or root's certificate; otherwise repair it first".to_owned()));
    };
    let inspection = guests.inspection.clone().and_then(Result::ok).unwrap_or_default();
    let voters = quorum.members.len();
    let healthy = guests.answers().filter(|answer| answer.quorum.is_some()).count();
    report.push((
        Verdict::Ok,
        format!(
            "Cluster {} runs etcd {}, with {}; {healthy} of {voters} members serve.",
            entry.cluster_id,
            entry.version,
            format_bytes(entry.db_size_bytes.unsigned_abs())
        ),
    ));
    if guests.keys.is_none() {
        report.push((
            Verdict::Warn,
            "The members' keys were not compared. The operator does that before it adds a member.".to_owned(),
        ));
    }
    let mut next = Vec::new();
    let secrets = SecretCommands { kubectl: &kubectl, cluster: name };

    let peers: BTreeSet<String> = quorum
        .members
        .iter()
        .flat_map(|member| &member.peer_urls)
        .map(|url| peer_url_pattern(url, &source.pods))
        .collect();
    let auto_tls = flags.get("peer-auto-tls").is_some_and(|value| value == "true");
    let mut handover = present_fields([
        ("goal", json!("Try")),
        ("clusterID", json!(entry.cluster_id.to_string())),
        ("endpoints", json!(guest_endpoints(source, &quorum.members))),
        ("peers", json!(peers)),
        ("voters", json!(voters)),
        ("autoTLS", json!(auto_tls.then_some(true))),
    ]);
    if let Some(login) = &access.login {
        handover.insert("authSecretRef".to_owned(), json!({"name": format!("{name}-guests")}));
        let user = format!("--from-literal=username={}", shell_quote(&login.user));
        next.push(match (&arguments.endpoints.password_file, &source.settings.password()) {
            (None, Some(key)) => format!(
                "{} | {}",
                secrets.read(key),
                secrets.create("guests", &format!("{user} --from-file=password=/dev/stdin"))
            ),
            (file, _) => secrets.create(
                "guests",
                &format!(
                    "{user} --from-file=password={}",
                    shell_quote(&file.clone().unwrap_or_default().to_string_lossy())
                ),
            ),
        });
    }

    let plain_peers = auto_tls || peers.iter().any(|url| url.starts_with("http://"));
    let plain: Vec<&str> = [(access.identity.is_none(), "Clients"), (plain_peers, "Peers")]
        .into_iter()
        .filter_map(|(is, who)| is.then_some(who))
        .collect();
    let mut tls = present_fields([("plain", json!((!plain.is_empty()).then_some(&plain)))]);
    if plain.len() < 2 {
        let names = ["server", "peer", "operator"].map(|of| (of, json!(format!("{name}-{of}"))));
        tls.extend(present_fields([("mode", json!("Secrets")), ("secrets", present_fields(names).into())]));
        match secrets.issue(source, namespace) {
            Some(commands) => next.extend(commands),
            None => report.push((Verdict::Warn, format!("The key of the etcd's CA was not found. Before you apply the manifest, create the Secrets {name}-server, {name}-peer and {name}-operator with certificates of that CA, as the manual's page on TLS says. The server's also needs the names that clients use."))),
        }
    }

    let mut auth = present_fields([("enabled", json!(inspection.auth))]);
    let flag = flags.get("auth-token").filter(|flag| flag.starts_with("jwt"));
    if flag.is_some() || inspection.tokens == Some(Tokens::Signed) {
        let option = |name: &str| flag?.split(',').find_map(|option| option.strip_prefix(name));
        let jwt = present_fields([
            ("secretRef", json!({"name": format!("{name}-jwt")})),
            ("signMethod", json!(option("sign-method="))),
            ("ttl", json!(option("ttl="))),
        ]);
        auth.insert("jwt".to_owned(), jwt.into());
        if inspection.auth {
            report.push((Verdict::Warn, format!("The last step of the adoption adds the etcd user {name}-client, with access to all keys. etcd then refuses earlier JWTs with \"revision of auth store is old\". Plan to restart clients that do not recover from that error.")));
        }
        match option("priv-key=").and_then(|file| source.settings.secret_file(file)) {
            Some(key) => next.push(format!("{} | {}", secrets.read(&key), secrets.create("jwt", "--from-file=jwt-token.pem=/dev/stdin"))),
            None => report.push((Verdict::Warn, format!("The private key of --auth-token was not found. Before you apply the manifest, put it into the Secret {name}-jwt as jwt-token.pem."))),
        }
    }

    let quota = guests
        .asked
        .values()
        .filter_map(|guest| guest.metrics.as_ref().ok()?.quota_bytes)
        .max()
        .unwrap_or(2 << 30);
    let aliases: Vec<Value> = source
        .services
        .iter()
        .map(|(service, hostnames)| {
            present_fields([
                ("service", json!(service)),
                ("hostnames", json!((!hostnames.is_empty()).then_some(hostnames))),
            ])
            .into()
        })
        .collect();
    if aliases.is_empty() {
        report.push((Verdict::Warn, "No Service is kept. Give the clients the new members' address before you stop the last old one, or add access.aliases.".to_owned()));
    }
    let minor = entry.version.rsplit_once('.').map_or("", |(minor, _)| minor);
    let mut spec = present_fields([
        ("version", json!(if ["3.6", "3.7"].contains(&minor) { minor } else { "3.5" })),
        ("replicas", json!((voters | 1).clamp(3, 7))),
        ("quotaBackend", json!(mebibytes(quota))),
        ("handover", handover.into()),
        ("tls", tls.into()),
        ("auth", auth.into()),
        ("access", json!((!aliases.is_empty()).then(|| json!({"aliases": aliases})))),
    ]);
    spec.extend(carried_over_settings(source, quota, report));
    next.push(format!(
        "Save a snapshot, and apply the manifest. Then: kubectl quorate adopt {name} {} --follow",
        arguments.connection.arguments(host)
    ));
    let manifest = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdCluster", "metadata": {"name": name, "namespace": namespace}, "spec": spec});
    Ok(Proposal { manifest, next })
}

/// The value of `handover.endpoints`. With TLS, only the names that the members advertise are known to be in their certificates.
fn guest_endpoints(source: &Source, members: &[ListedMember]) -> Vec<String> {
    let advertised = members.iter().filter_map(client_url).take(9);
    if source.endpoints.is_empty() { advertised.collect() } else { source.endpoints.clone() }
}

/// A peer URL with `*` for the name of its Pod.
fn peer_url_pattern(url: &str, pods: &[String]) -> String {
    let pod = pods.iter().map(|pod| format!("//{pod}.")).find(|pod| url.contains(pod));
    pod.map_or_else(|| url.to_owned(), |pod| url.replacen(&pod, "//*.", 1))
}
