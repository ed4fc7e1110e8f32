//! A fault at every request of the usual changes, and seeded runs that mix them.

use std::collections::BTreeMap;

use quorate_etcd::users::{Grant, PermissionKind};
use std::time::{Duration, Instant};

use quorate_plan::invariants::checked_plan;
use quorate_support::size::quick_or_thorough;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::events::Event::{
    self, Apply, Backup, Consent, Delete, DeleteSecret, Fence, ForeignUser, Handover, KillOperator,
    Reconcile, Restore, Revoke, Settle, Sync, Wait,
};
use super::events::{new_cluster, run, run_without_violation, serving_cluster};
use crate::operator::Fault;
use crate::operator::Moment::Counted;

/// Each begins when the one before has settled.
const CHANGES: &[&[Event]] = &[
    &[
        Apply { name: "shop", prefix: "/a/shop/", password: false },
        Apply { name: "bank", prefix: "/b/", password: true },
    ],
    &[Backup, Apply { name: "shop", prefix: "/a/", password: false }],
    &[Revoke("shop"), Revoke("bank")],
    &[DeleteSecret("shop"), DeleteSecret("bank")],
    &[Apply { name: "bank", prefix: "/b/", password: false }],
    &[Fence(true), Apply { name: "shop", prefix: "/a/other/", password: false }],
    &[Fence(false), Consent(&["/a/"])],
    &[Delete("shop")],
    &[Apply { name: "shop", prefix: "/a/", password: false }],
    &[Restore],
];

/// Runs each change once for every request of its sync that can meet the fault.
fn try_at_every_request(fault_at: fn(usize) -> Fault) {
    let mut world = serving_cluster();
    for change in CHANGES {
        let mut position = 1;
        loop {
            let events = [change, &[Sync(Some(fault_at(position))), Settle][..]].concat();
            let outcome = run_without_violation(world.clone(), &events);
            if !outcome.has_met_fault {
                world = outcome.world;
                break;
            }
            position += 1;
        }
        assert!(position > 2, "{change:?} has met the fault only {} times", position - 1);
    }
}

#[test]
fn users_reach_their_specs_after_a_crash_between_any_two_writes() {
    try_at_every_request(|write| Fault::Crash(Counted(write)));
}

#[test]
fn users_reach_their_specs_after_the_answer_to_any_write_is_lost() {
    try_at_every_request(|write| Fault::Lose(Counted(write)));
}

#[test]
fn users_reach_their_specs_after_any_request_has_failed() {
    try_at_every_request(|request| Fault::Fail(request, 500));
}

#[test]
fn a_fence_holds_whenever_it_closes_during_a_sync() {
    for request in 1.. {
        let new_user = Apply { name: "shop", prefix: "/a/", password: false };
        let events = [new_user, Sync(Some(Fault::Hold(Counted(request)))), Fence(true), Settle];
        if !run_without_violation(serving_cluster(), &events).has_met_fault {
            return assert!(request > 10);
        }
    }
}

#[test]
fn a_new_cluster_gets_clients_only_when_its_users_match_wherever_their_sync_ends() {
    let waiting = run_without_violation(new_cluster(), &[CHANGES[0], &[Reconcile]].concat()).world;
    assert!(waiting.users.etcd.is_enabled && !waiting.users.has_had_clients);
    for fault in [Fault::Crash, Fault::Lose] {
        // The first two writes set finalizers. A user that fails there has no access, and must not keep the cluster closed for all.
        for write in 3.. {
            let outcome = run_without_violation(
                waiting.clone(),
                &[Sync(Some(fault(Counted(write)))), Reconcile, Settle],
            );
            assert_eq!(outcome.world.users.issued.len(), 2);
            if !outcome.has_met_fault {
                break;
            }
        }
    }
}

#[test]
fn a_password_is_replaced_if_it_is_revoked_directly_after_a_sync_that_has_failed() {
    for request in 1.. {
        let new_user = Apply { name: "bank", prefix: "/b/", password: true };
        let events = [new_user, Sync(Some(Fault::Fail(request, 500))), Revoke("bank"), Settle];
        if !run_without_violation(serving_cluster(), &events).has_met_fault {
            return assert!(request > 10);
        }
    }
}

