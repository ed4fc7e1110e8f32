//! `mirror status|pause|resume|verify|resync|switch`: commands for an EtcdMirror.
//!
//! Each command only writes a field or an annotation, and `--dry-run` shows which. So everything here can also be done
//! with Git.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::Context as _;
use futures::{StreamExt as _, TryStreamExt as _};
use jiff::Timestamp;
use kube::ResourceExt as _;
use kube::api::{Api, Patch, PatchParams};
use kube::runtime::{WatchStreamExt as _, watcher};
use quorate_api::EtcdMirror;
use quorate_api::condition::SWITCHOVER_READY;
use quorate_api::mirror::{EtcdMirrorStatus, FenceMode, GivesUp, PatternStatus, Revisions, SwitchStatus};
use quorate_api::reason::Reason;
use quorate_plan::mirror::self_heal::{GIT_HAS, git_has, overridden};
use quorate_plan::mirror::writers::{COMMAND, WRITERS_STOPPED, is_left_over, said, stopped};
use quorate_plan::names::{RESYNC, VERIFY};
use serde_json::{Value, json};

use crate::connect::{Host, duration};
use crate::exit::Exit;
use crate::output::Output;
use crate::problem::Problem;
use crate::{connect, git, terminal};

/// How often the confirmation of stopped writers is written again, if the spec is edited meanwhile.
const EDITS: usize = 3;

/// Commands for an EtcdMirror.
#[derive(clap::Subcommand, Debug)]
pub(crate) enum Verb {
    /// Show the state of a mirror, and what to do about problems.
    Status {
        #[command(flatten)]
        named: MirrorName,
        #[command(flatten)]
        output: Output,
    },
    /// Write nothing to the target until `resume`.
    Pause(EditArguments),
    /// Continue a paused or stopped mirror.
    Resume(EditArguments),
    /// Compare both sides now.
    Verify(EditArguments),
    /// Scan both sides and write the differences; or approve the changes that `status` shows.
    Resync(ResyncArguments),
    /// Make the other site the active one.
    Switch(SwitchArguments),
}

/// Selects an EtcdMirror.
#[derive(clap::Args, Debug)]
pub(crate) struct MirrorName {
    /// Name of the EtcdMirror.
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    connection: connect::Options,
}

/// Arguments of all commands that change an EtcdMirror.
#[derive(clap::Args, Debug)]
pub(crate) struct EditArguments {
    #[command(flatten)]
    named: MirrorName,
    /// Only let the Kubernetes API check the change, and show it.
    #[arg(long)]
    dry_run: bool,
}

/// Arguments of `resync`.
#[derive(clap::Args, Debug)]
pub(crate) struct ResyncArguments {
    #[command(flatten)]
    change: EditArguments,
    /// Hash that `status` shows: approves exactly those changes.
    #[arg(long, value_name = "HASH")]
    approve: Option<String>,
}

/// Arguments of `switch`.
#[derive(clap::Args, Debug)]
pub(crate) struct SwitchArguments {
    #[command(flatten)]
    change: EditArguments,
    /// Site that becomes active; default: the one that follows.
    #[arg(long, value_name = "SITE")]
    to: Option<String>,
    /// Confirm for this switch that you have stopped the writers. Only for a mirror whose spec.fence does not do it.
    #[arg(long)]
    writers_stopped: bool,
    /// Go on without this site, which is lost, and without the writes that only it has. Refused if it answers.
    #[arg(long, value_name = "SITE", conflicts_with_all = ["to", "writers_stopped"])]
    gives_up: Option<String>,
    /// With --gives-up: accept that a scan has not ended, so that the remaining site has a mix of old and new keys.
    #[arg(long, requires = "gives_up")]
    unfinished_scan: bool,
    /// Show the steps until the switch has ended, or until this time is over.
    #[arg(long, value_name = "DURATION", num_args = 0..=1, default_missing_value = "15m", value_parser = duration)]
    wait: Option<Duration>,
}

/// Runs the command.
pub(crate) async fn execute(verb: Verb) -> anyhow::Result<Exit> {
    match verb {
        Verb::Status { named, output } => show(&named, output).await,
        Verb::Pause(change) => patch(&change, &json!({"spec": {"state": "Paused"}})).await,
        Verb::Resume(change) => patch(&change, &json!({"spec": {"state": "Running"}})).await,
        Verb::Verify(change) => verify(&change).await,
        Verb::Resync(ResyncArguments { change, approve }) => {
            let annotation_value = approve.unwrap_or_else(|| Timestamp::now().to_string());
            request(&change, RESYNC, &annotation_value).await.map(|_| Exit::Done)
        }
        Verb::Switch(switch) => switch_over(&switch).await,
    }
}

