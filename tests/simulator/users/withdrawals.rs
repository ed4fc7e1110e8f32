//! When members restart for withdrawn access, and what a recovery keeps of it (U-9 to U-11).

use quorate_etcd::users::REVOCATION;
use serde_json::{Value, json};

use super::checks::{MINUTE, pending_revocation};
use super::events::Event::{self, Apply, Consent, Delete, Fence, KillOperator, Revoke, Settle, Sync, Wait};
use super::events::{new_cluster, recovered_cluster, run_without_violation, serving_cluster};
use crate::operator::Fault;
use crate::operator::Moment::Counted;
use crate::story::spec;
use crate::{NAMESPACE, World};

const HOUR: u64 = 60;
const DAY: u64 = 24 * HOUR;
const SHOP: Event = Apply { name: "shop", prefix: "/a/", password: false };
const BANK: Event = Apply { name: "bank", prefix: "/b/", password: true };

fn after(world: &World, events: &[Event]) -> World {
    run_without_violation(world.clone(), events).world
}

fn restarts(world: &World) -> usize {
    world.users.restarted.len()
}

fn with_users() -> World {
    after(&serving_cluster(), &[SHOP, BANK, Settle])
}

fn revocation_roles(world: &World) -> usize {
    world.users.etcd.roles.keys().filter(|role| role.starts_with(REVOCATION)).count()
}

#[test]
fn an_hour_of_tenants() {
    let mut three_members = new_cluster();
    spec(&mut three_members, "replicas", json!(3));
    let start = after(&three_members, &[SHOP, Settle]);
    let names: Vec<&'static str> = (0..=HOUR).map(|number| &*format!("tenant-{number}").leak()).collect();
    let count = |what: &str, also: fn(&'static str) -> Vec<Event>| {
        let minute = |[former, name]: [&'static str; 2]| {
            [vec![Apply { name, prefix: "/b/", password: false }], also(former), vec![Wait(1)]].concat()
        };
        let events: Vec<Event> = names.array_windows().copied().flat_map(minute).collect();
        let after_the_hour = after(&start, &events);
        assert!(after_the_hour.now - start.now >= HOUR * MINUTE);
        let after_a_day = after(&after_the_hour, &[Wait(DAY)]);
        assert_eq!(pending_revocation(&after_a_day), None);
        let counts = [restarts(&after_the_hour), restarts(&after_a_day)];
        println!(
            "measured: {what}: {} restarts of 3 members in the hour, {} a day later",
            counts[0], counts[1]
        );
        counts
    };
    assert_eq!(count("a new tenant every minute", |_| Vec::new()), [0, 0]);
    assert_eq!(count("another is deleted every minute", |former| vec![Delete(former)]), [0, 3]);
    assert_eq!(count("a third repeats revoke", |former| vec![Delete(former), Revoke("shop")]), [3, 6]);
}

#[test]
fn a_request_and_a_withdrawn_consent_restart_at_once_and_an_edit_after_a_day() {
    let world = with_users();
    for urgent in [Revoke("shop"), Revoke("bank"), Consent(&["/a/"])] {
        let ended = after(&world, &[urgent, Settle]);
        assert_eq!((restarts(&ended), pending_revocation(&ended)), (1, None), "{urgent:?}");
    }
    let narrower = Apply { name: "shop", prefix: "/a/x/", password: false };
    let without_password = Apply { name: "bank", prefix: "/b/", password: false };
    for edit in [Delete("shop"), narrower, without_password] {
        let waiting = after(&world, &[edit, Wait(DAY - 1)]);
        let message = pending_revocation(&waiting).unwrap();
        assert!(
            restarts(&waiting) == 0 && message.contains("The restart begins at 1970-01-02T"),
            "{message}"
        );
        let ended = after(&waiting, &[Wait(1)]);
        assert_eq!((restarts(&ended), pending_revocation(&ended)), (1, None), "{edit:?}");
    }
}

#[test]
fn a_user_that_keeps_the_right_to_read_costs_no_restart() {
    let narrow =
        after(&serving_cluster(), &[Apply { name: "shop", prefix: "/a/x/", password: true }, Settle]);
    let wider = Apply { name: "shop", prefix: "/a/", password: true };
    let world =
        after(&narrow, &[wider, Settle, Fence(true), Settle, KillOperator, Fence(false), Wait(2 * DAY)]);
    assert_eq!((restarts(&world), pending_revocation(&world)), (0, None));
}

#[test]
fn without_auth_only_a_revoked_certificate_costs_a_restart() {
    let mut world = with_users();
    spec(&mut world, "auth", json!({"enabled": false}));
    let world = after(&world, &[Event::Reconcile, Consent(&["/a/"]), Wait(2 * DAY)]);
    assert_eq!((world.users.etcd.is_enabled, restarts(&world)), (false, 0));
    assert_eq!(restarts(&after(&world, &[Revoke("shop"), Settle])), 1);
}

