//! Keeps a mirror ready for a switch: checks regularly what would refuse one, and pads the follower.

use std::cell::Cell;
use std::time::Duration;

use quorate_client::error::{EtcdError, classify};
use tokio::time::Instant;

use super::config::{ActiveSite, AgentConfig};
use super::confirmations::{unconfirmed, unconfirmed_problem};
use super::duty::Records;
use super::engine_settings::{mirror_id, reverse_config, strongest_access, writers};
use super::problems::refusal_problem;
use super::run::Agent;
use super::status::{Confirmation, Problem, ProblemReason, Readiness};
use crate::client::connect::{reach, read_status};
use crate::client::quirks::checks_renewals;
use crate::client::target::with_deadline;
use crate::config::MirrorId;
use crate::keyspace::Span;
use crate::switchover::fence::find_without_writer;
use crate::switchover::leases::listing::{list_ids, read_lease_details};
use crate::switchover::leases::queues::MAX_QUEUE_LENGTH;
use crate::switchover::leases::warnings::{Renewals, warnings_about_leases};
use crate::switchover::revisions::{HEADROOM, LARGEST_GAP, MARGIN, may_compact, spare_revisions};
use crate::switchover::site::{BothSides, Logins};
use crate::text::{hidden, shown};

/// How often readiness is checked. A check reads all users and roles, and etcd logs each request for its auth status.
const READY_CHECK_INTERVAL: Duration = Duration::from_mins(1);
/// How often readiness is checked while a switchover would be refused, so that a user soon sees that the remedy has worked.
const NOT_READY_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// How often the gap of revisions is checked, and whether a readiness check is due.
const GAP_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// How often the padding checks the follower's space, and the permission to compact it.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Percentage of the follower's quota up to which it is padded before a switchover is requested.
const PADDED_PERCENT: i64 = 50;
/// Leases whose keys a check reads, with one request each. With fewer than a queue's limit, no queue would look too long.
const MAX_CHECKED_LEASES: usize = 2 * MAX_QUEUE_LENGTH;

/// An alarm with which etcd refuses all puts.
#[derive(Clone, Copy, Debug)]
enum Alarm {
    NoSpace,
    Corrupt,
}

impl Alarm {
    fn with_remedy(self) -> &'static str {
        match self {
            Self::NoSpace => {
                "the alarm NOSPACE: compact and defragment it, or raise its quota, and disarm the alarm"
            }
            Self::Corrupt => "the alarm CORRUPT: replace the damaged member, and disarm the alarm",
        }
    }
}

impl Agent {
    /// Checks whether a switch would be refused, whenever both sites answer.
    pub(super) async fn check_readiness(&self, config: &AgentConfig) -> ! {
        let [first, second] =
            config.sites.each_ref().map(|site| self.learn_compaction_permission(config, &site.name));
        tokio::join!(Box::pin(self.keep_readiness_current(config)), first, second).0
    }

    /// Asks once whether the agent may compact a site. A failover must know that, also if the agent starts during the outage.
    async fn learn_compaction_permission(&self, config: &AgentConfig, name: &str) {
        if !config.raises_revisions() {
            return;
        }
        let Ok(id) = mirror_id(config) else { return };
        let logins = self.logins(config, &id, name);
        loop {
            if let Ok(may_compact) = may_compact(logins.strongest()).await {
                self.state().known.may_compact.insert(name.to_owned(), may_compact);
                return;
            }
            tokio::time::sleep(NOT_READY_CHECK_INTERVAL).await;
        }
    }

    async fn keep_readiness_current(&self, config: &AgentConfig) -> ! {
        let mut last_check: Option<(u64, Instant)> = None;
        loop {
            tokio::time::sleep(GAP_CHECK_INTERVAL).await;
            if self.state().known.situation(config).realignment_term().is_some() {
                self.state().known.readiness = None;
                last_check = None;
            }
            let direction = self.state().known.direction(config);
            let Some(ActiveSite { site: active, term }) = direction else { continue };
            if self.state().known.switching {
                continue;
            }
            let is_ready = self.state().known.readiness.as_ref().is_some_and(|last| last.obstacle.is_none());
            let pause = if is_ready { READY_CHECK_INTERVAL } else { NOT_READY_CHECK_INTERVAL };
            if last_check.is_some_and(|(checked_term, at)| checked_term == term && at.elapsed() < pause) {
                continue;
            }
            let old = config.with_active(&active);
            let readiness = self.find_readiness(&old, term).await;
            self.state().known.readiness = Some(readiness);
            last_check = Some((term, Instant::now()));
        }
    }