fn annotation(name: &str, value: &str) -> Value {
    json!({"metadata": {"annotations": {name: value}}})
}

async fn show(named: &MirrorName, output: Output) -> anyhow::Result<Exit> {
    let host = named.connection.open().await?;
    let object = get(&host, &named.name).await?;
    if output.is_json() {
        output.json(&json!(object))?;
    } else {
        terminal::print(&details(&object))?;
    }
    Ok(verdict(&object))
}

async fn get(host: &Host, name: &str) -> Result<EtcdMirror, Problem> {
    host.objects().get(name).await
}

async fn patch(change: &EditArguments, what: &Value) -> anyhow::Result<Exit> {
    let host = change.named.connection.open().await?;
    let object = get_if_allowed(&host, &change.named.name).await?;
    write(&host, change, what).await?;
    if let Some(object) = object {
        warn_of_git(&object, what);
    }
    Ok(Exit::Done)
}

/// `None` without the permission, which these commands did not need in earlier releases.
async fn get_if_allowed(host: &Host, name: &str) -> Result<Option<EtcdMirror>, Problem> {
    match get(host, name).await {
        Err(Problem::Forbidden(_)) => Ok(None),
        object => object.map(Some),
    }
}

fn warn_of_git(before: &EtcdMirror, what: &Value) {
    if let Some(warning) = what.get("spec").and_then(|spec| git::warning(&before.metadata, spec)) {
        terminal::print_error(warning.trim_end());
    }
}

/// Writes a request for the agent that copies.
async fn request(change: &EditArguments, name: &str, value: &str) -> anyhow::Result<Host> {
    let host = change.named.connection.open().await?;
    let object = get_if_allowed(&host, &change.named.name).await?;
    let observer = object.filter(|object| object.status.as_ref().is_some_and(|status| status.observes));
    if let Some(EtcdMirror { spec, .. }) = observer {
        let other = spec.sites.iter().find(|site| Some(&site.name) != spec.agent.site.as_ref());
        let other = other.map_or("", |site| &site.name);
        let why =
            format!("this declaration only observes: run the command in the Kubernetes cluster of {other}");
        return Err(Problem::Usage(why).into());
    }
    write(&host, change, &annotation(name, value)).await?;
    Ok(host)
}

async fn verify(change: &EditArguments) -> anyhow::Result<Exit> {
    let host = request(change, VERIFY, &Timestamp::now().to_string()).await?;
    if !change.dry_run {
        terminal::print(&format!(
            "The result will be in the line Verified of: kubectl quorate mirror status {} -n {}\n",
            change.named.name, host.namespace
        ))?;
    }
    Ok(Exit::Done)
}

/// Returns the changed EtcdMirror.
async fn write(host: &Host, change: &EditArguments, what: &Value) -> anyhow::Result<EtcdMirror> {
    let name = &change.named.name;
    let parameters = PatchParams {
        dry_run: change.dry_run,
        field_manager: Some(COMMAND.to_owned()),
        ..PatchParams::default()
    };
    let mirrors = host.objects::<EtcdMirror>();
    let changed =
        mirrors.send("patch", Some(name), mirrors.api.patch(name, &parameters, &Patch::Merge(what))).await?;
    if change.dry_run {
        let yaml = serde_saphyr::to_string(what).context("could not write the change as YAML")?;
        terminal::print(&format!("# The change would be:\n{yaml}"))?;
    } else {
        terminal::print(&format!("etcdmirror.quorate.dev/{name} patched\n"))?;
    }
    Ok(changed)
}

async fn switch_over(switch: &SwitchArguments) -> anyhow::Result<Exit> {
    let name = &switch.change.named.name;
    let host = switch.change.named.connection.open().await?;
    let object = get(&host, name).await?;
    let to = match wanted(&object, switch) {
        Ok(Some(to)) => to,
        Ok(None) => {
            let (message, exit) = asked_already(&object);
            terminal::print(&format!("{message}\n"))?;
            return Ok(exit);
        }
        Err(why) => return Err(Problem::Usage(why).into()),
    };
    let mut what = json!({"spec": {"active": to}});
    if switch.writers_stopped {
        what = with_confirmation(&object, &to).map_err(Problem::Usage)?;
    }
    let what = completed(what, &object, &to, switch.gives_up.is_some());
    let mut changed = write(&host, &switch.change, &what).await?;
    terminal::print(&consequences(&object, &to, switch.gives_up.as_deref()))?;
    warn_of_git(&object, &what);
    // The confirmation is valid for one generation of the spec only. If the spec was edited meanwhile, write it again.
    for _ in 0..EDITS {
        let counts = !switch.writers_stopped || switch.change.dry_run || stopped(&changed).is_some();
        if counts || changed.spec.active != to {
            break;
        }
        let what = with_confirmation(&changed, &to).map_err(Problem::Usage)?;
        changed = write(&host, &switch.change, &what).await?;
    }
    match switch.wait.filter(|_| !switch.change.dry_run) {
        Some(longest) => {
            let before = object.status.unwrap_or_default();
            follow(&host, name, (&to, &before), longest).await
        }
        None => Ok(Exit::Done),
    }
}

