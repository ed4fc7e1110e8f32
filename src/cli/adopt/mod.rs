//! `adopt`: examines a running etcd, and prints the EtcdCluster that joins it; or follows the handover. Only `--run` changes anything.

mod carried;
mod certificates;
mod follow;
mod manifest;
mod release;
mod settings;
mod source;
mod statefulset;
mod steps;

use std::collections::BTreeMap;

use anyhow::Context as _;
use k8s_openapi::api::core::v1::Namespace;
use kube::ResourceExt as _;
use kube::api::PostParams;
use quorate_api::EtcdCluster;
use quorate_client::guest::command_line;
use quorate_client::members::Dialled;
use quorate_etcd::MemberId;
use quorate_etcd::address::{Address, ClientIdentity, Login};
use quorate_etcd::error::EtcdError;
use quorate_etcd::flags::CLIENT_PORT;
use quorate_etcd::membership::Members as _;
use quorate_etcd::progress::Progress;
use quorate_etcd::read_limits::ReadLimits;
use quorate_operator::cluster::observe::guests::ask;
use quorate_plan::desired::Desired;
use quorate_plan::facts::refusal::before_first_member;
use quorate_plan::installation::Installation;
use quorate_plan::json;
use quorate_plan::observed::guests::{Access, AskedGuest, Guests, KeyHashes, PodName, Route, client_url};

pub(crate) use self::source::Arguments;
use self::source::{Report, Source, Verdict};
use crate::connect::Host;
use crate::ctl::Forward;
use crate::exit::Exit;
use crate::problem::Problem;
use crate::reach::read_password_file;
use crate::style::strip_control_characters;
use crate::terminal;

/// The apiserver's status code for an object that fails validation.
const INVALID: u16 = 422;

pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    let host = arguments.connection.open().await?;
    let mut report = Report::new();
    if arguments.follow {
        return follow::follow_handover(&host, &arguments).await;
    }
    // The request fails if Quorate is not installed or the permission is missing. The check is then skipped.
    let existing = host.objects::<EtcdCluster>().find(&arguments.name).await.ok().flatten();
    if existing.is_some_and(|cluster| {
        cluster.spec.handover.is_some() && cluster.status.is_some_and(|status| !status.members.is_empty())
    }) {
        let name = &arguments.name;
        let flags = arguments.connection.arguments(&host);
        terminal::print_error(&format!(
            "REFUSED  The handover of the EtcdCluster {name} has begun. To go on: kubectl quorate adopt {name} {flags} --follow"
        ));
        return Ok(Exit::Unavailable);
    }
    let (mut source, identity) = if arguments.endpoints.urls.is_empty() {
        if arguments.endpoints.cacert.is_some() {
            terminal::print_error(
                "WARN     --cacert, --cert and --key are only used with --endpoints. For a StatefulSet, give --tls-secret.",
            );
        }
        let source = statefulset::read_source(&host, &arguments, &mut report).await?;
        let identity = match &arguments.tls_secret {
            Some(secret) => Some(statefulset::read_identity(&host, &source, secret).await?),
            None => None,
        };
        (source, identity)
    } else {
        report.push((Verdict::Warn, "Settings in variables and files cannot be read through --endpoints. Copy them into the manifest, and stop any operator that manages the etcd.".to_owned()));
        (
            Source { endpoints: arguments.endpoints.urls.clone(), ..Source::default() },
            arguments.endpoints.read()?.1,
        )
    };
    let password = match (&arguments.endpoints.password_file, &source.settings.password()) {
        (Some(file), _) => Some(read_password_file(file)?),
        (None, Some(key)) => Some(statefulset::read_password(&host, key).await?),
        (None, None) => None,
    };
    let user = arguments.endpoints.user.as_deref().unwrap_or("root");
    let login = password.map(|password| Login { user: user.to_owned(), password });
    let guests = inspect_guests(&host, &mut source, identity, login).await?;
    let proposal = manifest::propose_manifest(&arguments, &host, &source, &guests, &mut report)?;
    let cluster: EtcdCluster =
        json::parse(&proposal.manifest).context("the etcd's settings make no valid EtcdCluster")?;
    match Desired::of(&cluster, &Installation::of("")) {
        Ok(desired) => report.extend(
            before_first_member(&desired, &guests)
                .iter()
                .map(|refusal| (Verdict::Refused, refusal.to_string())),
        ),
        Err(invalid) => report.push((Verdict::Refused, format!("{invalid}."))),
    }
    report.extend(dry_run_manifest(&host, &cluster).await);
    report.sort_by_key(|(verdict, _)| *verdict);
    for (verdict, line) in &report {
        let word = match verdict {
            Verdict::Ok => "OK",
            Verdict::Warn => "WARN",
            Verdict::Refused => "REFUSED",
        };
        terminal::print_error(&format!("{word:8} {}", strip_control_characters(line)));
    }
    if report.iter().any(|(verdict, _)| *verdict == Verdict::Refused) {
        return Ok(Exit::Unavailable);
    }
    terminal::print(&serde_saphyr::to_string(&proposal.manifest)?)?;
    terminal::print_error(&format!(
        "\nNothing was changed. Next:\n  {}",
        proposal.next.iter().map(|line| strip_control_characters(line)).collect::<Vec<_>>().join("\n  ")
    ));
    Ok(Exit::Done)
}

