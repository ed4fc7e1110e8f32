//! Waits during a switchover until the follower has all writes, and compares the sites.

use std::time::Duration;

use super::problems::refusal_problem;
use super::run::{Agent, COMPARISON_RETRY_PAUSE};
use super::status::Problem;
use crate::client::changes;
use crate::client::changes::{Changes, Wanted, name_keys};
use crate::client::connect::Access;
use crate::engine::machine::Mode;
use crate::engine::plan;
use crate::engine::resync::Counts;
use crate::keyspace::Side;
use crate::run::{Ended, RunRequest};
use crate::stop::Stop;
use crate::switchover::permissions::Writers;
use crate::verify::{VerifyResult, target_state, verify, verify_changed};

/// Deadline for the target to come so close to the source that writers can be fenced; or, if a user has stopped the
/// writers, to get the remaining changes.
pub(super) const DRAIN_LIMIT: Duration = Duration::from_mins(10);
/// The target is close enough if it gets the newest changes within this time.
const NEAR_WITHIN: Duration = Duration::from_secs(5);
/// How long the target may refuse writes during a switchover. An expired auth token is replaced within this time.
const MAX_REFUSAL_DURATION: Duration = Duration::from_secs(1);
/// Maximum number of retries of a switchover's comparison, and of rounds that compare the changes since the last one.
const MAX_COMPARISONS: u32 = 12;
/// Number of changes that is small enough to be compared while writers wait.
const MAX_CHANGES_WHILE_WRITERS_WAIT: usize = 1000;
/// How often the report is checked for whether the last write was copied.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How far both sides are known to be equal.
#[derive(Clone, Copy, Debug)]
pub(super) struct Equal {
    /// The follower has all that the source had at this revision.
    pub(super) source: i64,
    /// Up to this revision of the follower no other client has changed the compared keys.
    pub(super) follower: i64,
}

impl Equal {
    /// What a comparison of all keys has shown.
    pub(super) fn of(verdict: &VerifyResult) -> Self {
        Self { source: verdict.revision, follower: verdict.target_revision }
    }
}

/// What was copied before writers were kept out.
pub(super) struct Copied {
    pub(super) equal: Equal,
    /// Revision of the last write.
    pub(super) last: i64,
    /// The changes between `equal` and `last`.
    pub(super) changes: Changes,
}

impl Agent {
    /// While clients still write, repeatedly compares the changes since the revision `equal`, until the target gets them
    /// quickly, and few are left or [`MAX_COMPARISONS`] rounds have passed. Returns the revision of the source up to
    /// which both sides were equal.
    pub(super) async fn catch_up(
        &self,
        request: &RunRequest,
        writers: Option<&Writers>,
        follower: &Access,
        mut equal: Equal,
    ) -> Result<Equal, Problem> {
        let close_enough = async {
            let mut rounds = 0_u32;
            loop {
                let (untouched, compared) = tokio::join!(
                    require_untouched(request, follower, equal.follower),
                    compare_changes_since(request, writers, equal.source)
                );
                let (Some(untouched), Some((verdict, changes))) = (untouched?, compared?) else {
                    if writers.is_none() {
                        // The user has stopped the writers already, so a long comparison delays no client.
                        return Ok(equal);
                    }
                    tokio::time::sleep(COMPARISON_RETRY_PAUSE).await;
                    equal = Equal::of(&self.require_equal_sites(request).await?);
                    continue;
                };
                equal = Equal { source: verdict.revision, follower: untouched };
                rounds += 1;
                // Behind the fence copying will take no longer than now, because clients write nothing then.
                let Ok(copied) =
                    tokio::time::timeout(NEAR_WITHIN, self.wait_until_copied(last_revision(&changes))).await
                else {
                    continue;
                };
                copied?;
                if changes.events.len() <= MAX_CHANGES_WHILE_WRITERS_WAIT || rounds >= MAX_COMPARISONS {
                    return Ok(equal);
                }
            }
        };
        tokio::time::timeout(DRAIN_LIMIT, close_enough).await.map_err(|_| not_drained_problem())?
    }

