//! Makes the old site follow the promoted one: at the end of a switchover, and when a lost site returns.

use std::collections::BTreeSet;
use std::time::Duration;

use super::comparison::read_source_changes;
use super::config::AgentConfig;
use super::duty::Records;
use super::engine_settings::writers;
use super::next_action::unfinished_switchover_problem;
use super::opening::{admit_writers, complete_promotion, let_expire};
use super::progress::Step;
use super::report::describe_approval;
use super::run::{Agent, RECORDS_RECHECK_PAUSE, RunOutcome, SWITCHOVER_RETRY_PAUSE};
use super::status::{Problem, ProblemReason, Switch, WaitingPlan};
use super::withdraw::keep_writers_out;
use crate::client::changes::log_and_hide_keys;
use crate::config::LeasePolicy;
use crate::engine::assembler::WatchEvent;
use crate::engine::plan::describe;
use crate::engine::resync::Counts;
use crate::switchover::loss;
use crate::switchover::lost_writes::Lost;
use crate::switchover::returned_site::{Baseline, Plan, plan_for_approval};
use crate::switchover::site::BothSides;
use crate::switchover::steps::{Reversal, SwitchError, confirm_promotion, find_put_since, reverse};
use crate::text::hidden_names;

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
    pub(super) async fn end_switch(&self, old: &AgentConfig, term: u64) -> RunOutcome {
        match Box::pin(self.end_steps(old, term)).await {
            Ok(Ending::Reversed) => self.finish(None),
            Ok(Ending::NeedsApproval) => return self.bring_back(old, term).await,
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
    async fn end_steps(&self, old: &AgentConfig, term: u64) -> Result<Ending, Problem> {
        let to = old.other(&old.active);
        let waits = |problem: Problem| unfinished_switchover_problem(to, &old.active, &problem.message);
        let pair = self.both_sites(old).map_err(waits)?;
        self.begin(&old.active, to);
        if !self.state().known.switch.as_ref().is_some_and(Switch::is_promoted) {
            self.step(Step::Reverse);
        }
        complete_promotion(old, &pair).await?;
        let admitted = admit_writers(old, &pair).await;
        self.outlive_sessions_once(old, &pair, term).await;
        if old.site.is_some() {
            retire_old_site(old, &pair, term).await.map_err(waits)?;
            let copied = self.reading(to).checkpoint.map_or(0, |stored| stored.position.whole());
            if describe_late_writes(old, &pair, copied).await.is_some() {
                return Ok(Ending::NeedsApproval);
            }
        }
        let Err(error) = reverse_after_switchover(old, &pair, term).await else {
            return Ok(Ending::Reversed);
        };
        let unfinished = waits(error.into());
        Err(match admitted {
            Ok(()) => unfinished,
            Err(Problem { reason, message }) => {
                Problem { reason, message: format!("{message} {}", unfinished.message) }
            }
        })
    }

    /// Lists the changes that only a returned site has, after the other site was promoted without it, and lets it
    /// follow once a user has approved that. Nothing is merged.
    pub(super) async fn bring_back(&self, old: &AgentConfig, term: u64) -> RunOutcome {
        self.await_approval(old, Box::pin(self.rejoin_if_approved(old, term)).await).await
    }

    /// Reports the plan or the failure, and waits until the plan must be made again.
    pub(super) async fn await_approval(
        &self,
        old: &AgentConfig,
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
            let (Some(revision), Ok(pair)) = (listed, self.both_sites(old)) else {
                return RunOutcome::Again;
            };
            if pair.old.own().read_revision().await != Ok(revision) {
                return RunOutcome::Again;
            }
        }
    }

    /// Whether the file approves this plan. Stores the plan in the status if it does not, and clears it if it does.
    pub(super) fn check_approval(&self, config: &AgentConfig, Plan { lost, counts, .. }: &Plan) -> bool {
        let is_approved = config.requests.resync.as_ref() == Some(&lost.hash);
        let Counts { missing: adds, differing: overwrites, extra: deletes, .. } = *counts;
        let keys = first_keys(lost).into_iter().map(str::to_owned).collect();
        let plan = WaitingPlan { hash: lost.hash.clone(), adds, overwrites, deletes, keys };
        let waiting = if is_approved { None } else { Some(plan) };
        let former = std::mem::replace(&mut self.state().known.plan, waiting.clone());
        if let Some(plan) = waiting.filter(|plan| former.as_ref() != Some(plan)) {
            tracing::warn!("the plan {} for the returned site would {}", plan.hash, describe(&plan));
        }
        is_approved
    }

    /// Fences a returned site, and makes it follow if the plan is approved. Otherwise returns the plan.
    async fn rejoin_if_approved(&self, old: &AgentConfig, term: u64) -> Result<Option<Unapproved>, Problem> {
        let to = old.other(&old.active);
        let pair = self.both_sites(old)?;
        let listed_term = self.reading(&old.active).sight.records().map(Records::term);
        self.begin_anew(&old.active, to);
        self.step(Step::Fence);
        if writers(old, &old.active)?.is_some() {
            retire_old_site(old, &pair, term).await?;
        }
        complete_promotion(old, &pair).await?;
        admit_writers(old, &pair).await?;
        let_expire(old, &pair).await;

        self.step(Step::List);
        let plan = plan_for_approval(&pair, &old.active, term, Baseline::Checkpoint).await?;
        let found = &plan.lost;
        if !self.check_approval(old, &plan) {
            return Ok(Some(Unapproved {
                problem: returned_site_problem(old, &plan, to),
                revision: found.revision,
            }));
        }

        self.step(Step::Reverse);
        let late = describe_late_writes(old, &pair, found.revision).await;
        let basis = plan.save_values(pair.old.own()).await?;
        reverse(&pair, Reversal { from: listed_term, term, to, basis }).await?;
        let description = describe_lost(found, to);
        self.finish(Some(late.map_or(description.clone(), |late| format!("{description}. {late}"))));
        Ok(None)
    }
}