/// Seed 397518851.
#[test]
fn a_revoked_password_does_not_return_with_a_new_user_of_the_same_name() {
    let user = |password| Apply { name: "bank", prefix: "/b/", password };
    let events =
        [user(true), Sync(None), Delete("bank"), Sync(None), user(false), Sync(None), user(true), Settle];
    assert_eq!(run_without_violation(serving_cluster(), &events).world.users.passwords_to_replace.len(), 1);
}

fn random_events(seed: u64) -> Vec<Event> {
    let random = &mut StdRng::seed_from_u64(seed);
    let mut events = Vec::new();
    for _ in 0..40 {
        let name = *["shop", "bank"].choose(random).unwrap();
        let prefix = *["/a/", "/a/x/", "/b/", "/b/", "/", "/__quorate/"].choose(random).unwrap();
        let consents: [&[&str]; 4] = [&["/a/", "/b/"], &["/a/"], &["/"], &[]];
        events.push(match random.random_range(0..24) {
            0..4 => Apply { name, prefix, password: random.random_bool(0.3) },
            4 | 5 => Delete(name),
            6 => Revoke(name),
            7 => DeleteSecret(name),
            8 => Consent(consents.choose(random).unwrap()),
            9 => Fence(random.random_bool(0.5)),
            10 => Handover(random.random_bool(0.3)),
            11 => *[Backup, Restore, Restore, KillOperator, ForeignUser(name)].choose(random).unwrap(),
            12..15 => Sync(None),
            15..17 => Sync(Some(Fault::Crash(Counted(random.random_range(1..10))))),
            17 => Sync(Some(Fault::Lose(Counted(random.random_range(1..10))))),
            18..21 => {
                Sync(Some(Fault::Fail(random.random_range(1..25), *[409, 500].choose(random).unwrap())))
            }
            21..23 => Sync(Some(Fault::Hold(Counted(random.random_range(1..25))))),
            _ => *[Settle, Wait(11), Wait(25 * 60)].choose(random).unwrap(),
        });
    }
    events.push(Wait(25 * 60));
    events
}

/// Leaves out each event without which the run still breaks an invariant.
fn shorten(mut events: Vec<Event>) -> Vec<Event> {
    for index in (0..events.len()).rev() {
        let mut shorter = events.clone();
        shorter.remove(index);
        if run(serving_cluster(), &shorter, checked_plan).world.violation.is_some() {
            events = shorter;
        }
    }
    events
}

#[test]
fn no_seeded_run_of_users_breaks_an_invariant() {
    let minutes = std::env::var("QUORATE_EXPLORE_MINUTES").ok().map(|minutes| minutes.parse().unwrap());
    let end = minutes.map(|minutes| Instant::now() + Duration::from_mins(minutes));
    let seeds =
        if end.is_some() { rand::random::<u32>().into()..u64::MAX } else { 0..quick_or_thorough(60, 2000) };
    let mut count = 0;
    for seed in seeds.take_while(|_| end.is_none_or(|end| Instant::now() < end)) {
        let events = random_events(seed);
        if let Some(violation) = run(serving_cluster(), &events, checked_plan).world.violation {
            let events = shorten(events);
            let journal = run(serving_cluster(), &events, checked_plan).world.journal.join("\n");
            panic!("seed {seed}: {violation}\n{events:?}\n{journal}");
        }
        count += 1;
    }
    println!("measured: {count} runs of EtcdUsers, 0 violations");
}

#[test]
fn a_user_that_is_created_behind_a_fence_can_write_as_soon_as_it_is_lifted() {
    let events = [Fence(true), Apply { name: "shop", prefix: "/a/", password: false }, Settle];
    let mut etcd = run_without_violation(serving_cluster(), &events).world.users.etcd;
    let kinds = |roles: &BTreeMap<String, Vec<Grant>>| -> Vec<_> {
        roles
            .iter()
            .filter(|(name, _)| name.ends_with("/shop"))
            .flat_map(|(_, grants)| grants)
            .map(|grant| grant.kind)
            .collect()
    };
    assert_eq!(kinds(&etcd.roles), [PermissionKind::Read]);
    etcd.open_fence();
    assert_eq!(kinds(&etcd.roles), [PermissionKind::ReadWrite]);
}