/// Adds `givesUp` to the change, or removes an old one that names the new site; and notes the value that Git has.
fn completed(mut what: Value, object: &EtcdMirror, to: &str, gives_up: bool) -> Value {
    let failover = object.status.as_ref().and_then(|status| status.failover.as_ref()).filter(|_| gives_up);
    // A merge patch would keep the optional fields of an earlier value.
    let value = failover.map(|GivesUp { site, term, attempt, unfinished_scan }| {
        json!({"site": site, "term": term, "attempt": attempt, "unfinishedScan": unfinished_scan.then_some(true)})
    });
    let is_in_the_way = object.spec.gives_up.as_ref().is_some_and(|old| old.site == to);
    if let Some(spec) = what.get_mut("spec").and_then(Value::as_object_mut)
        && (value.is_some() || is_in_the_way)
    {
        spec.insert("givesUp".to_owned(), value.into());
    }
    let overrides = object.spec.active != to && git::owner(&object.metadata, "active").is_some();
    let noted = overridden(&object.spec.active, object.metadata.generation.unwrap_or_default());
    let note = if git_has(object) == Some(to) { Some(Value::Null) } else { overrides.then(|| noted.into()) };
    if let (Some(note), Some(fields)) = (note, what.as_object_mut()) {
        let metadata = fields.entry("metadata").or_insert_with(|| json!({"annotations": {}}));
        if let Some(annotations) = metadata.get_mut("annotations").and_then(Value::as_object_mut) {
            annotations.insert(GIT_HAS.to_owned(), note);
        }
    }
    what
}

/// What a user must know about the switch to `to`, one sentence per line.
fn consequences(object: &EtcdMirror, to: &str, gives_up: Option<&str>) -> String {
    let status = object.status.clone().unwrap_or_default();
    let changes = gives_up.is_some() || status.source.as_deref() != Some(to);
    let lost = gives_up.map(|site| missing(&status, site));
    let revisions = (changes && object.spec.revisions == Revisions::Independent).then(|| {
        format!(
            "Warning: {to} has unrelated revisions. A client that resumes a watch there silently misses changes: restart all \
             clients, and those that cache their data. spec.revisions: Rising prevents that."
        )
    });
    let twin = object
        .spec
        .agent
        .site
        .as_ref()
        .map(|_| "Make the same change in the other site's declaration.".to_owned());
    [lost, revisions, twin].into_iter().flatten().map(|line| line + "\n").collect()
}

/// What is lost if a site is given up.
fn missing(status: &EtcdMirrorStatus, site: &str) -> String {
    let age =
        status.lag.as_ref().and_then(|lag| lag.time.as_ref()).map(|time| format!(", which is {time} old"));
    match status.checkpoint.filter(|_| status.source.as_deref() == Some(site)) {
        Some(revision) => {
            format!(
                "Writes at {site} after its revision {revision}{} will be missing.",
                age.map(|age| age + ",").unwrap_or_default()
            )
        }
        None => format!("Writes that only {site} has will be missing."),
    }
}

/// The site that remains if this one is given up, or why that is not possible.
fn remaining(object: &EtcdMirror, lost: &str, unfinished_scan: bool) -> Result<String, String> {
    let names: Vec<&str> = object.spec.sites.iter().map(|site| site.name.as_str()).collect();
    let Some(other) = names.iter().find(|name| **name != lost).filter(|_| names.contains(&lost)) else {
        return Err(format!("{lost} is not a site of this mirror; its sites are {}", names.join(" and ")));
    };
    if object.spec.agent.site.as_deref() == Some(lost) {
        return Err(format!(
            "this is the declaration at {lost}: run the command in the Kubernetes cluster of {other}"
        ));
    }
    let failover = object.status.as_ref().and_then(|status| status.failover.as_ref());
    match failover.filter(|failover| failover.site == lost) {
        None => Err(format!(
            "the agent does not report {lost} as lost, or {other} is active without it already. If {lost} has just failed, try \
             again in ten seconds; if it answers, switch without --gives-up, which loses nothing"
        )),
        Some(failover) if failover.unfinished_scan && !unfinished_scan => Err(format!(
            "a scan has not ended, so {other} has a mix of old and new keys; to accept that, add --unfinished-scan"
        )),
        Some(_) => Ok((*other).to_owned()),
    }
}

