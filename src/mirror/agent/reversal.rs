//! Makes the old site follow the promoted one: at the end of a switchover, and when a lost site returns.

use std::collections::BTreeSet;
use std::time::Duration;

use super::config::AgentConfig;
use super::drain::read_source_changes;
use super::duty::Records;
use super::engine_settings::{self, access_to_both_sites, strongest_access, writers};
use super::handover;
use super::next_action::unfinished_switchover_problem;
use super::opening::{admit_writers, let_expire, raise_revision};
use super::report::describe_approval;
use super::run::{Agent, RECORDS_RECHECK_PAUSE, RunOutcome, SWITCHOVER_RETRY_PAUSE};
use super::status::{Problem, ProblemReason, Switch, SwitchStep, WaitingPlan};
use super::withdraw::keep_writers_out;
use crate::config::LeasePolicy;
use crate::engine::assembler::WatchEvent;
use crate::engine::resync::Counts;
use crate::run::RunRequest;
use crate::store::checkpoint::Scan;
use crate::switchover::leases::sessions;
use crate::switchover::loss;
use crate::switchover::lost_writes::Lost;
use crate::switchover::permissions::Writers;
use crate::switchover::returned_site::{Baseline, is_at, plan_for_approval};
use crate::switchover::steps::{
    BothSides, Reversal, SwitchError, confirm_promotion, connect_to_site, put_since, reverse,
};
use crate::text::shown;

/// Keys that a message names at most.
const MAX_NAMED_KEYS: usize = 10;
/// How often a returned site is checked for new writes while its resync waits for approval.
const RECHECK_INTERVAL: Duration = Duration::from_mins(10);

/// A plan that waits for a user.
pub(super) struct Unapproved {
    pub(super) problem: Problem,
    /// The revision at which the site that would be overwritten was read.
    pub(super) revision: i64,
}

/// How the steps after a promotion have ended.
enum Ending {
    Reversed,
    /// The old site has taken writes after the last copy.
    NeedsApproval,
}

impl Agent {
    /// Finishes a switch whose new site is active already.
    pub(super) async fn end_switch(&self, old: &AgentConfig, to: &str, term: u64) -> RunOutcome {
        match self.end_steps(old, to, term).await {
            Ok(Ending::Reversed) => self.finish(None),
            Ok(Ending::NeedsApproval) => return self.bring_back(old, to, term).await,
            Err(problem) => {
                tracing::error!(reason = %problem.reason, "{}", problem.message);
                self.state().known.problem = Some(problem);
                tokio::time::sleep(RECORDS_RECHECK_PAUSE).await;
            }
        }
        RunOutcome::Again
    }

    /// Runs the steps after a promotion. If writers are still kept out of the new site, that is reported first, because it stops
    /// applications.
    async fn end_steps(&self, old: &AgentConfig, to: &str, term: u64) -> Result<Ending, Problem> {
        let waits = |problem: Problem| unfinished_switchover_problem(to, &old.active, &problem.message);
        let pair = access_to_both_sites(old, to).map_err(waits)?;
        self.begin(&old.active, to);
        if !self.state().known.switch.as_ref().is_some_and(Switch::is_promoted) {
            self.step(SwitchStep::REVERSE);
        }
        raise_revision(old, &pair, to).await?;
        let kept_out = admit_writers(old, &pair, to).await;
        self.outlive_sessions_once(old, &pair, term).await;
        if old.site.is_some() {
            loss::retire_site(&pair.old, &pair.id, term).await.map_err(|error| waits(error.into()))?;
            keep_writers_out(old, &pair.id, &old.active).await.map_err(waits)?;
            let request = engine_settings::run_request(old, false)?;
            let writers = writers(old, &old.active)?;
            let copied = self.reading(to).checkpoint.map_or(0, |stored| stored.position.whole());
            if late_writes(&pair, &request, writers.as_ref(), copied, &old.active).await.is_some() {
                return Ok(Ending::NeedsApproval);
            }
        }
        let Err(error) = make_old_site_follow(old, &pair, term.checked_sub(1), term, None).await else {
            return Ok(Ending::Reversed);
        };
        let unfinished = waits(error.into());
        Err(kept_out.map_or(unfinished.clone(), |Problem { reason, message }| Problem {
            reason,
            message: format!("{message} {}", unfinished.message),
        }))
    }

