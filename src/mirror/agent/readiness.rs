//! Keeps a mirror ready for a switch: checks regularly what would refuse one, and keeps the follower's revision ahead.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use super::config::{ActiveSite, AgentConfig, Revisions};
use super::engine_settings::{site_access, strongest_access, writers};
use super::run::Agent;
use super::status::{Problem, ProblemReason, Readiness};
use super::transitions::{pair, refused};
use crate::client::connect::reach;
use crate::config::MirrorId;
use crate::store::checkpoint::FIRST_TERM;
use crate::switchover::permissions::permits;
use crate::switchover::revisions::{self, LARGEST_GAP, MARGIN, may_compact, too_large};

/// How often the fence is checked. A check reads all users and roles, and etcd logs its question whether auth is on.
const CHECK_AGAIN: Duration = Duration::from_mins(1);
/// The same while a switch would be refused, so that a user soon sees that the remedy has worked.
const CHECK_SOONER: Duration = Duration::from_secs(10);
/// How often the gap is looked at.
const PAD_AGAIN: Duration = Duration::from_millis(200);
/// How long the revision of a former active site is not raised, so that its readers can leave with a revision that the new site
/// has compacted.
const READERS_LEAVE: Duration = Duration::from_mins(1);

impl Agent {
    /// Checks whether a switch would be refused, whenever both sites answer.
    pub(super) async fn check_readiness(&self, config: &AgentConfig) -> Infallible {
        let mut last: Option<(u64, Instant)> = None;
        loop {
            tokio::time::sleep(PAD_AGAIN).await;
            let direction = self.state().known.direction(config);
            let Some(ActiveSite { site: active, term }) = direction.filter(|_| !self.state().known.switching)
            else {
                continue;
            };
            let is_ready = self.state().known.readiness.as_ref().is_some_and(|last| last.obstacle.is_none());
            let pause = if is_ready { CHECK_AGAIN } else { CHECK_SOONER };
            if last.is_some_and(|(checked, at)| checked == term && at.elapsed() < pause) {
                continue;
            }
            let old = config.with_active(&active);
            let to = old.other(&old.active);
            let back = async {
                let Some(writers) = writers(&old, to)? else { return Ok(()) };
                permits(&writers).await.map_err(Problem::from).map_err(|Problem { reason, message }| {
                    Problem { reason, message: format!("a switch back would be refused: {message}") }
                })
            };
            let (there, back) = tokio::join!(self.may_switch(&old, to), back);
            self.state().known.readiness = Some(Readiness { obstacle: there.and(back).err() });
            last = Some((term, Instant::now()));
        }
    }

    /// What is checked before a switch begins, so that a misconfiguration is found without stopping writers.
    pub(super) async fn may_switch(&self, old: &AgentConfig, to: &str) -> Result<(), Problem> {
        pair(old, to)?;
        if let Some(writers) = writers(old, &old.active)? {
            permits(&writers).await?;
        }
        if old.revisions == Revisions::Rising {
            let head = self.reading(to).revision;
            if let Some(why) = too_large(to, head, head.saturating_add(self.gap(old).unwrap_or(0))) {
                return Err(refused(why));
            }
            may_compact(&strongest_access(old, to)).await.map_err(|error| Problem {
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

    /// Keeps the follower's revision ahead while the mirror copies. A switch does not wait for the follower's former readers.
    pub(super) async fn keep_ahead(&self, config: &AgentConfig, id: &MirrorId, switches: bool) -> Infallible {
        if config.revisions != Revisions::Rising {
            return std::future::pending().await;
        }
        let follower = config.other(&config.active);
        let (access, mut connection, mut padded) = (site_access(config, follower), None, 0);
        loop {
            tokio::time::sleep(PAD_AGAIN).await;
            let has_readers =
                |(term, since): (u64, Instant)| term > FIRST_TERM && since.elapsed() < READERS_LEAVE;
            let waits = !switches && self.state().term_seen.is_none_or(has_readers);
            let (source, own) = (self.reading(&config.active), self.reading(follower));
            let (head, goal) = (own.revision.max(padded), source.revision.saturating_add(MARGIN));
            let follows = own.sight.records().is_some_and(|own| !own.is_active() && own.is_exact);
            if waits || !follows || !(1..=LARGEST_GAP).contains(&(goal - head)) {
                continue;
            }
            let Some(client) =
                (if connection.is_none() { reach(&access).await.ok() } else { connection.take() })
            else {
                continue;
            };
            match revisions::pad(&client, id, head, goal).await {
                Ok(head) => (padded, connection) = (head, Some(client)),
                Err(error) => tracing::debug!("the revision of {follower} was not raised: {error}"),
            }
        }
    }
}