/// The change that makes a site active, with the confirmation that the other site's writers are stopped for it.
fn with_confirmation(object: &EtcdMirror, to: &str) -> Result<Value, String> {
    let term = object.status.as_ref().and_then(|status| u64::try_from(status.term?).ok());
    let term = term.ok_or("the mirror has not reported its active site yet; try again in a few seconds")?;
    // Removes a fence that an earlier release has left there; otherwise it would stay for good.
    let clears = is_left_over(object);
    let spec = if clears { json!({"active": to, "fence": null}) } else { json!({"active": to}) };
    let is_edit = clears || object.spec.active != to;
    let generation = object.metadata.generation.unwrap_or_default() + i64::from(is_edit);
    Ok(json!({"metadata": {"annotations": {WRITERS_STOPPED: said(generation, term)}}, "spec": spec}))
}

/// The message and exit code if the site is already set as active: whether the switch has been done.
fn asked_already(object: &EtcdMirror) -> (String, Exit) {
    let (active, status) = (&object.spec.active, object.status.clone().unwrap_or_default());
    match status.source.filter(|source| source != active) {
        None => (format!("spec.active is already {active}"), Exit::Done),
        Some(source) => {
            let why = status.summary.unwrap_or_default();
            (format!("spec.active is {active}, but {source} is still active. {why}"), Exit::Unavailable)
        }
    }
}

/// The site to make active; `None` if there is nothing to change.
fn wanted(object: &EtcdMirror, switch: &SwitchArguments) -> Result<Option<String>, String> {
    if let Some(lost) = &switch.gives_up {
        return remaining(object, lost, switch.unfinished_scan).map(Some);
    }
    let active = &object.spec.active;
    let names: Vec<&str> = object.spec.sites.iter().map(|site| site.name.as_str()).collect();
    let source = object.status.as_ref().and_then(|status| status.source.as_deref());
    // If the switch was requested without a fence, only the confirmation is missing.
    let waits = switch.writers_stopped && source.is_some_and(|source| source != active);
    let other = names.iter().find(|name| *name != active).copied().unwrap_or_default();
    let to = switch.to.as_deref().unwrap_or(if waits { active } else { other });
    if !names.contains(&to) {
        return Err(format!("{to} is not a site of this mirror; its sites are {}", names.join(" and ")));
    }
    if to == active && !waits {
        return Ok(None);
    }
    // This cancels a switch that was requested but not done, so no writer has to stop for it.
    if source == Some(to) {
        return Ok(Some(to.to_owned()));
    }
    // A fence that an earlier --writers-stopped has left there was for another switch.
    let fence = object.spec.fence.as_ref().filter(|_| !is_left_over(object));
    match (fence.map(|fence| fence.mode), switch.writers_stopped) {
        (None, false) => Err(format!(
            "this mirror has no spec.fence, so nothing keeps writers out of {active} during the switch; set spec.fence, \
             or stop the writers yourself and add --writers-stopped"
        )),
        (Some(FenceMode::Roles), true) => Err(
            "this mirror's spec.fence keeps writers out by their roles; leave out --writers-stopped, or remove spec.fence first"
                .to_owned(),
        ),
        (None | Some(FenceMode::Manual), true) | (Some(_), false) => Ok(Some(to.to_owned())),
    }
}

/// Prints every step until the switch has ended.
async fn follow(
    host: &Host,
    name: &str,
    (to, before): (&str, &EtcdMirrorStatus),
    longest: Duration,
) -> anyhow::Result<Exit> {
    let api: Api<EtcdMirror> = Api::namespaced(host.client.clone(), &host.namespace);
    let mut changes = watcher::watch_object(api, name).default_backoff().boxed();
    let mut last = String::new();
    let watched = async {
        while let Some(object) = changes.try_next().await? {
            let Some(object) = object else {
                let what = format!("the EtcdMirror {}/{name} was deleted", host.namespace);
                return Err(Problem::Other(what).into());
            };
            let status = object.status.unwrap_or_default();
            let (line, ended) = progress(&since(status, before), to);
            if line != last {
                terminal::print(&line)?;
                last = line;
            }
            if let Some(exit) = ended {
                return Ok(exit);
            }
        }
        anyhow::Ok(Exit::Unavailable)
    };
    if let Ok(ended) = tokio::time::timeout(longest, watched).await {
        return ended;
    }
    let seconds = longest.as_secs_f64();
    terminal::print_error(&format!(
        "not done within {seconds} s; the switch continues: kubectl quorate mirror status {name}"
    ));
    Ok(Exit::Timeout)
}

