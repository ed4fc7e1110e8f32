//! `doctor`: what is wrong with an etcd, with the evidence and the remedy.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use futures::future::{OptionFuture, join_all};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use quorate_api::reason::Reason;
use quorate_client::survey::survey as survey_all;
use quorate_diagnosis::doctor::agreement::{Data, name_of};
use quorate_diagnosis::doctor::{Check, Facts, Finding, Member, Report};
use quorate_etcd::error::MemberError;
use quorate_etcd::hash::{CompactionHashes, Depth, group_by_hash};
use quorate_etcd::metrics::COMPACTED;
use quorate_etcd::survey::{Answer, NoAnswer, Survey};
use quorate_plan::names;
use quorate_plan::observed::read_limits::memory_limit;
use serde_json::{Value, json};

use super::bundle;
use super::bundle::Bundle;
use super::connections::{describe_separate_logs, gateway_certificate_advice, read_peers};
use super::screen::format_paragraph;
use super::source::{count_leases, parse_metrics, quota_in_status, read_metrics, require_status};
use crate::comparison::{compare_voters, stored_hashes, survey_until_stable};
use crate::exit::Exit;
use crate::fences::{read_abandoned_copies, read_orphaned_fences};
use crate::output::Output;
use crate::reach::{Members, MetricsUrls, Target};
use crate::style::{Ink, Style, strip_control_characters};
use crate::terminal::Appearance;
use crate::{problem, status, terminal};

const DEFAULT_INTERVAL: Duration = Duration::from_secs(35);

#[derive(clap::Args, Debug)]
pub(crate) struct Arguments {
    /// Name of the EtcdCluster; left out with --endpoints.
    #[arg(value_name = "NAME", required_unless_present = "endpoints", conflicts_with = "endpoints", value_parser = crate::object_name::parse_cluster)]
    name: Option<String>,
    /// How long to measure; from 1s to 1h. Default: 35s, since etcd probes its peers every 30 s; after a critical finding, not at all.
    #[arg(long, value_name = "DURATION", value_parser = super::top::parse_interval)]
    interval: Option<Duration>,
    /// Also write a new ZIP file for a bug report: findings, objects, events, logs and metrics, without Secrets or etcd's values.
    #[arg(long, value_name = "FILE")]
    bundle: Option<PathBuf>,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    appearance: Appearance,
    #[command(flatten)]
    metrics: MetricsUrls,
    #[command(flatten)]
    target: Target,
}

pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    let Arguments { name, interval, output, target, .. } = &arguments;
    let mut bundle = arguments.bundle.as_deref().map(Bundle::new).transpose()?;
    let mut facts = Facts {
        now: Timestamp::now(),
        interval: Duration::ZERO,
        members: Vec::new(),
        data: Data::NotAsked,
        leases: Ok(0),
        certificates: Vec::new(),
        peers: Vec::new(),
        separate_logs: None,
        shares_port: false,
        cluster: None,
        schedules: None,
    };
    let mut unchecked = Vec::new();
    let mut pods = Vec::new();
    let mut kubernetes = None;
    if let Some(name) = name {
        let host = target.connection.open().await?;
        let cluster = status::freshness::read_one(&host, name).await?;
        let members =
            format!("{}={},{}", names::CLUSTER_UID, cluster.uid().unwrap_or_default(), names::MEMBER);
        let (schedules, listed) = tokio::join!(
            status::backups::list_schedules(&host, name),
            bundle::list_pods(&host, Some(&host.namespace), &members)
        );
        facts.schedules = schedules.ok();
        pods = listed.unwrap_or_else(|problem| {
            unchecked.push(format!("the members' memory: {problem}"));
            Vec::new()
        });
        facts.cluster = Some(cluster);
        kubernetes = Some((host, name));
    }
    let cluster_arguments =
        kubernetes.as_ref().map(|(host, name)| format!("{name} {}", target.connection.arguments(host)));
    let style = &arguments.appearance.style();
    let mut first_findings = Vec::new();
    let mut exit_if_unreached = None;
    let mut fences = Vec::new();
    let mut advice = None;
    let mut gateway_advice = None;
    let mut abandoned = Vec::new();
    match arguments.metrics.open(target, name.as_deref()).await {
        Ok(members) => {
            require_status(&members.survey)?;
            let survey = survey_until_stable(&members, members.survey.clone()).await;
            if name.is_none() {
                gateway_advice =
                    Box::pin(observe_connections(&members, &survey, &mut facts, &mut unchecked)).await;
            }
            let (before, quotas) = tokio::join!(read_metrics(&members), read_quotas(&members));
            facts.members = describe_members(&survey, [&before, &before], &quotas, &pods);
            first_findings = Report::of(&facts).findings;
            first_findings.retain(|finding| !finding.check.needs_measurement());
            if !output.is_json() {
                for finding in &first_findings {
                    terminal::print(&(format_finding(finding, cluster_arguments.as_deref(), style) + "\n"))?;
                }
            }
            let is_urgent = first_findings.iter().any(|finding| finding.check.is_critical());
            if is_urgent && interval.is_none() && bundle.is_none() {
                unchecked.push(
                    "the present load, because of the critical finding. --interval 35s measures it"
                        .to_owned(),
                );
            } else if before.iter().any(Result::is_ok) {
                facts.interval = interval.unwrap_or(DEFAULT_INTERVAL);
                terminal::count_down("Measuring", facts.interval).await;
                // A member may have ended meanwhile.
                let (after, answers) = tokio::join!(
                    read_metrics(&members),
                    survey_all(members.addresses.clone(), &members.dialer)
                );
                let answers = survey_until_stable(&members, answers).await;
                facts.members = describe_members(&answers, [&before, &after], &quotas, &pods);
                if let Some(bundle) = &mut bundle {
                    add_metrics(bundle, &answers, [&before, &after])?;
                }
            }
            // These come after the measurement, so that their requests are not in the metrics.
            let cluster = kubernetes.as_ref().map(|(host, name)| (host, name.as_str()));
            let is_one_cluster = facts.separate_logs.is_none();
            let (leases, compared, orphaned, copies) = tokio::join!(
                count_leases(&members),
                OptionFuture::from(is_one_cluster.then(|| Box::pin(compare_data(
                    &members,
                    &facts,
                    &mut unchecked
                )))),
                OptionFuture::from(
                    cluster.map(|(host, name)| Box::pin(read_orphaned_fences(host, name, &members)))
                ),
                Box::pin(read_abandoned_copies(cluster, &members)),
            );
            facts.leases = leases;
            (facts.data, advice) = compared.unwrap_or((Data::NotAsked, None));
            match orphaned.transpose() {
                Ok(found) => fences = found.unwrap_or_default(),
                Err(error) => unchecked.push(format!("the mirrors' fences: {error:#}")),
            }
            match copies {
                Ok(found) => abandoned = found,
                Err(error) => unchecked.push(format!("keys that a deleted mirror has left: {error:#}")),
            }
        }
        // The status and the bundle matter most when no member runs.
        Err(error) if name.is_some() => {
            unchecked.push(format!("the members: {error:#}"));
            exit_if_unreached = Some(problem::exit_code(&error));
        }
        Err(error) => return Err(error),
    }
    facts.now = Timestamp::now();
    let mut report = Report::of(&facts);
    report.unchecked.extend(unchecked);
    report.advice.extend(advice.into_iter().chain(gateway_advice));
    if let Some(cause) = facts.cluster.as_ref().and_then(status::why_outdated) {
        report.add(Check::Outdated, format!("The status of the EtcdCluster is out of date: {cause}."));
    }
    if let Some((host, _)) = &kubernetes {
        match Box::pin(super::etcdutl::image_without_etcdutl(host, &pods)).await {
            Ok(None) => {}
            Ok(Some(image)) => report.add(Check::NoEtcdutl, format!("The image {image} has no etcdutl.")),
            Err(problem) => report.unchecked.push(format!("whether the image has etcdutl: {problem}")),
        }
    }
    for id in fences {
        let evidence =
            format!("the mirror {id:?} has removed permissions to write, and no EtcdMirror of it is found");
        report.add(Check::Status(Reason::Fenced), evidence);
    }
    for copies in abandoned {
        report.add(Check::AbandonedCopies, copies.to_string());
    }
    keep_first_findings(&mut report, &first_findings);
    let json = as_json(&report, cluster_arguments.as_deref());
    if output.is_json() {
        output.json(&json)?;
    } else {
        terminal::print(&as_text(&report, &first_findings, cluster_arguments.as_deref(), style))?;
    }
    if let Some(mut bundle) = bundle {
        bundle.add("doctor.json", &format!("{json:#}\n"))?;
        if let Some((host, name)) = &kubernetes {
            bundle.add_cluster(host, name, &pods).await?;
        }
        terminal::print_error(&bundle.finish()?);
    }
    let is_critical = report.findings.iter().any(|finding| finding.check.is_critical());
    let none_answers = !facts.members.is_empty() && facts.members.iter().all(|member| member.answer.is_err());
    Ok(if is_critical || none_answers {
        Exit::Unavailable
    } else if report.findings.is_empty() {
        exit_if_unreached.unwrap_or(Exit::Done)
    } else {
        Exit::Degraded
    })
}

