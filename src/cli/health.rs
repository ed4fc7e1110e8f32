//! `health`: prints one line for each cluster and returns an exit code, for probes and quick checks. It also works for
//! an etcd that Quorate does not run.

use std::collections::BTreeSet;

use kube::ResourceExt as _;
use quorate_api::quantity::format_bytes;
use quorate_client::survey::{hashes, survey};
use quorate_etcd::MemberId;
use quorate_etcd::hash::{Comparison, Hashes, compare};
use quorate_etcd::quorum::{margin, quorum};
use quorate_etcd::survey::{Answer, QuorumAnswer, Survey};
use serde_json::{Value, json};

use crate::output::Output;
use crate::reach::Endpoints;
use crate::status::fleet::Fleet;
use crate::{Exit, connect, status, terminal};

/// Arguments of `health`.
#[derive(clap::Args, Debug)]
pub(crate) struct Arguments {
    /// Name of an EtcdCluster; default: all in the namespace.
    #[arg(value_name = "NAME", conflicts_with = "endpoints")]
    name: Option<String>,
    /// Show the EtcdClusters of all namespaces.
    #[arg(short = 'A', long, conflicts_with_all = ["name", "namespace", "endpoints"])]
    all_namespaces: bool,
    #[command(flatten)]
    endpoints: Endpoints,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    connection: connect::Options,
}

/// Advice for a member to which only etcdctl can connect, such as one with the certificates of etcd's `--auto-tls`.
const NO_COMMON_ALGORITHM: &str = ". If etcdctl can connect, the member's certificate has a key of the \
     curve P-521, which quorate cannot check: use a key of P-256, P-384, Ed25519 or RSA";

/// Prints a line for each cluster, and returns the worst exit code.
pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    if !arguments.endpoints.urls.is_empty() {
        return of_endpoints(&arguments).await;
    }
    let host = arguments.connection.open().await?;
    let objects = match &arguments.name {
        Some(name) => vec![status::get(&host, name).await?],
        None => status::list(&host, (!arguments.all_namespaces).then_some(host.namespace.as_str())).await?,
    };
    let clusters = objects.iter().map(status::understand).collect::<anyhow::Result<Vec<_>>>()?;
    let Fleet { listed, count } =
        Fleet::of(&clusters, terminal::is_terminal() && !arguments.output.is_json());
    let mut items = Vec::new();
    for cluster in listed {
        let (word, phrase) = status::verdict(cluster);
        let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
        if arguments.output.is_json() {
            let reason = cluster.status.as_ref().and_then(|status| status.reason.as_ref());
            items.push(json!({"namespace": namespace, "name": name, "state": word, "reason": reason, "message": phrase}));
        } else {
            terminal::print(&format!("{namespace}/{name}  {word}  {phrase}\n"))?;
        }
    }
    arguments.output.json(&json!({"clusters": items}))?;
    count.inspect(|count| terminal::print_error(count));
    Ok(status::worst(&clusters))
}

async fn of_endpoints(arguments: &Arguments) -> anyhow::Result<Exit> {
    let (addresses, identity) = arguments.endpoints.open()?;
    let survey = survey(addresses.clone(), identity.as_ref()).await;
    for (url, answer) in &survey {
        arguments.output.text(&line(url, answer))?;
    }
    let revision = survey.values().flatten().map(|answer| answer.revision).min().unwrap_or_default();
    let found = hashes(addresses, identity.as_ref(), revision).await;
    let of =
        |url: &String| Some((survey.get(url)?.as_ref().ok()?.member_id, *found.get(url)?.as_ref().ok()?));
    let compared: Hashes = survey.keys().filter_map(of).collect();
    let (state, message, exit) = summarize(&survey, &compared);
    arguments.output.text(&format!("{state}  {message}\n"))?;
    let members: Vec<Value> = survey.iter().map(|(url, answer)| member(url, answer)).collect();
    arguments.output.json(&json!({"state": state, "message": message, "members": members}))?;
    Ok(exit)
}

fn member(url: &str, answer: &Result<Answer, String>) -> Value {
    match answer {
        Err(error) => json!({"endpoint": url, "healthy": false, "error": error}),
        Ok(answer) => json!({
            "endpoint": url,
            "healthy": answer.quorum.is_some() || answer.learner,
            "memberID": answer.member_id.to_string(),
            "leader": answer.leader == Some(answer.member_id),
            "learner": answer.learner,
            "version": answer.version,
            "raftTerm": answer.raft_term,
            "revision": answer.revision,
            "dbSize": answer.db_size_bytes,
        }),
    }
}