/// Removes what was already in the status before this command: a switch that had ended, because a cancelled one may
/// have had the same sites, and the reasons why nothing was switched, because this command has solved them.
fn since(mut status: EtcdMirrorStatus, before: &EtcdMirrorStatus) -> EtcdMirrorStatus {
    status.switch.take_if(|switch| switch.finished_at.is_some() && Some(&*switch) == before.switch.as_ref());
    let answered = [
        Reason::FenceMissing,
        Reason::SwitchRefused,
        Reason::FailoverRefused,
        Reason::ActiveMismatch,
        Reason::WritersKeptOut,
    ]
    .map(|reason| reason.to_string());
    status
        .conditions
        .retain(|condition| !answered.contains(&condition.reason) || !before.conditions.contains(condition));
    status
}

/// A line about the switch to `to`, and the exit code if it has ended.
fn progress(status: &EtcdMirrorStatus, to: &str) -> (String, Option<Exit>) {
    let switch = status.switch.clone().filter(|switch| switch.to == to).unwrap_or_default();
    let stalled = status.conditions.iter().find(|condition| condition.type_ == "Stalled");
    // The EtcdCluster of a site that is given up may be gone.
    if let Some(stalled) = stalled.filter(|stalled| stalled.reason != Reason::SiteMissing.to_string()) {
        return (format!("Stalled    {}\n", stalled.message), Some(Exit::Unavailable));
    }
    // An agent that was restarted after the switch does not know its steps. The active site is recorded in etcd.
    let mut conditions = status.conditions.iter();
    let is_ready = conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True");
    let is_active = status.source.as_deref() == Some(to);
    match switch.step.as_str() {
        "Done" if is_active => (format!("Done       {to} is active\n"), Some(Exit::Done)),
        "" if is_active && is_ready => (format!("Done       {to} is active\n"), Some(Exit::Done)),
        "Aborted" => ("Aborted    the old site stays active\n".to_owned(), Some(Exit::Unavailable)),
        "" | "Done" if status.observes => ("Waiting    for the agent at the other site\n".to_owned(), None),
        "" | "Done" => ("Waiting    the agent is restarting\n".to_owned(), None),
        step => (format!("{step:<10} {} -> {}\n", switch.from, switch.to), None),
    }
}

fn verdict(object: &EtcdMirror) -> Exit {
    let status = object.status.clone().unwrap_or_default();
    let is = |type_: &str| {
        status.conditions.iter().any(|condition| condition.type_ == type_ && condition.status == "True")
    };
    match (is("Stalled"), is("Ready") || is("Paused")) {
        (true, _) => Exit::Unavailable,
        (false, true) => Exit::Done,
        (false, false) => Exit::Degraded,
    }
}

/// The state of a mirror, with one fact per line.
fn details(object: &EtcdMirror) -> String {
    let status = object.status.clone().unwrap_or_default();
    let text = |field: &Option<String>| field.clone().unwrap_or_else(|| "?".to_owned());
    let mut lines = format!(
        "{} ({})  {} -> {}  {}\n",
        object.name_any(),
        object.namespace().unwrap_or_default(),
        text(&status.source),
        text(&status.target),
        status.phase.as_deref().unwrap_or("Pending")
    );
    let mut line = |name: &str, fact: Option<String>| {
        if let Some(fact) = fact {
            lines += &format!("  {name:<12}{fact}\n");
        }
    };
    let number = |number: i64| quorate_report::grouped(number.saturating_abs());
    line("Lag", lag(object, &status));
    line(
        "Checkpoint",
        status.checkpoint.map(|revision| format!("revision {revision} of {}", text(&status.source))),
    );
    line("Synced", status.synced.clone());
    line(
        "Verified",
        status.verification.as_ref().map(|last| match last.missing + last.extra + last.different {
            0 => format!("equal at {}, {} keys", last.time, number(last.keys)),
            _ => format!(
                "DIFFERENT at {}: {} missing, {} extra, {} different",
                last.time, last.missing, last.extra, last.different
            ),
        }),
    );
    line(
        "Resync",
        status.last_resync.as_ref().map(|last| {
            format!(
                "{}: {} put, {} deleted, {}",
                last.time,
                number(last.puts),
                number(last.deletes),
                last.reason
            )
        }),
    );
    for PatternStatus { pattern, keys, warning } in &status.ignored {
        let keys = keys.map_or_else(|| "not counted yet".to_owned(), |keys| format!("{} keys", number(keys)));
        line(
            "Ignored",
            Some(
                format!("{pattern}  {keys}  {}", warning.as_deref().unwrap_or_default())
                    .trim_end()
                    .to_owned(),
            ),
        );
    }
    line("Agent", status.observes.then(|| format!("observes; the one at {} copies", text(&status.target))));
    let ready = status.conditions.iter().find(|condition| condition.type_ == SWITCHOVER_READY);
    line("Switchover", ready.map(|ready| ready.message.clone()));
    line("Failover", status.failover.as_ref().map(|failover| missing(&status, &failover.site)));
    line("Switch", status.switch.as_ref().map(steps));
    line("Lost", status.switch.as_ref().and_then(|switch| switch.lost.clone()));
    for site in &status.sites {
        let how = if site.reachable { "ok" } else { "DOWN" };
        let why = site.message.as_ref().map(|message| format!(", {message}")).unwrap_or_default();
        let id = site.cluster_id.as_deref().unwrap_or("unknown");
        line("Site", Some(format!("{}  {how}  cluster {id}{why}", site.name)));
    }
    line(
        "Plan",
        status.plan.as_ref().map(|plan| {
            format!(
                "waits for approval: {} keys to add, {} to overwrite, {} to delete; kubectl quorate mirror resync {} --approve {}",
                number(plan.adds),
                number(plan.overwrites),
                number(plan.deletes),
                object.name_any(),
                plan.hash
            )
        }),
    );
    line("What now", Some(advice(&status)));
    lines
}

