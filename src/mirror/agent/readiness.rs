//! Keeps a mirror ready for a switch: checks regularly what would refuse one, and keeps the follower's revision ahead.

use std::time::Duration;

use quorate_client::error::{EtcdError, classify};
use tokio::time::Instant;

use super::config::{ActiveSite, AgentConfig, Revisions};
use super::engine_settings::{mirror_id, reverse_config, strongest_access, writers};
use super::problems::refusal_problem;
use super::run::Agent;
use super::status::{Problem, ProblemReason, Readiness};
use crate::client::connect::{reach, read_status};
use crate::client::quirks::checks_renewals;
use crate::client::target::with_deadline;
use crate::config::MirrorId;
use crate::keyspace::Span;
use crate::store::checkpoint::FIRST_TERM;
use crate::switchover::fence::find_without_writer;
use crate::switchover::leases::listing::{list_ids, read_lease_details};
use crate::switchover::leases::warnings::{Renewals, warnings_about_leases};
use crate::switchover::revisions::{LARGEST_GAP, MARGIN, may_compact, too_large};
use crate::switchover::site::{BothSides, Logins};
use crate::text::shown;

/// How often readiness is checked. A check reads all users and roles, and etcd logs each request for its auth status.
const READY_CHECK_INTERVAL: Duration = Duration::from_mins(1);
/// How often readiness is checked while a switchover would be refused, so that a user soon sees that the remedy has worked.
const NOT_READY_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// How often the gap of revisions is checked, and whether a readiness check is due.
const GAP_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// How long the revision of a formerly active site is left alone, so that its readers move to the new site with a revision that
/// is compacted there.
const FORMER_READERS_GRACE: Duration = Duration::from_mins(1);
/// Leases whose keys a check reads, with one request each.
const MAX_CHECKED_LEASES: usize = 256;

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
            let (checked, warnings) = tokio::join!(self.find_obstacle(&old), lease_warnings(&old));
            self.state().known.readiness = Some(Readiness { obstacle: checked.err(), warnings });
            last_check = Some((term, Instant::now()));
        }
    }

    /// Fails if a switch or the switch back would be refused, or would leave applications without a site to write to.
    async fn find_obstacle(&self, old: &AgentConfig) -> Result<(), Problem> {
        let from = &old.active;
        let to = old.other(&old.active);
        let pair = self.both_sites(old)?;
        let back = async {
            list_writable(old, &pair.new, to).await.map_err(|Problem { reason, message }| Problem {
                reason,
                message: format!("a switch back would be refused: {message}"),
            })
        };
        let (writable_at_active, back) = tokio::join!(list_writable(old, &pair.old, from), back);
        let writable_at_active = writable_at_active?;
        self.check_sites(old, &pair).await?;
        let keyspace = pair.forward_keyspace()?;
        let Some((role, span)) = find_without_writer(&writable_at_active, &back?, &keyspace) else {
            return Ok(());
        };
        Err(Problem {
            reason: ProblemReason::FenceRefused,
            message: format!(
                "the role {role} writes the keys from {} on at {from}, but no user could write them at {to}, because users \
                 are not copied: create the application's user and role at {to}",
                shown(&span.start)
            ),
        })
    }

    /// The checks before a switchover begins, which find a misconfiguration without stopping writers.
    pub(super) async fn may_switch(&self, old: &AgentConfig, pair: &BothSides) -> Result<(), Problem> {
        list_writable(old, &pair.old, &old.active).await?;
        self.check_sites(old, pair).await
    }

    /// Checks both sites' alarms, and that the revision can rise.
    async fn check_sites(&self, old: &AgentConfig, pair: &BothSides) -> Result<(), Problem> {
        let from = &old.active;
        let to = old.other(from);
        let (active_alarm, follower_alarm) = tokio::join!(read_alarm(&pair.old), read_alarm(&pair.new));
        if let Some(alarm) = follower_alarm {
            return Err(refusal_problem(format!(
                "{to} takes no writes, because it has {}",
                alarm.with_remedy()
            )));
        }
        if let Some(alarm) = active_alarm
            && old.fences_roles()
        {
            return Err(refusal_problem(format!(
                "the fence cannot be recorded at {from}, because it has {}. To switch without that, stop the writers and set \
                 the fence to Manual",
                alarm.with_remedy()
            )));
        }
        if old.revisions == Revisions::Rising {
            let head = self.reading(to).revision;
            if let Some(why) = too_large(to, head, head.saturating_add(self.gap(old).unwrap_or(0))) {
                return Err(refusal_problem(why));
            }
            may_compact(pair.new.strongest()).await.map_err(|error| Problem {
                reason: ProblemReason::SwitchRefused,
                message: format!("revisions: Rising needs to compact {to}, which only root may do: {error}"),
            })?;
        }
        Ok(())
    }

    /// Revisions that the follower lacks until it is a margin ahead of the active site.
    pub(super) fn gap(&self, config: &AgentConfig) -> Option<i64> {
        self.state().known.revision_gap(config)
    }

    /// Keeps the follower's revision ahead while the mirror copies. During a switchover (`is_switching`), it does not wait for the
    /// follower's former readers to leave.
    pub(super) async fn keep_revision_ahead(
        &self,
        config: &AgentConfig,
        id: &MirrorId,
        is_switching: bool,
    ) -> ! {
        if config.revisions != Revisions::Rising {
            std::future::pending::<!>().await;
        }
        let follower = config.other(&config.active);
        let site = self.site(config, id, follower);
        let mut raised_to = 0;
        loop {
            tokio::time::sleep(GAP_CHECK_INTERVAL).await;
            let has_readers =
                |(term, since): (u64, Instant)| term > FIRST_TERM && since.elapsed() < FORMER_READERS_GRACE;
            let waits_for_readers = !is_switching && self.state().term_seen.is_none_or(has_readers);
            let source = self.reading(&config.active);
            let own = self.reading(follower);
            let head = own.revision.max(raised_to);
            let goal = source.revision.saturating_add(MARGIN);
            let is_exact_follower = own.sight.records().is_some_and(|own| !own.is_active() && own.is_exact);
            if waits_for_readers || !is_exact_follower || !(1..=LARGEST_GAP).contains(&(goal - head)) {
                continue;
            }
            match site.raise_revision(head, goal).await {
                Ok(head) => raised_to = head,
                Err(error) => tracing::debug!("the revision of {follower} was not raised: {error}"),
            }
        }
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
    let errors = site.strongest().alarms().await.ok()?;
    let has = |name: &str| errors.iter().any(|error| error.contains(name));
    if has("CORRUPT") { Some(Alarm::Corrupt) } else { has("NOSPACE").then_some(Alarm::NoSpace) }
}

/// What a switch would do to the active site's leased keys and locks.
async fn lease_warnings(config: &AgentConfig) -> Vec<String> {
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
                _ if !config.fences_roles() => Renewals::Unfenced,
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
            "The leases of {site} could not be read, so it is not known which keys would expire early."
        )],
    }
}