    /// Lists the changes that only a returned site has, after the other site was promoted without it, and lets it
    /// follow once a user has approved that. Nothing is merged.
    pub(super) async fn bring_back(&self, old: &AgentConfig, to: &str, term: u64) -> RunOutcome {
        self.await_approval(old, to, Box::pin(self.rejoin_if_approved(old, to, term)).await).await
    }

    /// Reports the plan or the failure, and waits until the plan must be made again.
    pub(super) async fn await_approval(
        &self,
        old: &AgentConfig,
        to: &str,
        planned: Result<Option<Unapproved>, Problem>,
    ) -> RunOutcome {
        let (problem, again, listed) = match planned {
            Ok(None) => return RunOutcome::Again,
            Ok(Some(Unapproved { problem, revision })) => (problem, RECHECK_INTERVAL, Some(revision)),
            Err(problem) => (problem, SWITCHOVER_RETRY_PAUSE, None),
        };
        tracing::warn!(reason = %problem.reason, "{}", problem.message);
        {
            let mut state = self.state();
            state.known.switching = false;
            state.known.problem = Some(problem);
        }
        loop {
            drop(tokio::time::timeout(again, self.stand_still()).await);
            // A new list reads all keys, and only a write to the returned site adds to the loss.
            let (Some(revision), Ok(pair)) = (listed, access_to_both_sites(old, to)) else {
                return RunOutcome::Again;
            };
            if !is_at(&pair, revision).await {
                return RunOutcome::Again;
            }
        }
    }

    /// Whether the file approves this plan. Stores the plan in the status if it does not, and clears it if it does.
    pub(super) fn check_approval(&self, config: &AgentConfig, lost: &Lost, counts: Counts) -> bool {
        let is_approved = config.requests.resync.as_ref() == Some(&lost.hash);
        let Counts { missing: adds, differing: overwrites, extra: deletes, .. } = counts;
        let plan = WaitingPlan { hash: lost.hash.clone(), adds, overwrites, deletes, keys: Vec::new() };
        self.state().known.plan = if is_approved { None } else { Some(plan) };
        is_approved
    }

    /// Fences a returned site, and makes it follow if the plan is approved. Otherwise returns the plan.
    async fn rejoin_if_approved(
        &self,
        old: &AgentConfig,
        to: &str,
        term: u64,
    ) -> Result<Option<Unapproved>, Problem> {
        let pair = access_to_both_sites(old, to)?;
        let request = engine_settings::run_request(old, false)?;
        let listed = self.reading(&old.active).sight.records().map(Records::term);
        self.begin_anew(&old.active, to);
        self.step("Fence");
        let writers = writers(old, &old.active)?;
        if writers.is_some() {
            loss::retire_site(&pair.old, &pair.id, term).await?;
            keep_writers_out(old, &pair.id, &old.active).await?;
        }
        raise_revision(old, &pair, to).await?;
        if let Some(problem) = admit_writers(old, &pair, to).await {
            return Err(problem);
        }
        let_expire(&pair, to).await;
        self.step("List");
        let (found, counts) = plan_for_approval(&pair, &old.active, term, Baseline::Checkpoint).await?;
        if !self.check_approval(old, &found, counts) {
            return Ok(Some(Unapproved {
                problem: returned_site_problem(old, &found, to),
                revision: found.revision,
            }));
        }
        self.step(SwitchStep::REVERSE);
        let late = late_writes(&pair, &request, writers.as_ref(), found.revision, &old.active).await;
        make_old_site_follow(old, &pair, listed, term, Some(found.revision)).await?;
        let description = describe_lost(&found, to);
        self.finish(Some(late.map_or(description.clone(), |late| format!("{description}. {late}"))));
        Ok(None)
    }
}