#[test]
fn only_the_daily_restart_waits_for_a_window_and_only_within_its_day() {
    let with_window = |days: Value| {
        let mut world = with_users();
        let window = json!({"days": days, "start": "02:00", "duration": "1h", "rollOuts": true});
        spec(&mut world, "maintenance", json!({"window": window}));
        world
    };
    let nightly = after(&with_window(json!([])), &[Delete("shop"), Wait(HOUR)]);
    assert!(pending_revocation(&nightly).unwrap().contains("begins at 1970-01-01T02:00:00Z"));
    assert_eq!([restarts(&nightly), restarts(&after(&nightly, &[Wait(HOUR)]))], [0, 1]);

    // The world begins on a Thursday.
    let weekly = with_window(json!(["Sunday"]));
    assert_eq!(restarts(&after(&weekly, &[Delete("shop"), Wait(DAY)])), 1);
    assert_eq!(restarts(&after(&weekly, &[Revoke("shop"), Settle])), 1);
    let mut edited = weekly;
    spec(&mut edited, "extraArgs", json!({"log-level": "warn"}));
    assert_eq!(restarts(&after(&edited, &[Revoke("shop"), Settle])), 1, "a waiting edit holds nothing up");
}

#[test]
fn a_restart_for_another_cause_ends_the_wait() {
    let mut world = after(&with_users(), &[Delete("shop"), Settle]);
    spec(&mut world, "extraArgs", json!({"log-level": "warn"}));
    let world = after(&world, &[Wait(2 * DAY)]);
    assert_eq!((restarts(&world), pending_revocation(&world)), (1, None));
}

#[test]
fn revocations_of_an_earlier_release_get_roles_and_restart_no_member() {
    let mut world = after(&with_users(), &[Delete("shop"), Settle]);
    world.api.change(&crate::story::key("ConfigMap", "main-revocations"), |stored| {
        stored["data"].as_object_mut().unwrap().remove("withdrawals.json").unwrap();
    });
    world.users.etcd.roles.retain(|role, _| !role.starts_with(REVOCATION));
    world.users.exposed.clear();
    let world = after(&world, &[Wait(2 * DAY)]);
    assert_eq!((restarts(&world), revocation_roles(&world)), (0, 1));
}

#[test]
fn a_revocation_requests_a_backup_at_most_once_an_hour_or_after_a_roll_out() {
    let requested = |world: &World| world.cluster().unwrap()["status"]["revocations"]["backupAfter"].clone();
    let first = after(&with_users(), &[Delete("shop"), Settle]);
    assert!(requested(&first).is_string());
    let second = after(&first, &[Delete("bank"), Wait(HOUR - 1)]);
    assert_eq!(requested(&second), requested(&first));
    assert_ne!(requested(&after(&second, &[Wait(1)])), requested(&first));
    assert_ne!(requested(&after(&first, &[Revoke("bank"), Settle])), requested(&first));
}

#[test]
fn the_role_of_a_certificate_is_removed_when_it_has_expired() {
    let mut world = after(&with_users(), &[Revoke("shop"), Wait(HOUR)]);
    let expires_soon = format!("{REVOCATION}0a/{}", world.timestamp().as_second() + 3600);
    world.users.etcd.roles.insert(expires_soon.clone(), Vec::new());
    let world = after(&world, &[Wait(HOUR - 1)]);
    assert_eq!(revocation_roles(&world), 2);
    let world = after(&world, &[Wait(12)]);
    assert!(!world.users.etcd.roles.contains_key(&expires_soon) && revocation_roles(&world) == 1);
}

#[test]
fn a_recovered_cluster_serves_only_with_the_revocations_of_its_backup_wherever_a_sync_ends() {
    for has_auth in [true, false] {
        let waiting = after(&recovered_cluster(has_auth), &[SHOP, Event::Reconcile]);
        assert!(!waiting.users.has_had_clients);
        for write in 1.. {
            let crash = Sync(Some(Fault::Crash(Counted(write))));
            let events = [crash, Event::Reconcile, crash, Event::Reconcile, Settle];
            let outcome = run_without_violation(waiting.clone(), &events);
            let name = &outcome.world.api.get("EtcdUser", "shop").unwrap()["status"]["user"];
            assert_eq!((name, restarts(&outcome.world)), (&json!(format!("{NAMESPACE}/shop/2")), 1));
            if !outcome.has_met_fault && write > 2 {
                break;
            }
        }
    }
}

#[test]
fn a_recovered_cluster_restarts_its_first_member_before_the_others_join() {
    let mut world = recovered_cluster(true);
    spec(&mut world, "replicas", json!(3));
    let waiting = after(&world, &[Event::Reconcile, Event::Reconcile]);
    assert_eq!(waiting.api.all("Pod").count(), 1);
    let world = after(&waiting, &[Wait(1)]);
    assert_eq!((restarts(&world), &world.cluster().unwrap()["status"]["ready"]), (1, &json!("3/3")));
}