/// Compares the members' data. Also returns advice if they differed at a recent compaction, and no longer do.
async fn compare_data(
    members: &Members,
    facts: &Facts,
    unchecked: &mut Vec<String>,
) -> (Data, Option<String>) {
    let survey = &facts.survey();
    let last_compaction =
        facts.members.iter().filter_map(|member| member.metrics.as_ref().ok()?.0.whole(COMPACTED)).max();
    let differing_hashes = stored_hashes(members, survey, last_compaction.map(u64::cast_signed))
        .await
        .filter(CompactionHashes::differ);
    let is_large = survey.values().flatten().any(Answer::is_large);
    // Unless hashes differ, the keys of a large EtcdCluster are left to the operator: it needs no forwarded port, and reports
    // the result in a condition.
    let depth = if is_large && facts.cluster.is_some() && differing_hashes.is_none() {
        Depth::Lists
    } else {
        Depth::Keys
    };
    if depth == Depth::Lists && survey.len() > 1 {
        unchecked.push("damage to keys since the operator's last comparison, because the database is large. `diff --members` reads them all".to_owned());
    }
    if is_large && depth == Depth::Keys {
        terminal::print_error("Comparing the members' keys.");
    }
    let data = compare_voters(members, survey, depth).await;
    let are_equal = matches!(&data, Data::Compared(compared) if !compared.differs());
    let advice = if are_equal && let Some(CompactionHashes { revision, hashes, .. }) = differing_hashes {
        let names =
            |group: &BTreeSet<_>| group.iter().map(|id| name_of(survey, *id)).collect::<Vec<_>>().join(", ");
        let sides = group_by_hash(&hashes).iter().map(names).collect::<Vec<_>>().join(" against ");
        Some(format!(
            "The members' keys are equal now, but they had different hashes at the compaction to revision {revision}: {sides}. Check their disks."
        ))
    } else {
        None
    };
    (data, advice)
}

/// Adds to `facts` what new connections to an etcd without an operator show. Returns advice on its HTTP gateway.
async fn observe_connections(
    members: &Members,
    survey: &Survey,
    facts: &mut Facts,
    unchecked: &mut Vec<String>,
) -> Option<String> {
    let (certificates, peers, separate_logs, advice, shares_port) = tokio::join!(
        super::certificates::read_certificates(members),
        read_peers(members, survey),
        describe_separate_logs(members, survey),
        gateway_certificate_advice(members),
        shares_port(members),
    );
    if peers.is_none() && survey.values().any(Result::is_ok) {
        unchecked.push("the peer certificates: no member has told the peer URLs".to_owned());
    }
    facts.certificates = certificates;
    facts.peers = peers.unwrap_or_default();
    facts.separate_logs = separate_logs;
    facts.shares_port = shares_port;
    advice
}

/// Keeps the findings that were made before the measurement, and have passed since. They may be printed already.
fn keep_first_findings(report: &mut Report, first: &[Finding]) {
    for finding in first {
        if report.findings.iter().all(|kept| kept.check.name() != finding.check.name()) {
            report.findings.push(finding.clone());
        }
    }
    report.findings.sort_by_key(|finding| !finding.check.is_critical());
}

async fn read_quotas(members: &Members) -> Vec<Option<u64>> {
    let read = async |name| {
        members.survey.get::<String>(name)?.as_ref().ok()?;
        quota_in_status(members, name).await
    };
    join_all(members.addresses.keys().map(read)).await
}

/// Each member's page of metrics, at the beginning and at the end of the measurement.
type Samples<'a> = [&'a [Result<String, NoAnswer>]; 2];

fn add_metrics(bundle: &mut Bundle, answers: &Survey, samples: Samples) -> anyhow::Result<()> {
    for (when, pages) in ["before", "after"].into_iter().zip(samples) {
        for (name, page) in answers.keys().zip(pages) {
            if let Ok(page) = page {
                bundle.add(&format!("metrics/{}-{when}.txt", name.replace(['/', ':'], "_")), page)?;
            }
        }
    }
    Ok(())
}

