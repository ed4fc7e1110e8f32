//! Carries out [`Duty::Realign`](super::duty::Duty::Realign): one plan that makes the site in `active` the source, after a restore
//! has left records that do not fit.

use std::time::Duration;

use super::config::{AgentConfig, GivesUp, Revisions};
use super::duty::{Duty, Records};
use super::opening::admit_writers;
use super::problems::refusal_problem;
use super::progress::Step;
use super::report::describe_approval;
use super::reversal::{Unapproved, describe_late_writes, describe_saving, first_names};
use super::run::{Agent, RunOutcome};
use super::status::{Problem, ProblemReason};
use super::withdraw::keep_writers_out;
use crate::config::{LeasePolicy, MirrorId};
use crate::switchover::lost_writes::Lost;
use crate::switchover::returned_site::{Baseline, Plan, has_keys, plan_for_approval};
use crate::switchover::steps::{Reversal, reverse};
use crate::switchover::{loss, revisions};

/// How often an empty site is checked for whether it was restored.
const EMPTY_CHECK_INTERVAL: Duration = Duration::from_secs(10);

impl Agent {
    /// Offers the plan, and carries it out once it is approved.
    pub(super) async fn realign(&self, config: &AgentConfig, id: &MirrorId, term: u64) -> RunOutcome {
        let site = &config.active;
        // The first readings may have been from before and after a step of the other agent.
        self.read_sites(config, id).await;
        if self.state().known.situation(config).duty() != (Duty::Realign { site: site.clone(), term }) {
            return RunOutcome::Again;
        }
        let old = config.with_active(config.other(site));
        if self.is_empty(&old, site).await {
            return Box::pin(self.await_restore(config, &old)).await;
        }
        self.state().known.recorded = Some(site.clone());
        self.await_approval(&old, Box::pin(self.realign_if_approved(&old, site, term)).await).await
    }

    /// Whether a site has neither records nor keys. A plan would then delete the only copy.
    async fn is_empty(&self, old: &AgentConfig, site: &str) -> bool {
        let Ok(pair) = self.both_sites(old) else { return false };
        self.reading(site).sight.records().is_none() && !has_keys(&pair).await.unwrap_or(false)
    }

    /// Reports an empty site like any other loss, until it has keys.
    async fn await_restore(&self, config: &AgentConfig, old: &AgentConfig) -> RunOutcome {
        let restored = async {
            while self.is_empty(old, &config.active).await {
                tokio::time::sleep(EMPTY_CHECK_INTERVAL).await;
            }
        };
        let report_as_lost = async {
            if config.site.is_none() {
                return Box::pin(self.act(config)).await;
            }
            self.state().known.problem = None;
            match self.observe(config).await {}
        };
        tokio::select! {
            biased;
            () = restored => RunOutcome::Again,
            outcome = report_as_lost => outcome,
        }
    }