    /// Waits until the target has everything up to this revision of the source. The caller sets the deadline.
    pub(super) async fn wait_until_copied(&self, last: i64) -> Result<(), Problem> {
        loop {
            {
                let report = self.shared_report.read();
                if let Some(view) = report.view.as_ref().filter(|view| view.exact) {
                    if let Some(waiting) = report.waiting_plan() {
                        return Err(refusal_problem(format!(
                            "the plan {} for the follower waits for approval, and would {}",
                            waiting.hash,
                            plan::describe(waiting)
                        )));
                    }
                    if view.foreign.writes > 0 {
                        let keys = view.foreign.keys.join(", ");
                        return Err(refusal_problem(format!(
                            "another client has written to mirrored keys of the follower, among them {keys}; stop it, and \
                             request a resync"
                        )));
                    }
                    if view.revision >= last {
                        return Ok(());
                    }
                }
                // Writers must not wait for a problem that only a user can solve.
                let denied = report.target_refusal.as_ref().filter(|refusal| {
                    refusal.since.elapsed() >= MAX_REFUSAL_DURATION && refusal.denial.is_some()
                });
                let stopped = report.stopped.as_ref().map(ToString::to_string);
                if let Some(why) = stopped.or_else(|| denied.map(|refusal| refusal.text.clone())) {
                    return Err(refusal_problem(why));
                }
            }
            tokio::time::sleep(DRAIN_POLL_INTERVAL).await;
        }
    }

    /// Compares both sides once more: only the keys that have changed, if the changes of both sides are known. Also returns the
    /// revision up to which no other client has changed the follower.
    pub(super) async fn compare_again(
        &self,
        request: &RunRequest,
        writers: Option<&Writers>,
        follower: &Access,
        copied: Option<&Copied>,
    ) -> Result<(VerifyResult, i64), Problem> {
        if let Some(copied) = copied {
            let (untouched, verdict) = tokio::join!(
                require_untouched(request, follower, copied.equal.follower),
                self.compare_last_changes(request, writers, copied)
            );
            if let Some(untouched) = untouched? {
                return Ok((verdict?, untouched));
            }
            // To compare all keys takes too long for fenced writers to wait.
            if writers.is_some() {
                return Err(refusal_problem(
                    "it is not known whether other clients have written to the follower".to_owned(),
                ));
            }
        }
        let verdict = self.require_equal_sites(request).await?;
        let untouched = verdict.target_revision;
        Ok((verdict, untouched))
    }

    async fn compare_last_changes(
        &self,
        request: &RunRequest,
        writers: Option<&Writers>,
        Copied { equal, last, changes }: &Copied,
    ) -> Result<VerifyResult, Problem> {
        let target = &request.target;
        let id = &request.settings.id;
        let target_state = target_state(target, id).await?;
        let verdict = verify_changed(&target_state, target, id, &changes.events).await?;
        let verdict = match require_no_difference(verdict) {
            Ok(verdict) => verdict,
            // A lease may have ended since the changes were read.
            Err(_) => match compare_changes_since(request, writers, equal.source).await? {
                Some((verdict, _)) => verdict,
                None => return self.require_equal_sites(request).await,
            },
        };
        if verdict.revision < *last {
            return Err(refusal_problem(format!(
                "the target has changes up to revision {} only, and the last write had revision {last}",
                verdict.revision
            )));
        }
        Ok(verdict)
    }

    /// Copies until the target has everything that the source has now.
    pub(super) async fn drain(&self, request: &RunRequest) -> Result<(), Problem> {
        let mut request = request.clone();
        request.settings.mode = Mode::Once;
        match self.mirror(request).await {
            Ended::Stopped(Stop::Done) => Ok(()),
            Ended::Stopped(stop) => Err(refusal_problem(stop.to_string())),
            Ended::ShutDown => Err(refusal_problem("the mirror was asked to stop".to_owned())),
        }
    }

