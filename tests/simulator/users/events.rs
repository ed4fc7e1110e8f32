//! What can happen to the users of a cluster.

use std::sync::{Arc, LazyLock, Mutex};

use quorate_etcd::users::MARKER;
use quorate_plan::invariants::checked_plan;
use quorate_plan::names;
use quorate_plan::rules::Planner;
use serde_json::{Value, json};

use super::checks;
use crate::apiserver::{name_of, uid_of};
use crate::operator::{Fault, Operator, Shared, lock};
use crate::story::{key, spec};
use crate::{CLUSTER, NAMESPACE, World, invariants, kubelet, status};

/// After so many syncs and reconciles without a fault, the operator must write nothing more.
const MAX_ROUNDS_TO_SETTLE: usize = 60;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Event {
    /// Creates or edits an EtcdUser.
    Apply {
        name: &'static str,
        prefix: &'static str,
        password: bool,
    },
    Delete(&'static str),
    /// Annotates an EtcdUser to have its certificates revoked.
    Revoke(&'static str),
    DeleteSecret(&'static str),
    /// Sets the prefixes in the cluster's `spec.access`.
    Consent(&'static [&'static str]),
    /// An administrator adds a user to etcd, under the name that this EtcdUser would get.
    ForeignUser(&'static str),
    /// An administrator turns auth off.
    DisableAuth,
    /// A mirror closes or opens its fence.
    Fence(bool),
    /// Sets or removes `spec.handover`.
    Handover(bool),
    Backup,
    /// etcd gets the users, roles and fences of the last backup.
    Restore,
    /// A sync of the users. One that is held goes on with the next event of the operator.
    Sync(Option<Fault>),
    /// Ten reconciles of the cluster, without a sync of its users.
    Reconcile,
    KillOperator,
    /// The operator works without faults until it writes nothing more.
    Settle,
    /// The operator settles, so many minutes pass, and it settles again.
    Wait(u64),
}

/// A new EtcdCluster with auth. Its data have a user whose EtcdUser no longer exists, as those of a backup may.
pub(super) fn new_cluster() -> World {
    let mut world = World::new();
    world.users.has_controller = true;
    let former = format!("{NAMESPACE}/former");
    world.users.etcd.add_user(&former, "/a/");
    world.users.etcd.roles.insert(format!("{MARKER}{former}"), Vec::new());
    invariants::new_object(&mut world);
    let cluster = json!({"metadata": {}, "spec": {"replicas": 1, "auth": {"enabled": true}}});
    let now = world.clock();
    world.api.create(&key("EtcdCluster", CLUSTER), cluster, &now);
    edit(&mut world, Event::Consent(&["/a/", "/b/"]));
    world
}

/// The same at rest.
pub(super) fn serving_cluster() -> World {
    static SERVING: LazyLock<World> =
        LazyLock::new(|| run_without_violation(new_cluster(), &[Event::Settle, Event::Backup]).world);
    SERVING.clone()
}

/// A new EtcdCluster that starts from a backup in which the user `shop` is revoked. Nothing else is left of the former cluster.
pub(super) fn recovered_cluster(has_auth: bool) -> World {
    let shop = Event::Apply { name: "shop", prefix: "/a/", password: false };
    let events = [shop, Event::Settle, Event::Revoke("shop"), Event::Settle];
    let lost = run_without_violation(serving_cluster(), &events).world.users;
    let mut world = new_cluster();
    world.users.etcd = lost.etcd;
    world.users.etcd.is_enabled = has_auth;
    world.users.ever_marked = lost.ever_marked;
    world.users.revoked_in_backup = lost.revoked;
    spec(&mut world, "auth", json!({"enabled": has_auth}));
    spec(&mut world, "startFrom", json!({"store": {"claimName": "backups"}}));
    world
}

pub(super) struct Outcome {
    pub(super) world: World,
    /// Whether the last sync with a fault got far enough to meet it.
    pub(super) has_met_fault: bool,
}

pub(super) fn run_without_violation(world: World, events: &[Event]) -> Outcome {
    let outcome = run(world, events, checked_plan);
    assert_eq!(outcome.world.violation, None, "{events:?}\n{}", outcome.world.journal.join("\n"));
    outcome
}

/// Runs the events with a new operator, up to the first violation.
pub(super) fn run(mut world: World, events: &[Event], planner: Planner) -> Outcome {
    world.journal.clear();
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let world: Shared = Arc::new(Mutex::new(world));
    let mut has_met_fault = false;
    runtime.block_on(async {
        let mut operator = Operator::new("A", &world, planner);
        for &event in events {
            lock(&world).note(&format!("> {event:?}"));
            // Another writer of users cannot be excluded between the operator's read and its write.
            let must_resume = matches!(
                event,
                Event::Sync(_) | Event::Settle | Event::Wait(_) | Event::ForeignUser(_) | Event::Restore
            );
            if must_resume && operator.is_held() {
                operator.goes_on().await;
                checks::after_complete_sync(&mut lock(&world));
            }
            if let Event::Sync(fault) = event {
                has_met_fault = sync(&world, &mut operator, fault).await;
            } else if event == Event::Settle {
                settle(&world, &mut operator).await;
            } else if let Event::Wait(minutes) = event {
                settle(&world, &mut operator).await;
                lock(&world).now += minutes * checks::MINUTE;
                kubelet::wait(&mut lock(&world), 500);
                settle(&world, &mut operator).await;
            } else if event == Event::Reconcile {
                for _ in 0..10 {
                    operator.passes(None).await;
                    kubelet::wait(&mut lock(&world), 1000);
                }
            } else if event == Event::KillOperator {
                operator.dies();
            } else {
                edit(&mut lock(&world), event);
            }
            if lock(&world).violation.is_some() {
                break;
            }
        }
    });
    let world = lock(&world).clone();
    Outcome { world, has_met_fault }
}

/// Returns whether the sync has met the fault.
async fn sync(world: &Shared, operator: &mut Operator, fault: Option<Fault>) -> bool {
    let cluster_spec = lock(world).cluster().unwrap()["spec"].clone();
    lock(world).users.spec_at_start = cluster_spec;
    operator.sync_users(fault).await;
    let has_met_fault = match fault {
        None => false,
        Some(Fault::Hold(_)) => operator.is_held(),
        Some(Fault::Crash(_)) => operator.is_new(),
        Some(Fault::Lose(crate::operator::Moment::Counted(write))) => operator.writes() >= write,
        Some(Fault::Lose(_)) => operator.missed().is_none(),
        Some(Fault::Fail(request, _)) => operator.requests() >= request,
    };
    let world = &mut *lock(world);
    if !has_met_fault {
        checks::after_complete_sync(world);
    }
    finish_deletions(world);
    has_met_fault
}

async fn settle(world: &Shared, operator: &mut Operator) {
    edit(&mut lock(world), Event::Handover(false));
    let mut quiet_rounds = 0;
    for _ in 0..MAX_ROUNDS_TO_SETTLE {
        sync(world, operator, None).await;
        let mut writes = operator.writes();
        operator.passes(None).await;
        writes += operator.writes();
        let world = &mut *lock(world);
        kubelet::wait(world, 1000);
        let is_serving =
            status::is_ready(&world.cluster().unwrap()["status"]) && !checks::rolls_out_withdrawal(world);
        let are_all_ready = world.api.all("Pod").all(kubelet::is_ready);
        quiet_rounds = if writes == 0 && is_serving && are_all_ready { quiet_rounds + 1 } else { 0 };
        if world.violation.is_some() {
            return;
        }
        if quiet_rounds == 2 {
            return checks::at_rest(world);
        }
    }
    lock(world).violate("ESR", "the operator goes on writing, or the cluster gets no clients");
}

fn edit(world: &mut World, event: Event) {
    let now = world.clock();
    match event {
        Event::Apply { name, prefix, password } => {
            let permissions = json!([{"prefix": prefix, "access": "ReadWrite"}]);
            let spec =
                json!({"clusterRef": {"name": CLUSTER}, "permissions": permissions, "password": password});
            if world.api.get("EtcdUser", name).is_some() {
                world.api.change(&key("EtcdUser", name), |user| user["spec"] = spec);
            } else {
                world.api.create(&key("EtcdUser", name), json!({"metadata": {}, "spec": spec}), &now);
            }
        }
        Event::Delete(name) => {
            expect_revocation(world, name);
            world
                .api
                .change(&key("EtcdUser", name), |user| user["metadata"]["deletionTimestamp"] = now.into());
            finish_deletions(world);
        }
        Event::Revoke(name) => {
            expect_revocation(world, name);
            let request = world.api.version().to_string();
            world.api.change(&key("EtcdUser", name), |user| {
                user["metadata"]["annotations"][names::REVOKE] = request.into();
            });
        }
        Event::DeleteSecret(name) => {
            let is_own = |secret: &&Value| secret["metadata"]["labels"][names::USER] == name;
            let secret = world.api.all("Secret").find(is_own).map(|secret| key("Secret", name_of(secret)));
            if let Some(secret) = secret {
                world.api.remove(&secret);
            }
        }
        Event::Consent(prefixes) => {
            world.users.restarts_for_tenants.clear();
            spec(world, "access", json!({"namespaces": [{"name": NAMESPACE, "prefixes": prefixes}]}));
        }
        Event::ForeignUser(name) => {
            let (etcd, name) = (&mut world.users.etcd, format!("{NAMESPACE}/{name}"));
            if !etcd.has_marker(&name) {
                etcd.add_user(&name, "/foreign/");
            }
        }
        Event::DisableAuth => world.users.etcd.is_enabled = false,
        Event::Fence(true) => world.users.etcd.close_fence(),
        Event::Fence(false) => world.users.etcd.open_fence(),
        Event::Handover(true) => {
            let (endpoints, peers) = (["https://old-0.old.test.svc:2379"], ["https://*.old.test.svc:2380"]);
            let id = world.cluster().unwrap()["status"]["clusterID"].clone();
            spec(
                world,
                "handover",
                json!({"goal": "Try", "clusterID": id, "endpoints": endpoints, "peers": peers}),
            );
        }
        Event::Handover(false) => {
            world.api.change(&key("EtcdCluster", CLUSTER), |cluster| {
                cluster["spec"].as_object_mut().unwrap().remove("handover");
            });
        }
        Event::Backup => world.users.backup = world.users.etcd.clone(),
        Event::Restore => {
            // A real restore changes the cluster ID, by which the operator knows that its last revision means nothing.
            let revision = world.users.etcd.revision + 1;
            world.users.etcd = world.users.backup.clone();
            world.users.etcd.revision = revision;
            world.users.restarts_for_tenants.clear();
        }
        Event::Sync(_) | Event::Reconcile | Event::KillOperator | Event::Settle | Event::Wait(_) => {
            panic!("{event:?} is no edit")
        }
    }
}

fn expect_revocation(world: &mut World, name: &str) {
    let Some(uid) = world.api.get("EtcdUser", name).map(uid_of) else { return };
    let own = world.users.issued.iter().filter(|(_, owner)| *owner == uid);
    let secrets = world.api.all("Secret").filter(|secret| secret["metadata"]["labels"][names::USER] == name);
    world
        .users
        .passwords_to_replace
        .extend(secrets.filter_map(|secret| checks::secret_field(secret, "password")));
    world.users.to_revoke.extend(own.map(|(certificate, _)| certificate.clone()));
}

/// The apiserver removes a deleted object when it has no finalizer left.
fn finish_deletions(world: &mut World) {
    let is_free = |user: &&Value| {
        !user["metadata"]["deletionTimestamp"].is_null()
            && user["metadata"]["finalizers"].as_array().is_none_or(Vec::is_empty)
    };
    let free: Vec<_> =
        world.api.all("EtcdUser").filter(is_free).map(|user| key("EtcdUser", name_of(user))).collect();
    for user in free {
        world.api.remove(&user);
    }
}