fn line(url: &str, answer: &Result<Answer, String>) -> String {
    let Answer { member_id, version, revision, learner, leader, raft_term, db_size_bytes, .. } = match answer
    {
        Err(silence) if silence.contains("HandshakeFailure") => {
            return format!("{url}  DOWN  {silence}{NO_COMMON_ALGORITHM}\n");
        }
        Err(silence) => return format!("{url}  DOWN  {silence}\n"),
        Ok(answer) => answer,
    };
    let role = match (*learner, *leader == Some(*member_id)) {
        (true, _) => "learner",
        (false, true) => "leader",
        (false, false) => "follower",
    };
    let serves = answer.as_ref().is_ok_and(|answer| answer.quorum.is_some() || answer.learner);
    let health = if serves { "ok" } else { "NO QUORUM READ" };
    let size = format_bytes(u64::try_from(*db_size_bytes).unwrap_or_default());
    format!(
        "{url}  {health}  {member_id}  {role}  {version}  term {raft_term}  revision {revision}  db {size}\n"
    )
}

/// Judges the cluster by the answers of all members.
fn summarize(survey: &Survey, compared: &Hashes) -> (&'static str, String, Exit) {
    let answers = || survey.values().flatten();
    let clusters: BTreeSet<_> = answers().map(|answer| answer.cluster_id).collect();
    if clusters.len() > 1 {
        return ("UNAVAILABLE", "the endpoints belong to different clusters".to_owned(), Exit::Unavailable);
    }
    let Some(known) = answers().find_map(|answer| answer.quorum.as_ref()) else {
        return ("UNAVAILABLE", "no member can read with quorum".to_owned(), Exit::Unavailable);
    };
    let voters: BTreeSet<MemberId> =
        known.members.iter().filter(|member| !member.learner).map(|member| member.id).collect();
    let healthy =
        answers().filter(|answer| answer.quorum.is_some() && voters.contains(&answer.member_id)).count();
    let mut wrong = troubles(known, compared);
    if healthy < voters.len() {
        wrong.insert(0, format!("{} voters are down or not among the endpoints", voters.len() - healthy));
    }
    let tolerance = margin(voters.len(), healthy).map_or_else(
        || format!("too few answer, quorum is {}", quorum(voters.len())),
        |more| format!("can lose {more}"),
    );
    let sum = format!("{healthy} of {} voters healthy, {tolerance}", voters.len());
    if wrong.is_empty() {
        ("HEALTHY", sum, Exit::Done)
    } else {
        ("DEGRADED", format!("{sum}; {}", wrong.join("; ")), Exit::Degraded)
    }
}

fn troubles(known: &QuorumAnswer, compared: &Hashes) -> Vec<String> {
    let mut wrong: Vec<String> =
        known.alarms.iter().map(|(id, alarm)| format!("{id} has raised the alarm {alarm:?}")).collect();
    match compare(compared) {
        Comparison::Equal | Comparison::Incomparable => {}
        Comparison::NoMajority => {
            wrong.push("members have different data, and no majority has the same".to_owned());
        }
        Comparison::Differ(minority) => {
            let ids: Vec<String> = minority.iter().map(ToString::to_string).collect();
            wrong.push(format!("the data of {} differ from the majority's (HashKV)", ids.join(", ")));
        }
    }
    wrong
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_curve_that_we_cannot_check_is_named() {
        let silence = "received fatal alert: HandshakeFailure: transport error".to_owned();
        let told = line("https://a:1", &Err(silence));
        assert!(told.contains("DOWN") && told.contains("curve P-521"), "{told}");
        assert!(!line("https://a:1", &Err("connection refused".to_owned())).contains("P-521"));
    }

    #[test]
    fn silent_members_give_no_all_clear() {
        let silent = Survey::from([("http://a:1".to_owned(), Err("connection refused".to_owned()))]);
        let (state, message, exit) = summarize(&silent, &Hashes::new());
        assert_eq!(
            (state, message.as_str(), exit),
            ("UNAVAILABLE", "no member can read with quorum", Exit::Unavailable)
        );
    }
}