    /// Compares all keys, and fails if any differ. Retries for a while if no comparison is possible yet.
    pub(super) async fn require_equal_sites(&self, request: &RunRequest) -> Result<VerifyResult, Problem> {
        let mut tries = 0;
        loop {
            match verify(&request.source, &request.target, &request.settings.id).await {
                Ok(verdict) => {
                    self.record_comparison(&verdict);
                    return require_no_difference(verdict);
                }
                Err(error) if tries == MAX_COMPARISONS => return Err(refusal_problem(error.to_string())),
                Err(_) => tokio::time::sleep(COMPARISON_RETRY_PAUSE).await,
            }
            tries += 1;
        }
    }
}

fn require_no_difference(verdict: VerifyResult) -> Result<VerifyResult, Problem> {
    let Counts { missing, differing, extra, .. } = verdict.counts;
    if missing + differing + extra == 0 {
        return Ok(verdict);
    }
    let keys = name_keys(verdict.named.iter().map(|key| key.target.as_slice()), missing + differing + extra);
    Err(refusal_problem(format!(
        "the follower lacks {missing} keys, has {extra} additional ones, and {differing} differ: {keys}"
    )))
}

/// Fails if another client has changed a mirrored key of the follower after its revision `since`. Returns the revision up to
/// which none has; `None` if the changes are not known.
async fn require_untouched(
    request: &RunRequest,
    follower: &Access,
    since: i64,
) -> Result<Option<i64>, Problem> {
    let settings = &request.settings;
    let keyspace = settings.config.keyspace().map_err(|error| refusal_problem(error.to_string()))?;
    let wanted = Wanted { keyspace: &keyspace, side: Side::Target, since, before: None };
    let Some(changes) = changes::changes(follower, &settings.id, wanted).await.map_err(refusal_problem)?
    else {
        return Ok(None);
    };
    if changes.events.is_empty() {
        // The next revision is the one that has written the mark.
        return Ok(Some(changes.through + 1));
    }
    Err(refusal_problem(format!(
        "another client has changed mirrored keys of the follower since the comparison: {}",
        changes.named_keys()
    )))
}

pub(super) fn not_drained_problem() -> Problem {
    refusal_problem(format!("the target did not catch up with the source within {} s", DRAIN_LIMIT.as_secs()))
}

/// Compares the keys that have changed since both sides were equal, and fails if any differ. `None` if the changes are
/// not known.
async fn compare_changes_since(
    request: &RunRequest,
    writers: Option<&Writers>,
    since: i64,
) -> Result<Option<(VerifyResult, Changes)>, Problem> {
    let target = &request.target;
    let id = &request.settings.id;
    let target_state = target_state(target, id).await?;
    let Some(changes) = read_source_changes(request, writers, since).await else { return Ok(None) };
    let verdict = verify_changed(&target_state, target, id, &changes.events).await?;
    Ok(Some((require_no_difference(verdict)?, changes)))
}

/// Revision of the last change; 0 if there is none.
pub(super) fn last_revision(changes: &Changes) -> i64 {
    changes.events.last().map_or(0, |event| event.revision)
}

/// The changes of the source after `since`, if they are known. Uses root's credentials if there are any, which may watch all keys.
pub(super) async fn read_source_changes(
    request: &RunRequest,
    writers: Option<&Writers>,
    since: i64,
) -> Option<Changes> {
    let access = writers.map_or(&request.source, |writers| &writers.root);
    let settings = &request.settings;
    let keyspace = settings.config.keyspace().ok()?;
    let changes = changes::changes(
        access,
        &settings.id,
        Wanted { keyspace: &keyspace, side: Side::Source, since, before: None },
    )
    .await;
    changes.inspect_err(|error| tracing::info!("the newest changes are not known: {error}")).ok()?
}
