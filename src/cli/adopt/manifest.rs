//! The EtcdCluster for a running etcd, and the commands that come before it.

use std::collections::{BTreeMap, BTreeSet};

use quorate_api::quantity::format_bytes;
use quorate_etcd::survey::Tokens;
use quorate_plan::desired::{mebibytes, volume_for};
use quorate_plan::observed::guests::Guests;
use serde_json::{Map, Value, json};

use super::source::{Arguments, Report, Source, Verdict};
use crate::problem::Problem;
use crate::terminal::quoted;

/// Flags that must be the same on all members, or that clients depend on.
const COPIED: [&str; 8] = [
    "heartbeat-interval",
    "election-timeout",
    "max-request-bytes",
    "max-txn-ops",
    "snapshot-count",
    "auth-token-ttl",
    "bcrypt-cost",
    "grpc-keepalive-min-time",
];

pub(super) struct Proposal {
    pub(super) manifest: Value,
    pub(super) next: Vec<String>,
}

pub(super) fn propose(
    arguments: &Arguments,
    namespace: &str,
    source: &Source,
    guests: &Guests,
    report: &mut Report,
) -> Result<Proposal, Problem> {
    let (name, access) = (&arguments.name, &guests.access);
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
    let mut next = vec![
        "Save a snapshot of the etcd, with etcdctl snapshot save or kubectl quorate backup save --endpoints."
            .to_owned(),
    ];
    let create = format!("kubectl -n {namespace} create secret generic {name}");
    // So that the commands can be repeated for a second attempt.
    let apply = format!("--dry-run=client -o yaml | kubectl -n {namespace} apply --server-side -f -");
    let copy = |(secret, key): &(String, String)| {
        format!(
            "kubectl -n {namespace} get secret {} -o go-template={} | ",
            quoted(secret),
            quoted(&format!("{{{{index .data \"{key}\" | base64decode}}}}"))
        )
    };

    let peers: BTreeSet<String> = quorum
        .members
        .iter()
        .flat_map(|member| &member.peer_urls)
        .map(|url| pattern(url, &source.pods))
        .collect();
    let auto_tls = source.flags.get("peer-auto-tls").is_some_and(|value| value == "true");
    let mut handover = fields([
        ("goal", json!("Try")),
        ("clusterID", json!(entry.cluster_id.to_string())),
        ("endpoints", json!(source.endpoints)),
        ("peers", json!(peers)),
        ("voters", json!(voters)),
        ("autoTLS", json!(auto_tls.then_some(true))),
    ]);
    if let Some(login) = &access.login {
        handover.insert("authSecretRef".to_owned(), json!({"name": format!("{name}-guests")}));
        let (before, file) = match (&arguments.endpoints.password_file, &source.password) {
            (None, Some(secret)) => (copy(secret), "/dev/stdin".to_owned()),
            (file, _) => (String::new(), quoted(&file.clone().unwrap_or_default().to_string_lossy())),
        };
        next.push(format!(
            "{before}{create}-guests --from-literal=username={} --from-file=password={file} {apply}",
            quoted(&login.user)
        ));
    }

    let plain_peers = auto_tls || peers.iter().any(|url| url.starts_with("http://"));
    let plain: Vec<&str> = [(access.identity.is_none(), "Clients"), (plain_peers, "Peers")]
        .into_iter()
        .filter_map(|(is, who)| is.then_some(who))
        .collect();
    let mut tls = fields([("plain", json!((!plain.is_empty()).then_some(&plain)))]);
    if plain.len() < 2 {
        let secrets = ["server", "peer", "operator"].map(|of| (of, json!(format!("{name}-{of}"))));
        tls.extend(fields([("mode", json!("Secrets")), ("secrets", fields(secrets).into())]));
        next.push(format!("Create the Secrets {name}-server, {name}-peer and {name}-operator with certificates of the etcd's CAs: kubectl explain ec.spec.tls.secrets. The server's also needs the names that clients use."));
    }

    let mut auth = fields([("enabled", json!(inspection.auth))]);
    let flag = source.flags.get("auth-token").filter(|flag| flag.starts_with("jwt"));
    if flag.is_some() || inspection.tokens == Some(Tokens::Signed) {
        let option = |name: &str| flag?.split(',').find_map(|option| option.strip_prefix(name));
        let jwt = fields([
            ("secretRef", json!({"name": format!("{name}-jwt")})),
            ("signMethod", json!(option("sign-method="))),
            ("ttl", json!(option("ttl="))),
        ]);
        auth.insert("jwt".to_owned(), jwt.into());
        if inspection.auth {
            report.push((Verdict::Warn, format!("The last step of the adoption adds the etcd user {name}-client, with access to all keys. etcd then refuses earlier JWTs with \"revision of auth store is old\". Plan to restart clients that do not recover from that error.")));
        }
        next.push(match &source.token_key {
            Some(secret) => {
                format!("{}{create}-jwt --from-file=jwt-token.pem=/dev/stdin {apply}", copy(secret))
            }
            None => format!("{create}-jwt --from-file=jwt-token.pem=THE_KEY_OF_--auth-token"),
        });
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
            fields([
                ("service", json!(service)),
                ("hostnames", json!((!hostnames.is_empty()).then_some(hostnames))),
            ])
            .into()
        })
        .collect();
    if aliases.is_empty() {
        report.push((Verdict::Warn, "No Service is kept. Give the clients the new members' address before you stop the last old one, or add access.aliases.".to_owned()));
    }
    let compaction = compaction(&source.flags);
    if compaction.get("mode").is_some_and(|mode| mode == "Disabled") {
        report.push((Verdict::Warn, "No compaction flag was found, so spec.compaction is Disabled, and history grows until the quota is full. Remove that field unless a client compacts, as kube-apiserver does.".to_owned()));
    }
    let extra: BTreeMap<_, _> =
        source.flags.iter().filter(|(flag, _)| COPIED.contains(&flag.as_str())).collect();
    let minor = entry.version.rsplit_once('.').map_or("", |(minor, _)| minor);
    let spec = fields([
        ("version", json!(if ["3.6", "3.7"].contains(&minor) { minor } else { "3.5" })),
        ("replicas", json!((voters | 1).clamp(3, 7))),
        ("quotaBackend", json!(mebibytes(quota))),
        (
            "storage",
            json!({"size": mebibytes(source.volume_bytes.unwrap_or_default().max(volume_for(quota)))}),
        ),
        ("compaction", compaction),
        ("extraArgs", json!((!extra.is_empty()).then_some(extra))),
        ("handover", handover.into()),
        ("tls", tls.into()),
        ("auth", auth.into()),
        ("access", json!((!aliases.is_empty()).then(|| json!({"aliases": aliases})))),
    ]);
    next.push(format!("Apply the manifest, and follow: kubectl quorate status {name} -n {namespace}"));
    let manifest = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdCluster", "metadata": {"name": name, "namespace": namespace}, "spec": spec});
    Ok(Proposal { manifest, next })
}

/// An object of the fields that have a value.
fn fields<const N: usize>(all: [(&str, Value); N]) -> Map<String, Value> {
    all.into_iter()
        .filter(|(_, value)| !value.is_null())
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
}

/// A peer URL with `*` for the name of its Pod.
fn pattern(url: &str, pods: &[String]) -> String {
    let pod = pods.iter().map(|pod| format!("//{pod}.")).find(|pod| url.contains(pod));
    pod.map_or_else(|| url.to_owned(), |pod| url.replacen(&pod, "//*.", 1))
}

/// etcd compacts nothing by default, and takes a bare number for hours.
fn compaction(flags: &BTreeMap<String, String>) -> Value {
    let by_revision = flags.get("auto-compaction-mode").is_some_and(|mode| mode == "revision");
    match flags.get("auto-compaction-retention").filter(|retention| *retention != "0") {
        None => json!({"mode": "Disabled"}),
        Some(retention) if by_revision => json!({"mode": "Revision", "retention": retention}),
        Some(hours) if hours.parse::<u32>().is_ok() => {
            json!({"mode": "Periodic", "retention": format!("{hours}h")})
        }
        Some(retention) => json!({"mode": "Periodic", "retention": retention}),
    }
}