/// Fences the old site, so that its own agent cannot open it again.
async fn retire_old_site(old: &AgentConfig, pair: &BothSides, term: u64) -> Result<(), Problem> {
    loss::retire_site(pair.old.own(), term).await?;
    keep_writers_out(old, &pair.old, &old.active).await
}

/// Makes the old site follow the one that a switchover has promoted in `term`.
pub(super) async fn reverse_after_switchover(
    old: &AgentConfig,
    pair: &BothSides,
    term: u64,
) -> Result<(), SwitchError> {
    let basis = pair.new.as_either(async |new| confirm_promotion(new).await).await?;
    let to = old.other(&old.active);
    reverse(pair, Reversal { from: term.checked_sub(1), term, to, basis }).await
}

/// What a user must know before a returned site may follow.
fn returned_site_problem(config: &AgentConfig, plan: &Plan, to: &str) -> Problem {
    let lost = &plan.lost;
    let site = &lost.site;
    let message = format!(
        "{site} has returned after {to} was promoted without it. {}. Nothing is copied. Save the data that you need \
         from {site}; then let {to} overwrite it: {}. {}.",
        describe_lost(lost, to),
        describe_approval(config),
        describe_saving(plan)
    );
    Problem { reason: ProblemReason::SiteReturned, message }
}

/// The first keys of a list of lost writes.
fn first_keys(Lost { puts, deletes, .. }: &Lost) -> Vec<&str> {
    let names = puts.iter().map(|put| put.key.as_str()).chain(deletes.iter().map(String::as_str));
    names.take(MAX_NAMED_KEYS).collect()
}

/// What an approval does with the values that it discards.
pub(super) fn describe_saving(plan: &Plan) -> String {
    let site = &plan.lost.site;
    if plan.discarded.is_some() {
        format!("An approval saves the old values at {site}, and quorate mirror lost prints them")
    } else {
        format!("The old values are too large to be saved, so back up {site} before you approve")
    }
}

/// The parent prefixes of the first lost writes, in parentheses; empty if the list has none.
pub(super) fn first_names(lost: &Lost) -> String {
    let names = hidden_names(&first_keys(lost));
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
         they replaced are unknown{scan}. The list is stored at {to}: give quorate mirror lost that EtcdCluster's name, or --target URL"
    )
}

/// The mirrored keys that were put at the old site after `since`; only the first one if its history cannot be read up to a mark.
async fn find_late_writes(pair: &BothSides, since: i64) -> Result<BTreeSet<Vec<u8>>, SwitchError> {
    let skips = pair.back.leases == LeasePolicy::Skip;
    let put = |event: WatchEvent| {
        let is_copied = event.change.value.is_some() && !(skips && event.change.lease != 0);
        is_copied.then_some(event.change.key)
    };
    Ok(match read_source_changes(pair, &pair.forward_keyspace()?, since).await {
        Some(changes) => changes.events.into_iter().filter_map(put).collect(),
        None => find_put_since(pair, since).await?.into_iter().collect(),
    })
}

/// Summary of writes to the old site after the last copy; `None` if there are none.
pub(super) async fn describe_late_writes(
    config: &AgentConfig,
    pair: &BothSides,
    since: i64,
) -> Option<String> {
    let old = &config.active;
    match find_late_writes(pair, since).await {
        Ok(keys) if keys.is_empty() => None,
        Ok(keys) => Some(format!(
            "{} keys were written at {old} after the last copy, although its writers were reported as stopped; \
                 the new site lacks them, and the old one keeps each until a plan is approved or the key changes: {}",
            keys.len(),
            log_and_hide_keys(keys.iter().map(Vec::as_slice))
        )),
        Err(SwitchError(error)) => {
            Some(format!("cannot find out which keys were written to {old} after the last copy: {error}"))
        }
    }
}