    /// Carries out the plan if it is approved, and returns it otherwise. In `old`, `active` names the site that is to follow.
    async fn realign_if_approved(
        &self,
        old: &AgentConfig,
        site: &str,
        term: u64,
    ) -> Result<Option<Unapproved>, Problem> {
        let pair = self.both_sites(old)?;
        let other = &old.active;
        let own = self.reading(site);
        let other_reading = self.reading(other);
        let own_records = own.sight.records();
        let other_records = other_reading.sight.records();
        let above = other_reading.revision.saturating_add(revisions::MARGIN);
        let obstacle = if old.raises_revisions() {
            revisions::why_not_raised(pair.new.strongest(), site, own.revision, above).await?
        } else {
            None
        };
        let rises = old.raises_revisions() && obstacle.is_none();
        if let (Some(Revisions::Rising), Some(why)) = (old.revisions, obstacle) {
            return Err(refusal_problem(format!(
                "The records of {site} and {other} do not fit, as after a restore, and {why}. Or set revisions: Independent, and restart all clients afterwards."
            )));
        }
        let baseline =
            if own_records.is_some_and(Records::is_active) { Baseline::None } else { Baseline::InactiveSite };
        let mut is_fenced = false;
        // The plan is checked again behind the fence, because a write may have come before it.
        let plan = loop {
            let plan = plan_for_approval(&pair, other, term, baseline).await?;
            if !self.check_approval(old, &plan) {
                let gives_up = self.state().known.situation(old).failover(other);
                let mut problem = mismatch_problem(old, own_records, other_records, &plan, gives_up.as_ref());
                if !rises {
                    problem.message +=
                        " Restart all clients afterwards, because the sites have unrelated revisions.";
                }
                return Ok(Some(Unapproved { problem, revision: plan.lost.revision }));
            }
            if is_fenced {
                break plan;
            }
            self.begin_anew(other, site);
            self.step(Step::Fence);
            keep_writers_out(old, &pair.old, other).await?;
            is_fenced = true;
        };
        let basis = plan.save_values(pair.old.own()).await?;
        self.step(Step::Promote);
        // The queues and the revision come before the record: while an opening waits for them, the other site would be published.
        if old.leases == LeasePolicy::Recreate && own_records.is_some_and(|own| !own.is_active()) {
            pair.new.strongest().order_queues(&pair.keyspace()?).await?;
        }
        if rises {
            revisions::raise_and_compact(pair.new.strongest(), own.revision, above).await?;
        }
        // The other agent may have lifted the fence meanwhile, if its file still names its own site.
        keep_writers_out(old, &pair.old, other).await?;
        if describe_late_writes(old, &pair, plan.lost.revision).await.is_some() {
            return Err(refusal_problem(format!(
                "Clients may have written to {other} since the plan was made, so it is not carried out. Stop them, and \
                 approve the next plan."
            )));
        }
        loss::realign_site(pair.new.own(), own_records.map(|own| &own.keys.site), term).await?;
        if baseline == Baseline::InactiveSite
            && plan_for_approval(&pair, other, term, baseline).await?.lost.hash != plan.lost.hash
        {
            return Err(refusal_problem(format!(
                "Clients have written to {site} before it became active, so {other} would lose more values. Approve the next plan."
            )));
        }
        self.step(Step::Reverse);
        // The result does not matter here: the records say what is left to do.
        drop(admit_writers(old, &pair).await);
        let from = other_records.map(Records::term);
        reverse(&pair, Reversal { from, term, to: site, basis }).await?;
        self.finish(Some(describe_loss(&plan.lost, site)));
        Ok(None)
    }
}

/// What a user must know before the approval.
fn mismatch_problem(
    old: &AgentConfig,
    own: Option<&Records>,
    other_records: Option<&Records>,
    plan: &Plan,
    gives_up: Option<&GivesUp>,
) -> Problem {
    let other = &old.active;
    let site = old.other(&old.active);
    let role = |records: Option<&Records>| match records {
        None => "has no record".to_owned(),
        Some(records) if records.is_active() => format!("is active in term {}", records.term()),
        Some(records) => format!("follows in term {}", records.term()),
    };
    // A site without records counts as lost, so the other site needs `givesUp` instead of a plan.
    let and_give_up = match (own, gives_up) {
        (None, Some(gives_up)) => format!(" and {gives_up}"),
        (_, _) => String::new(),
    };
    let message = format!(
        "The sites' records do not fit, as after a restore: {site} {}, and {other} {}. Nothing is copied. If {site} \
         becomes the source, {}. To keep the data of {other} instead, set active: {other}{and_give_up}. \
         To let {site} overwrite it: {}. {}.",
        role(own),
        role(other_records),
        describe_loss(&plan.lost, site),
        describe_approval(old),
        describe_saving(plan)
    );
    Problem { reason: ProblemReason::SourceRewound, message }
}

fn describe_loss(lost: &Lost, source: &str) -> String {
    let keys = if lost.put_count == 1 { "key" } else { "keys" };
    format!(
        "{} loses its values of {} {keys}{}; the list is stored at {source}: give quorate mirror lost that EtcdCluster's name, or --target URL",
        lost.site,
        lost.put_count,
        first_names(lost)
    )
}