    async fn find_readiness(&self, old: &AgentConfig, term: u64) -> Readiness {
        let pair = match self.both_sites(old) {
            Ok(pair) => pair,
            Err(problem) => return Readiness { obstacle: Some(problem), ..Readiness::default() },
        };
        let needed = self.find_needed_confirmations(old, &pair).await;
        let confirmations: Vec<_> = needed.iter().map(|needed| needed.confirmation).collect();
        let is_fenced = old.fences_roles() && !confirmations.contains(&Confirmation::WritersStopped);
        let (checked, warnings) =
            tokio::join!(self.find_obstacle(old, &pair, is_fenced), lease_warnings(old, is_fenced));
        let missing = unconfirmed(old, term, needed);
        let lacks_confirmation = || (!missing.is_empty()).then(|| unconfirmed_problem(old, term, &missing));
        Readiness { obstacle: checked.err().or_else(lacks_confirmation), warnings, confirmations }
    }

    /// Fails if a switch or the switch back would be refused, or would leave applications without a site to write to.
    async fn find_obstacle(
        &self,
        old: &AgentConfig,
        pair: &BothSides,
        is_fenced: bool,
    ) -> Result<(), Problem> {
        let from = &old.active;
        let to = old.other(&old.active);
        if !is_fenced {
            return check_alarms(old, pair, false).await;
        }
        let (writable_at_active, back) =
            tokio::join!(list_writable(old, &pair.old, from), list_writable(old, &pair.new, to));
        let writable_at_active = writable_at_active?;
        check_alarms(old, pair, true).await?;
        let back = match back {
            // The switch back needs a confirmation, which its own readiness shows.
            Err(_) if old.has_default_fence() => return Ok(()),
            back => back.map_err(|Problem { reason, message }| Problem {
                reason,
                message: format!("a switch back would be refused: {message}"),
            }),
        };
        let keyspace = pair.forward_keyspace()?;
        let Some((role, span)) = find_without_writer(&writable_at_active, &back?, &keyspace) else {
            return Ok(());
        };
        // A permission may be for a single key.
        let start = if span.start.ends_with(b"/") { span.start.clone() } else { hidden(&span.start) };
        Err(Problem {
            reason: ProblemReason::FenceRefused,
            message: format!(
                "the role {role} writes the keys from {} on at {from}, but no user could write them at {to}, because users \
                 are not copied: create the application's user and role at {to}",
                shown(&start)
            ),
        })
    }

    /// The checks before a switchover begins, which find a misconfiguration without stopping writers.
    pub(super) async fn may_switch(&self, old: &AgentConfig, pair: &BothSides) -> Result<(), Problem> {
        let is_fenced = !old.are_writers_stopped(self.term_of(old));
        if is_fenced {
            list_writable(old, &pair.old, &old.active).await?;
        }
        check_alarms(old, pair, is_fenced).await
    }