/// The apiserver's refusal of the manifest in a dry run. `None` also if Quorate is not installed or the permission is missing.
async fn dry_run_manifest(host: &Host, cluster: &EtcdCluster) -> Option<(Verdict, String)> {
    let clusters = host.objects::<EtcdCluster>();
    let dry_run = PostParams { dry_run: true, ..PostParams::default() };
    let answer = clusters.send("create", None, clusters.api.create(&dry_run, cluster)).await;
    let Err(Problem::Refused { code: INVALID, message, .. }) = answer else { return None };
    Some((Verdict::Refused, format!("Kubernetes would refuse the manifest: {message}")))
}

/// Sends the etcd the requests that the operator would send, and reads its command line into `source`.
async fn inspect_guests(
    host: &Host,
    source: &mut Source,
    identity: Option<ClientIdentity>,
    login: Option<Login>,
) -> anyhow::Result<Guests> {
    let mut access = Access { prefers_tls: identity.is_some(), identity, login, ..Access::default() };
    let etcd = Dialled::default();
    let mut forwards = BTreeMap::new();
    let port = source
        .advertised
        .as_ref()
        .and_then(|url| url.rsplit_once(':')?.1.parse().ok())
        .unwrap_or(CLIENT_PORT);
    for pod in &source.pods {
        forwards.insert(pod.clone(), Forward::to_port(host, pod, port).await?);
    }
    let route_through = |access: &Access, url: &str, forward: Option<&Forward>| {
        let route = access.route(url)?;
        let dial =
            forward.map_or(route.address.dial.clone(), |forward| format!("127.0.0.1:{}", forward.port));
        Some(Route { address: Address { dial, ..route.address }, ..route })
    };
    let entry_route = source
        .advertised
        .as_ref()
        .or(source.endpoints.first())
        .and_then(|url| route_through(&access, url, forwards.values().next()));
    let mut entry_route = entry_route.ok_or_else(|| {
        Problem::Other(
            if source.advertised.as_ref().is_some_and(|url| url.starts_with("https://")) {
                "the etcd's clients use TLS; name the Secret with root's certificate with --tls-secret"
            } else {
                "the etcd has no Service with the port 2379; name it with --endpoints"
            }
            .to_owned(),
        )
    })?;
    let mut entry = ask(&etcd, entry_route.clone()).await;
    // A chart may have root's password although auth is off.
    if entry.as_ref().is_err_and(|why| why.kind == Some(EtcdError::AuthNotEnabled)) {
        access.login = None;
        entry_route.login = None;
        entry = ask(&etcd, entry_route.clone()).await;
    }
    let entry = entry.map_err(|why| {
        Problem::Other(if why.kind == Some(EtcdError::InvalidLogin) {
            format!("etcd refuses the password: {why}. Give the right one with --password-file")
        } else {
            format!("the etcd does not answer: {why}. If it has auth or TLS, give --password-file, and --tls-secret or --cacert")
        })
    })?;

    if let Some(words) = command_line(&entry_route.address, entry_route.identity.as_ref()).await {
        source.settings.ran_with(&words);
    }
    // The UID shows whether this etcd stores the Kubernetes cluster itself. If it cannot be read here, the operator still checks that.
    let uid = host.global::<Namespace>().get("kube-system").await.ok().and_then(|namespace| namespace.uid());
    let key_and_uid = uid.map_or_else(
        || ("\0".to_owned(), "\0".to_owned()),
        |uid| ("/registry/namespaces/kube-system".to_owned(), uid),
    );
    let inspection = etcd
        .logged_in(entry_route.login)
        .inspect(entry_route.address, entry_route.identity, key_and_uid)
        .await;

    let mut asked = BTreeMap::new();
    let mut routes = BTreeMap::new();
    for member in entry.quorum.iter().flat_map(|quorum| &quorum.members) {
        let Some(url) = client_url(member) else { continue };
        let forward = PodName::of_url(&url, &host.namespace)
            .and_then(|name| forwards.get(&name.pod))
            .or(forwards.get(&member.name));
        let Some(route) = route_through(&access, &url, forward) else { continue };
        let metrics = etcd.guest_metrics(route.address.clone(), route.identity.clone()).await;
        asked.insert(
            member.id,
            AskedGuest { url, answer: ask(&etcd, route.clone()).await, metrics, pod: None },
        );
        routes.insert(member.id, route);
    }
    let is_small = !entry.is_large();
    let keys = if is_small { hash_guest_keys(&etcd, routes, &asked, entry.revision).await } else { None };
    Ok(Guests {
        asked,
        entry: Some(Ok(entry)),
        inspection: Some(inspection),
        keys,
        access,
        ..Guests::default()
    })
}

async fn hash_guest_keys(
    etcd: &Dialled,
    routes: BTreeMap<MemberId, Route>,
    asked: &BTreeMap<MemberId, AskedGuest>,
    revision: i64,
) -> Option<KeyHashes> {
    let guest = |(id, route): (MemberId, Route)| {
        Some((id, route.for_comparison(asked.get(&id)?.answer.as_ref().ok()?, ReadLimits::default())))
    };
    let guests = routes.into_iter().map(guest).collect::<Option<_>>()?;
    let hashes = etcd.compare_keys(guests, revision, Progress::default()).await.ok()?;
    Some(hashes.into_iter().map(|(id, hash)| (id, Some(hash.hash))).collect())
}
