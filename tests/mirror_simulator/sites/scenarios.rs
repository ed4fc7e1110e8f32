//! Written histories. Each must break an invariant with its planted bug, and none without it.
//!
//! They hold single requests back instead of searching for a seed, which any change of the agent's requests would make useless.

use std::time::Duration;

use quorate_mirror::agent::config::Revisions;
use quorate_mirror::agent::status::ProblemReason;

use super::bugs::Bug;
use super::simulate;
use super::site::Request;
use super::users::settle;
use super::world::{Hold, Shared, World, own_key};
use crate::etcd::Change;

const NORTH: usize = 0;
const SOUTH: usize = 1;
/// Seconds within which an agent does what a scenario waits for.
const PATIENCE: u32 = 120;

async fn pass(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

impl Shared {
    /// Waits until something is so, or an invariant is broken.
    async fn until(&self, what: &str, is_so: impl Fn(&World) -> bool) {
        for _ in 0..PATIENCE * 10 {
            let is_over = {
                let world = self.get();
                is_so(&world) || world.judge.violation.is_some()
            };
            if is_over {
                return;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let world = self.get();
        assert!(is_so(&world), "never: {what}\n{}", world.journal.join("\n"));
    }

    /// Waits for an agent's next request of this kind, and holds it back until it is released.
    async fn hold(&self, agent: usize, request: Request) {
        self.get().holds.push(Hold { agent, request, is_reached: false });
        self.until(&format!("{request:?}"), |world| world.holds.iter().all(|hold| hold.is_reached)).await;
    }

    fn release(&self, agent: usize) {
        let mut world = self.get();
        world.holds.retain(|hold| hold.agent != agent);
        world.changed.notify_waiters();
    }

    fn ask_for_switch(&self, to: usize) {
        let mut world = self.get();
        world.commit(to, None);
        world.sync(NORTH);
        world.sync(SOUTH);
    }

    async fn switch(&self, to: usize) {
        self.ask_for_switch(to);
        self.until("the switch has ended", World::is_settled).await;
    }

    /// Gives up the other site, in the declaration of the remaining one only.
    fn give_up(&self, remaining: usize) {
        let mut world = self.get();
        world.give_up(remaining);
        world.sync(remaining);
    }

    async fn until_term(&self, site: usize, term: u64) {
        self.until("the term", |world| world.data(site).record().is_some_and(|record| record.term == term))
            .await;
    }
}

/// Runs a scenario with its bug, and without.
fn check(bug: Bug, invariant: &str, scenario: impl AsyncFn(&Shared)) {
    let planted = simulate(0, bug, &scenario);
    let is_found = planted.violation.as_ref().is_some_and(|what| what.starts_with(invariant));
    assert!(is_found, "{bug:?} does not break {invariant}\n{}", planted.journal.join("\n"));
    check_without_bug(scenario);
}

fn check_without_bug(scenario: impl AsyncFnOnce(&Shared)) {
    let outcome = simulate(0, Bug::None, async move |shared| {
        scenario(shared).await;
        settle(shared).await;
    });
    assert_eq!(outcome.violation, None, "{}", outcome.journal.join("\n"));
}

#[test]
fn only_the_agent_beside_the_follower_copies() {
    check(Bug::BothAct, "P1", async |_| pass(10).await);
}

#[test]
fn a_site_that_has_taken_over_is_published_without_its_follower() {
    check(Bug::PublishesByFollower, "P2", async |pair| {
        pair.get().lose(NORTH);
        pass(10).await;
        pair.give_up(SOUTH);
        pair.hold(SOUTH, Request::Compact).await;
        pass(3).await;
        pair.release(SOUTH);
        pass(30).await;
    });
}

#[test]
fn a_refused_failover_is_not_carried_out_in_a_later_outage() {
    check(Bug::RefusalForgotten, "P3", async |pair| {
        pair.give_up(SOUTH);
        pass(5).await;
        pair.get().lose(NORTH);
        pass(30).await;
    });
}

#[test]
fn giving_up_the_follower_ends_the_term() {
    check(Bug::KeepsTerm, "P3", async |pair| {
        pair.get().lose(SOUTH);
        pass(10).await;
        pair.give_up(NORTH);
        pass(30).await;
    });
}

#[test]
fn a_returned_site_keeps_its_writes_until_a_user_approves() {
    check(Bug::NoApproval, "P4", async |pair| {
        pair.get().cut(&[NORTH, SOUTH]);
        pair.get().put(NORTH, "/k/only at north");
        pass(10).await;
        pair.give_up(SOUTH);
        pair.until_term(SOUTH, 2).await;
        pair.get().heal();
        pass(30).await;
    });
}

#[test]
fn a_promotion_that_comes_after_its_fence_was_lifted_has_no_effect() {
    check(Bug::LiftsAtOnce, "P5", async |pair| {
        pair.ask_for_switch(SOUTH);
        pair.hold(SOUTH, Request::Promote).await;
        pair.until("north is open", |world| !world.data(NORTH).is_closed).await;
        pair.release(SOUTH);
        pass(5).await;
    });
}

#[test]
fn a_site_is_published_only_after_its_revision_is_raised() {
    check(Bug::NotRaised, "P6", async |pair| pair.switch(SOUTH).await);
}

/// North has given up its follower, and is slow to finish. South returns, and fences north for a switchover.
#[test]
fn a_slow_failover_does_not_lift_the_fence_of_a_later_switch() {
    check(Bug::OpensAtOnce, "P5", async |pair| {
        pair.get().cut(&[NORTH, SOUTH]);
        pass(10).await;
        pair.give_up(NORTH);
        pair.hold(NORTH, Request::BeginOpening).await;
        pair.get().heal();
        pair.until_term(SOUTH, 3).await;
        pass(5).await;
        pair.get().commit(SOUTH, None);
        pair.get().sync(SOUTH);
        pair.hold(SOUTH, Request::Promote).await;
        pair.release(NORTH);
        pass(2).await;
        pair.release(SOUTH);
        pass(5).await;
    });
}

/// Each site gives up the other one, and south does so again. North's agent has not opened its site yet.
async fn take_over_at_both_sites(pair: &Shared) {
    pair.get().cut(&[NORTH, SOUTH]);
    pass(10).await;
    pair.give_up(NORTH);
    pair.hold(NORTH, Request::BeginOpening).await;
    pair.give_up(SOUTH);
    pair.until_term(SOUTH, 2).await;
    pair.get().places[SOUTH].is_cut = false;
    pass(15).await;
    pair.give_up(SOUTH);
    pair.until_term(SOUTH, 4).await;
}

#[test]
fn a_slow_failover_does_not_lift_the_fence_of_its_return() {
    check(Bug::NotRetired, "P6", async |pair| {
        take_over_at_both_sites(pair).await;
        pair.until("a plan", |world| world.status(SOUTH).is_some_and(|status| status.plan.is_some())).await;
        pair.get().approve(SOUTH);
        pair.hold(SOUTH, Request::Reverse).await;
        pair.release(NORTH);
        pass(2).await;
        pair.release(SOUTH);
        pass(2).await;
        pair.get().write_as_client(NORTH);
    });
}

/// An agent has ended while it lifted a fence, and the other site has taken over in an earlier term.
#[test]
fn an_unfinished_lift_does_not_hold_up_the_return_of_the_other_site() {
    check_without_bug(async |pair| {
        take_over_at_both_sites(pair).await;
        pass(5).await;
        pair.release(NORTH);
        let mut world = pair.get();
        world.kill_agent(SOUTH);
        let put = |name, value: &str| Change { key: own_key(name), value: Some(value.into()), lease: 0 };
        let south = &mut world.places[SOUTH].data;
        south.etcd.write(vec![put("fence", r#"{"taken":[]}"#), put("unsent", "lifting")]);
        south.is_closed = true;
    });
}

/// North is restored from before a switch and the switch back, and lacks a key that south has.
async fn restore_across_two_switches(pair: &Shared) {
    let backup = pair.get().data(NORTH).clone();
    pair.switch(SOUTH).await;
    pair.switch(NORTH).await;
    pair.get().put(NORTH, "/k/after the backup");
    pass(2).await;
    pair.get().restore(NORTH, backup);
    pass(30).await;
}

#[test]
fn the_active_site_takes_writes_after_a_restore_from_before_a_switch_and_back() {
    check(Bug::NoRealignment, "R1", async |pair| {
        restore_across_two_switches(pair).await;
        settle(pair).await;
    });
}

#[test]
fn a_realignment_waits_for_its_approval() {
    check(Bug::RealignsUnasked, "P4", restore_across_two_switches);
}

#[test]
fn a_write_to_the_inactive_new_source_voids_the_approval_of_a_realignment() {
    check_without_bug(async |pair| {
        let backup = pair.get().data(SOUTH).clone();
        for site in [SOUTH, NORTH, SOUTH] {
            pair.switch(site).await;
        }
        pair.get().restore(SOUTH, backup);
        pair.until("a plan", |world| world.status(SOUTH).is_some_and(|status| status.plan.is_some())).await;
        pair.get().approve(SOUTH);
        pair.hold(SOUTH, Request::Realign).await;
        pair.get().delete(SOUTH, "/k/1");
        pair.release(SOUTH);
        pass(30).await;
    });
}

#[test]
fn an_edit_after_the_promotion_gives_the_reverse_mirror_no_further_keys() {
    check(Bug::OwnsUnlistedKeys, "R2", async |pair| {
        pair.ask_for_switch(SOUTH);
        pair.hold(SOUTH, Request::Compact).await;
        pair.get().edit(NORTH);
        pair.get().edit(SOUTH);
        pass(2).await;
        pair.release(SOUTH);
        pass(20).await;
    });
}

#[test]
fn a_delete_at_the_follower_of_a_quiet_source_refuses_the_switch() {
    check(Bug::ReadsAtCheckpoint, "P4", async |pair| {
        pair.get().delete(SOUTH, "/k/1");
        pair.ask_for_switch(SOUTH);
        pass(20).await;
    });
}

#[test]
fn a_delete_at_the_follower_after_the_comparison_refuses_the_switch() {
    check(Bug::FollowerUnchecked, "P4", async |pair| {
        pair.ask_for_switch(SOUTH);
        pair.hold(SOUTH, Request::RemovePermissions).await;
        pair.get().delete(SOUTH, "/k/1");
        pair.release(SOUTH);
        pass(20).await;
    });
}

#[test]
fn a_delete_just_before_the_promotion_is_not_repeated_at_the_old_site() {
    check(Bug::PromotionUnchecked, "P4", async |pair| {
        pair.ask_for_switch(SOUTH);
        pair.hold(SOUTH, Request::Promote).await;
        pair.get().delete(SOUTH, "/k/1");
        pair.release(SOUTH);
        pass(20).await;
    });
}

/// The keys are equal, but the writer may still be there.
#[test]
fn a_foreign_write_that_is_reported_refuses_the_switch() {
    check_without_bug(async |pair| {
        pair.get().put(SOUTH, "/k/stray");
        pair.get().delete(SOUTH, "/k/stray");
        let has = |reason| {
            move |world: &World| {
                world
                    .status(SOUTH)
                    .and_then(|status| status.problem)
                    .is_some_and(|problem| problem.reason == reason)
            }
        };
        pair.until("foreign writes", has(ProblemReason::ForeignWrites)).await;
        pair.ask_for_switch(SOUTH);
        pair.until("the refusal", has(ProblemReason::SwitchRefused)).await;
    });
}

#[test]
fn a_change_of_active_that_arrives_as_a_switch_ends_is_carried_out() {
    check_without_bug(async |pair| {
        pair.ask_for_switch(SOUTH);
        pair.hold(SOUTH, Request::Reverse).await;
        pair.ask_for_switch(NORTH);
        pass(2).await;
        pair.release(SOUTH);
        pair.until_term(NORTH, 3).await;
    });
}

/// The restored site gives the revisions that were compared to new writes.
#[test]
fn an_old_site_that_is_restored_before_it_follows_keeps_its_new_writes() {
    check_without_bug(async |pair| {
        let backup = pair.get().data(NORTH).clone();
        for _ in 0..10 {
            pair.get().put(NORTH, "/k/1");
        }
        pair.ask_for_switch(SOUTH);
        pair.hold(SOUTH, Request::Reverse).await;
        pair.get().restore(NORTH, backup);
        pair.get().put(NORTH, "/k/after the restore");
        pair.release(SOUTH);
        pass(20).await;
    });
}

#[test]
fn the_follower_is_read_only_from_the_first_copy() {
    check(Bug::FollowerUnfenced, "R1", async |_| pass(1).await);
}

#[test]
fn a_late_fence_of_the_follower_does_not_close_it_after_a_failover() {
    check(Bug::FencesPromoted, "F3", async |pair| {
        let lifted = Change { key: own_key("fence"), value: None, lease: 0 };
        pair.get().places[SOUTH].data.etcd.write(vec![lifted]);
        pair.get().places[SOUTH].data.is_closed = false;
        pair.hold(SOUTH, Request::FenceFollower).await;
        pair.get().lose(NORTH);
        pass(10).await;
        pair.give_up(SOUTH);
        pair.until("south is open", |world| world.data(SOUTH).is_active() && !world.data(SOUTH).is_closed)
            .await;
        pair.release(SOUTH);
        pass(2).await;
    });
}

#[test]
fn the_follower_does_not_overtake_the_active_site() {
    check(Bug::PadsAhead, "P7", async |pair| {
        pair.switch(SOUTH).await;
        pass(90).await;
    });
}

#[test]
fn sites_with_unrelated_revisions_are_switched_only_if_all_clients_restart() {
    check(Bug::RestartUnasked, "P6", async |pair| {
        for place in &mut pair.get().places {
            place.file.revisions = Some(Revisions::Independent);
        }
        pair.ask_for_switch(SOUTH);
        pass(20).await;
    });
}