    /// Pads the follower up to a margin below the revision that it has copied (P7); with `adds_margin`, to above the active site.
    pub(super) async fn pad_follower(
        &self,
        config: &AgentConfig,
        id: &MirrorId,
        adds_margin: &Cell<bool>,
    ) -> ! {
        if !config.raises_revisions() {
            std::future::pending::<!>().await;
        }
        let follower = config.other(&config.active);
        let logins = self.logins(config, id, follower);
        let mut raised_to = 0;
        let mut limit = 0;
        let mut checked_at = None::<Instant>;
        loop {
            tokio::time::sleep(GAP_CHECK_INTERVAL).await;
            let own = self.reading(follower);
            if own.sight.records().is_none_or(Records::is_active) {
                continue;
            }
            let head = own.revision.max(raised_to);
            let copied = self
                .shared_report
                .read()
                .view
                .as_ref()
                .filter(|view| view.exact)
                .map_or(0, |view| view.revision);
            let goal = if adds_margin.get() {
                self.reading(&config.active).revision.saturating_add(MARGIN + HEADROOM)
            } else {
                copied - MARGIN
            };
            if checked_at.is_none_or(|at| goal > head && at.elapsed() >= SPACE_CHECK_INTERVAL) {
                let site = logins.strongest();
                let Ok((may_compact, health)) = tokio::try_join!(may_compact(site), site.health()) else {
                    continue;
                };
                checked_at = Some(Instant::now());
                self.state().known.may_compact.insert(follower.to_owned(), may_compact);
                limit = if may_compact { head + spare_revisions(&health, PADDED_PERCENT) } else { 0 };
            }
            let is_reachable = goal - head <= LARGEST_GAP;
            let goal = if adds_margin.get() { goal } else { goal.min(limit) };
            if is_reachable && goal > head {
                match logins.own().raise_revision(head, goal).await {
                    Ok(head) => raised_to = head,
                    Err(error) => tracing::debug!("the revision of {follower} was not raised: {error}"),
                }
            }
        }
    }
}

/// Fails if an alarm would refuse a switchover.
async fn check_alarms(old: &AgentConfig, pair: &BothSides, is_fenced: bool) -> Result<(), Problem> {
    let from = &old.active;
    let (active_alarm, follower_alarm) = tokio::join!(read_alarm(&pair.old), read_alarm(&pair.new));
    if let Some(alarm) = follower_alarm {
        return Err(refusal_problem(format!(
            "{} takes no writes, because it has {}",
            old.other(from),
            alarm.with_remedy()
        )));
    }
    match active_alarm {
        Some(alarm) if is_fenced => Err(refusal_problem(format!(
            "the fence cannot be recorded at {from}, because it has {}. To switch without that, stop the writers and set the fence to Manual",
            alarm.with_remedy()
        ))),
        _ => Ok(()),
    }
}

/// The mirrored ranges that applications can write at a site; empty without a fence of roles. Fails if that fence would not hold.
async fn list_writable(
    config: &AgentConfig,
    site: &Logins,
    name: &str,
) -> Result<Vec<(String, Span)>, Problem> {
    let Some(writers) = writers(config, name)? else { return Ok(Vec::new()) };
    Ok(site.strongest().list_writable(&writers).await?)
}

/// The site's alarm. A site that does not answer, or refuses the credentials, is reported by the other checks.
async fn read_alarm(site: &Logins) -> Option<Alarm> {
    let errors = site.strongest().health().await.ok()?.errors;
    let has = |name: &str| errors.iter().any(|error| error.contains(name));
    if has("CORRUPT") { Some(Alarm::Corrupt) } else { has("NOSPACE").then_some(Alarm::NoSpace) }
}

/// What a switch would do to the active site's leased keys and locks.
async fn lease_warnings(config: &AgentConfig, is_fenced: bool) -> Vec<String> {
    let site = &config.active;
    let access = strongest_access(config, &config.active);
    let (Ok(id), Ok(back)) = (mirror_id(config), reverse_config(config)) else { return Vec::new() };
    let (Ok(keyspace), Ok(client)) = (back.reversed().keyspace(), reach(&access).await) else {
        return Vec::new();
    };
    let read = async {
        let mut ids = list_ids(&client, &id).await?;
        // The same ones each time, so that the status does not change with every check.
        ids.sort_unstable();
        ids.truncate(MAX_CHECKED_LEASES);
        tokio::try_join!(read_lease_details(&client, ids), with_deadline(read_status(&client)))
    };
    match read.await {
        Ok((leases, status)) => {
            let renewals = match status {
                _ if !is_fenced => Renewals::Unfenced,
                Some(status) if !checks_renewals(status.version()) => Renewals::Unchecked,
                Some(_) | None => Renewals::Denied,
            };
            warnings_about_leases(config.leases, renewals, &leases, &keyspace)
        }
        Err(error) if classify(&error) == Some(EtcdError::PermissionDenied) => vec![format!(
            "The mirror's user may not list the leases of {site}, so a switchover does not protect locks. Let it read all \
             keys, or use a fence of roles."
        )],
        Err(_) => vec![format!(
            "The leases of {site} could not be read, so it is not known which locks a switchover protects."
        )],
    }
}