fn describe_members(
    answers: &Survey,
    [before, after]: Samples,
    quotas: &[Option<u64>],
    pods: &[Pod],
) -> Vec<Member> {
    let mut all = Vec::new();
    for (((name, answer), (before, after)), &quota) in
        answers.iter().zip(before.iter().zip(after)).zip(quotas)
    {
        let metrics = parse_metrics(before).and_then(|before| Ok((before, parse_metrics(after)?)));
        let pod = pods.iter().find(|pod| pod.name_any() == *name);
        all.push(Member {
            name: name.clone(),
            answer: answer.clone(),
            metrics,
            memory: pod.and_then(memory_limit),
            killed: pod.and_then(last_oom_kill_time),
            quota,
        });
    }
    for pod in pods.iter().filter(|pod| !answers.contains_key(&pod.name_any())) {
        let silence = || "no port can be forwarded to its Pod".to_owned();
        all.push(Member {
            name: pod.name_any(),
            answer: Err(MemberError::other(silence())),
            metrics: Err(silence()),
            memory: None,
            killed: last_oom_kill_time(pod),
            quota: None,
        });
    }
    all
}

/// Whether a client URL with TLS also answers HTTP, so that gRPC shares its port.
async fn shares_port(members: &Members) -> bool {
    let Some(identity) = &members.dialer.identity else { return false };
    let Ok((_, address)) = members.best() else { return false };
    quorate_client::http::read_from(address, Some(identity), "/version").await.is_ok()
}

fn last_oom_kill_time(pod: &Pod) -> Option<Timestamp> {
    let etcd =
        pod.status.as_ref()?.container_statuses.as_ref()?.iter().find(|status| status.name == "etcd")?;
    let ends =
        [&etcd.state, &etcd.last_state].into_iter().filter_map(|state| state.as_ref()?.terminated.as_ref());
    ends.filter(|end| end.reason.as_deref() == Some("OOMKilled"))
        .find_map(|end| Some(end.finished_at.as_ref()?.0))
}

fn as_json(report: &Report, cluster: Option<&str>) -> Value {
    let finding = |Finding { check, evidence }: &Finding| {
        let severity = if check.is_critical() { "critical" } else { "warning" };
        let evidence: Value = evidence.iter().map(|text| strip_control_characters(text)).collect();
        json!({"finding": check.name(), "severity": severity, "evidence": evidence, "remedy": check.remedy(cluster)})
    };
    let unchecked: Value = report.unchecked.iter().map(|text| strip_control_characters(text)).collect();
    json!({"findings": report.findings.iter().map(finding).collect::<Value>(), "notChecked": unchecked, "advice": report.advice})
}

fn format_finding(Finding { check, evidence }: &Finding, cluster: Option<&str>, style: &Style) -> String {
    let (severity, ink) =
        if check.is_critical() { ("CRITICAL", Ink::Bad) } else { ("WARNING", Ink::Warning) };
    let mut text = format!("{} {}\n", style.paint(severity, ink), style.paint(&check.name(), Ink::Heading));
    text.extend(
        evidence.iter().map(|line| format!("  {}\n", style.wrap(&strip_control_characters(line), 2))),
    );
    format!("{text}  {} {}\n", style.symbol("→", ">"), style.wrap(&check.remedy(cluster), 4))
}

/// The report, without the findings in `printed` unless there is more evidence now.
fn as_text(report: &Report, printed: &[Finding], cluster: Option<&str>, style: &Style) -> String {
    let is_new = |finding: &&Finding| {
        let covers = |known: &Finding| {
            known.check.name() == finding.check.name() && known.evidence.len() >= finding.evidence.len()
        };
        !printed.iter().any(covers)
    };
    let mut parts: Vec<String> = report
        .findings
        .iter()
        .filter(is_new)
        .map(|finding| format_finding(finding, cluster, style))
        .collect();
    if report.findings.is_empty() {
        let text = if report.unchecked.is_empty() {
            "No problem was found."
        } else {
            "No problem was found in what could be checked."
        };
        parts.push(style.paint(text, Ink::Good) + "\n");
    }
    if !report.unchecked.is_empty() {
        parts.push(
            report
                .unchecked
                .iter()
                .map(|what| {
                    format_paragraph(&format!("Not checked: {}.", strip_control_characters(what)), style)
                })
                .collect(),
        );
    }
    parts.extend(report.advice.iter().map(|advice| format_paragraph(&format!("Advice: {advice}"), style)));
    parts.join("\n")
}