/// Makes the old site, which is in the term `from`, the follower in `term`, and notes which of its leases are to be revoked.
/// `approved_at` is the old site's revision in an approved list of its changes.
pub(super) async fn make_old_site_follow(
    old: &AgentConfig,
    pair: &BothSides,
    from: Option<u64>,
    term: u64,
    approved_at: Option<i64>,
) -> Result<(), SwitchError> {
    let equal_through = match approved_at {
        Some(revision) => revision,
        None => confirm_promotion(&strongest_access(old, old.other(&old.active)), &pair.id).await?,
    };
    let begins = Scan { approved: approved_at.is_some(), ..Scan::new(0) };
    let access = strongest_access(old, &old.active);
    let listed = sessions::list_sessions(&connect_to_site(&access).await?, &pair.id, &pair.keyspace()?).await;
    let sessions = handover::unless_unlistable(listed, &access)?.unwrap_or_default();
    reverse(pair, Reversal { from, term, to: old.other(&old.active), begins, equal_through, sessions }).await
}

/// What a user must know before a returned site may follow.
fn returned_site_problem(config: &AgentConfig, lost: &Lost, to: &str) -> Problem {
    let site = &lost.site;
    let message = format!(
        "{site} has returned after {to} was promoted without it. {}. Nothing is copied. Save the data that you need \
         from {site}; then let {to} overwrite it: {}.",
        describe_lost(lost, to),
        describe_approval(config)
    );
    Problem { reason: ProblemReason::SiteReturned, message }
}

/// The first keys of a list of lost writes, in parentheses; empty if the list has none.
pub(super) fn first_names(Lost { puts, deletes, .. }: &Lost) -> String {
    let names = puts.iter().map(|put| put.key.as_str()).chain(deletes.iter().map(String::as_str));
    let names: Vec<&str> = names.take(MAX_NAMED_KEYS).collect();
    if names.is_empty() { String::new() } else { format!(" ({})", names.join(", ")) }
}

/// Summary of the lost writes.
fn describe_lost(lost: &Lost, to: &str) -> String {
    let Lost { site, put_count, delete_count, since, .. } = lost;
    let named = first_names(lost);
    let scan =
        if *since == 0 { "; it is not known what was copied, so all differences are listed" } else { "" };
    format!(
        "{put_count} keys were put at {site} that {to} never got, and {delete_count} were deleted there or exist only at {to}{named}; the values that \
         they replaced are unknown{scan}. quorate mirror lost --target URL shows the list, which is stored at {to}"
    )
}

/// Summary of writes to the old site after the last copy.
pub(super) async fn late_writes(
    pair: &BothSides,
    request: &RunRequest,
    writers: Option<&Writers>,
    since: i64,
    old: &str,
) -> Option<String> {
    let skips = request.settings.config.leases == LeasePolicy::Skip;
    let put = |event: WatchEvent| {
        let is_copied = event.change.value.is_some() && !(skips && event.change.lease != 0);
        is_copied.then_some(event.change.key)
    };
    let keys = match read_source_changes(request, writers, since).await {
        Some(changes) => Ok(changes.events.into_iter().filter_map(put).collect::<BTreeSet<_>>()),
        None => put_since(pair, &request.settings.config, since).await.map(|key| key.into_iter().collect()),
    };
    match keys {
        Ok(keys) if keys.is_empty() => None,
        Ok(keys) => {
            let named: Vec<String> = keys.iter().take(MAX_NAMED_KEYS).map(|key| shown(key)).collect();
            Some(format!(
                "{} keys were written at {old} after the last copy, although its writers were reported as stopped; \
                 these writes are lost: {}",
                keys.len(),
                named.join(", ")
            ))
        }
        Err(SwitchError(error)) => {
            Some(format!("cannot find out which keys were written to {old} after the last copy: {error}"))
        }
    }
}