fn lag(object: &EtcdMirror, status: &EtcdMirrorStatus) -> Option<String> {
    let lag = status.lag.as_ref()?;
    let time = lag.time.as_ref()?;
    let revisions = lag.revisions.map(|revisions| format!("{revisions} revisions, ")).unwrap_or_default();
    Some(format!("{revisions}{time} (objective {})", object.spec.lag_objective.time))
}

fn steps(switch: &SwitchStatus) -> String {
    let taken = |started: &str, finished: &Option<String>| {
        let started: Timestamp = started.parse().ok()?;
        let finished: Timestamp = finished.as_ref()?.parse().ok()?;
        Some(format!(" {:.1}s", finished.duration_since(started).as_secs_f64()))
    };
    let names = switch.steps.iter().map(|step| {
        format!("{}{}", step.name, taken(&step.started_at, &step.finished_at).unwrap_or_default())
    });
    let mut text = format!("{} -> {}: {}", switch.from, switch.to, names.collect::<Vec<_>>().join(", "));
    if let Some(finished) = &switch.finished_at {
        // Writing to a String cannot fail.
        if write!(text, "; {} at {finished}", switch.step).is_err() {
            return text;
        }
    }
    text
}

/// The message of the most serious condition.
fn advice(status: &EtcdMirrorStatus) -> String {
    let of = |type_: &str| status.conditions.iter().find(|condition| condition.type_ == type_);
    let bad_if = |type_: &str, bad: &str| of(type_).filter(|condition| condition.status == bad);
    let worst = bad_if("Stalled", "True")
        .or_else(|| bad_if("Paused", "True"))
        .or_else(|| bad_if("Ready", "False"))
        .or_else(|| bad_if("CertificatesValid", "False"))
        .or_else(|| {
            of(SWITCHOVER_READY)
                .filter(|ready| Some(&ready.reason) == status.reason.as_ref() && ready.status == "False")
        })
        .or_else(|| bad_if("Verified", "False"))
        .or_else(|| bad_if("HistoryRisk", "True"));
    match worst {
        Some(condition) => format!("{}: {}", condition.reason, condition.message),
        None if status.conditions.is_empty() => "The operator has not looked at it yet.".to_owned(),
        None => "Nothing.".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn mirror(spec: &Value, status: Value) -> EtcdMirror {
        let mut object = json!({
            "apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdMirror",
            "metadata": {"name": "dc", "namespace": "prod"},
            "spec": {"active": "south", "sites": [{"name": "south"}, {"name": "north"}]},
        });
        for (field, value) in spec.as_object().unwrap() {
            object["spec"][field] = value.clone();
        }
        object["status"] = status;
        serde_json::from_value(object).unwrap()
    }

    fn condition(type_: &str, status: &str, reason: &str, message: &str) -> Value {
        json!({"type": type_, "status": status, "reason": reason, "message": message,
            "lastTransitionTime": "2026-01-02T03:04:05Z"})
    }

    #[test]
    fn a_switch_to_what_is_asked_for_already_says_whether_it_is_so() {
        let asked = |status| asked_already(&mirror(&json!({}), status));
        for status in [json!({}), json!({"source": "south"})] {
            assert_eq!(asked(status), ("spec.active is already south".to_owned(), Exit::Done));
        }
        let summary = "This file wants south, and the sites agreed on north.";
        let (message, exit) = asked(json!({"source": "north", "summary": summary}));
        assert_eq!(message, format!("spec.active is south, but north is still active. {summary}"));
        assert_eq!(exit, Exit::Unavailable);
    }

    fn following() -> Value {
        json!({
            "phase": "Streaming", "source": "south", "target": "north", "checkpoint": 3_020_127,
            "lag": {"revisions": 0, "time": "0s"}, "synced": "1,204,331 keys",
            "sites": [{"name": "south", "clusterID": "424b", "reachable": true},
                {"name": "north", "clusterID": "1860", "reachable": true}],
            "verification": {"time": "2026-01-02T03:00:00Z", "revision": 3_020_000, "keys": 1_204_331,
                "missing": 0, "extra": 0, "different": 0},
            "conditions": [condition("Ready", "True", "Healthy", "The target follows.")],
        })
    }

    #[test]
    fn a_mirror_that_follows_fits_a_screen() {
        let object = mirror(&json!({}), following());
        expect![[r#"
            dc (prod)  south -> north  Streaming
              Lag         0 revisions, 0s (objective 1m)
              Checkpoint  revision 3020127 of south
              Synced      1,204,331 keys
              Verified    equal at 2026-01-02T03:00:00Z, 1,204,331 keys
              Site        south  ok  cluster 424b
              Site        north  ok  cluster 1860
              What now    Nothing.
        "#]]
        .assert_eq(&details(&object));
        assert_eq!(verdict(&object), Exit::Done);
    }

    #[test]
    fn one_that_waits_for_a_person_says_what_to_type() {
        let mut status = following();
        status["phase"] = "Stalled".into();
        status["plan"] = json!({"hash": "b3a1", "adds": 0, "overwrites": 12, "deletes": 4100});
        status["conditions"] = json!([
            condition("Stalled", "True", "SourceRewound", "The source is at revision 700, and was at 1000."),
            condition("Ready", "False", "SourceRewound", "The source is at revision 700, and was at 1000."),
        ]);
        let object = mirror(&json!({}), status);
        expect![[r#"
            dc (prod)  south -> north  Stalled
              Lag         0 revisions, 0s (objective 1m)
              Checkpoint  revision 3020127 of south
              Synced      1,204,331 keys
              Verified    equal at 2026-01-02T03:00:00Z, 1,204,331 keys
              Site        south  ok  cluster 424b
              Site        north  ok  cluster 1860
              Plan        waits for approval: 0 keys to add, 12 to overwrite, 4,100 to delete; kubectl quorate mirror resync dc --approve b3a1
              What now    SourceRewound: The source is at revision 700, and was at 1000.
        "#]].assert_eq(&details(&object));
        assert_eq!(verdict(&object), Exit::Unavailable);
    }

    #[test]
    fn a_mirror_that_the_operator_has_not_seen_says_so() {
        let object = mirror(&json!({}), json!({"observedGeneration": -1}));
        expect![[r#"
            dc (prod)  ? -> ?  Pending
              What now    The operator has not looked at it yet.
        "#]]
        .assert_eq(&details(&object));
        assert_eq!(verdict(&object), Exit::Degraded);
    }

    fn switch(line: &str) -> SwitchArguments {
        #[derive(clap::Parser)]
        struct Parser {
            #[command(flatten)]
            switch: SwitchArguments,
        }
        let words = std::iter::once("switch").chain(line.split(' '));
        <Parser as clap::Parser>::try_parse_from(words).unwrap().switch
    }

    #[test]
    fn an_edit_of_active_is_taken_back_without_a_fence() {
        let asked = mirror(&json!({"active": "north"}), json!({"source": "south"}));
        assert_eq!(wanted(&asked, &switch("dc --to south")), Ok(Some("south".to_owned())));
    }

    #[test]
    fn a_switch_without_a_fence_needs_a_person_who_stopped_the_writers() {
        let (bare, fenced) =
            (mirror(&json!({}), json!({})), mirror(&json!({"fence": {"mode": "Manual"}}), json!({})));
        assert!(wanted(&bare, &switch("dc")).unwrap_err().contains("--writers-stopped"));
        assert_eq!(wanted(&bare, &switch("dc --writers-stopped")), Ok(Some("north".to_owned())));
        assert_eq!(wanted(&fenced, &switch("dc --to north")), Ok(Some("north".to_owned())));
        assert_eq!(wanted(&fenced, &switch("dc --to south")), Ok(None));
        assert!(wanted(&fenced, &switch("dc --to ulsfo")).unwrap_err().contains("south and north"));
        assert_eq!(wanted(&fenced, &switch("dc --writers-stopped")), Ok(Some("north".to_owned())));
        let roles = mirror(&json!({"fence": {"mode": "Roles", "roles": ["w"]}}), json!({}));
        assert!(wanted(&roles, &switch("dc --writers-stopped")).unwrap_err().contains("roles"));
    }

    /// Adds the field manager, as Kubernetes records it for a change by the command.
    fn by_the_command(mut object: EtcdMirror) -> EtcdMirror {
        let fields = json!({"f:spec": {"f:active": {}, "f:fence": {".": {}, "f:mode": {}}}});
        let entry = json!([{"manager": COMMAND, "operation": "Update", "fieldsV1": fields}]);
        object.metadata.managed_fields = serde_json::from_value(entry).unwrap();
        object
    }

    #[test]
    fn that_writers_are_stopped_is_said_for_one_switch_and_again_for_the_next() {
        let at = |active: &str, fence: Value, status| {
            let mut object = mirror(&json!({"active": active, "fence": fence}), status);
            object.metadata.generation = Some(4);
            object
        };
        let flag = switch("dc --writers-stopped");
        let done = json!({"source": "south", "term": 2});
        let bare = at("south", Value::Null, done.clone());
        let annotation_value =
            |what: Value| what["metadata"]["annotations"][WRITERS_STOPPED].as_str().unwrap().to_owned();
        let what = with_confirmation(&bare, "north").unwrap();
        assert_eq!(what["spec"], json!({"active": "north"}), "nothing else stays in the spec");
        assert_eq!(annotation_value(what), "generation 5, term 2");
        // A fence that an earlier release has left there does not count, and is removed.
        let left = by_the_command(at("south", json!({"mode": "Manual"}), done));
        assert!(wanted(&left, &switch("dc")).unwrap_err().contains("--writers-stopped"));
        assert_eq!(wanted(&left, &flag), Ok(Some("north".to_owned())));
        assert_eq!(
            with_confirmation(&left, "north").unwrap()["spec"],
            json!({"active": "north", "fence": null})
        );
        // `active` was changed without a confirmation, which is given afterwards.
        let waiting = at("north", Value::Null, json!({"source": "south", "term": 2}));
        assert_eq!(wanted(&waiting, &switch("dc --to north")), Ok(None));
        assert_eq!(wanted(&waiting, &flag), Ok(Some("north".to_owned())));
        assert_eq!(annotation_value(with_confirmation(&waiting, "north").unwrap()), "generation 4, term 2");
        assert!(
            with_confirmation(&at("south", Value::Null, json!({})), "north").is_err(),
            "no term is known"
        );
    }

    #[test]
    fn the_steps_of_a_switch_are_shown_until_it_is_over() {
        let of = |status: Value| progress(&serde_json::from_value(status).unwrap(), "north");
        let at = |step: &str, source: &str| {
            of(json!({"source": source, "switch": {"from": "south", "to": "north", "step": step}}))
        };
        assert_eq!(of(json!({})), ("Waiting    the agent is restarting\n".to_owned(), None));
        assert_eq!(at("Drain", "south"), ("Drain      south -> north\n".to_owned(), None));
        assert_eq!(at("Done", "north").1, Some(Exit::Done));
        assert_eq!(at("Aborted", "south").1, Some(Exit::Unavailable));
        let earlier =
            of(json!({"source": "south", "switch": {"from": "north", "to": "south", "step": "Done"}}));
        assert_eq!(earlier.1, None, "this is an earlier switch");
        let aborted =
            json!({"from": "south", "to": "north", "step": "Aborted", "finishedAt": "2026-01-02T03:04:09Z"});
        let status = |value| serde_json::from_value::<EtcdMirrorStatus>(value).unwrap();
        let missing = json!([condition("Stalled", "True", "FenceMissing", "Nothing keeps writers out.")]);
        for told in
            [json!({"source": "south", "switch": aborted}), json!({"source": "south", "conditions": missing})]
        {
            let told = || status(told.clone());
            assert_eq!(progress(&since(told(), &told()), "north").1, None, "the status had this before");
            assert_eq!(progress(&since(told(), &status(json!({}))), "north").1, Some(Exit::Unavailable));
        }
        let exchanged =
            of(json!({"source": "north", "conditions": [condition("Ready", "True", "Healthy", "")]}));
        assert_eq!(exchanged.1, Some(Exit::Done), "by an earlier agent");
        let stalled =
            of(json!({"conditions": [condition("Stalled", "True", "FenceRefused", "Auth is off.")]}));
        assert_eq!(stalled, ("Stalled    Auth is off.\n".to_owned(), Some(Exit::Unavailable)));
    }

    #[test]
    fn a_switch_shows_how_long_its_steps_took() {
        let switch: SwitchStatus = serde_json::from_value(json!({
            "from": "south", "to": "north", "step": "Done", "finishedAt": "2026-01-02T03:04:09Z",
            "steps": [
                {"name": "Verify", "startedAt": "2026-01-02T03:04:05Z", "finishedAt": "2026-01-02T03:04:07.500Z"},
                {"name": "Promote", "startedAt": "2026-01-02T03:04:07.500Z"},
            ],
        }))
        .unwrap();
        expect!["south -> north: Verify 2.5s, Promote; Done at 2026-01-02T03:04:09Z"]
            .assert_eq(&steps(&switch));
    }
}
