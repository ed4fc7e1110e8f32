//! A planted bug for each of U-1 to U-12. The real operator passes the same events.

use quorate_plan::actions::{Ensure, Plan};
use quorate_plan::desired::Desired;
use quorate_plan::invariants::checked_plan;
use quorate_plan::kind::ObjectKind;
use quorate_plan::names;
use quorate_plan::observed::Observed;
use quorate_plan::rules::{Planner, plan};
use quorate_plan::tls::revocation::CRL_FILE;
use quorate_plan::users::withdrawals::WITHDRAWALS;
use serde_json::json;

use super::events::Event::{
    self, Apply, Consent, Delete, Fence, ForeignUser, Handover, Revoke, Settle, Sync, Wait,
};
use super::events::{new_cluster, recovered_cluster, run, run_without_violation, serving_cluster};
use super::state::ClientBug;
use crate::operator::Fault::Hold;
use crate::operator::Moment::Named;

pub(crate) struct UserBug {
    pub(crate) rule: &'static str,
    pub(crate) what: &'static str,
    planted: Planted,
    events: &'static [Event],
}

enum Planted {
    /// In the sync of a cluster that serves.
    Client(ClientBug),
    /// In the planner of a new cluster.
    Planner(Planner),
    /// In the planner of a cluster without auth that starts from a backup.
    Recovery(Planner),
}

const NEW_USER: Event = Apply { name: "shop", prefix: "/a/", password: false };

pub(crate) const USER_BUGS: &[UserBug] = &[
    UserBug {
        rule: "U-1 consent",
        what: "grants keys without the owner's consent",
        planted: Planted::Client(ClientBug::IgnoresConsent),
        events: &[Apply { name: "shop", prefix: "/c/", password: false }, Sync(None)],
    },
    UserBug {
        rule: "U-2 marker",
        what: "takes over a user that an administrator has added",
        planted: Planted::Client(ClientBug::AssumesMarkers),
        events: &[ForeignUser("shop"), NEW_USER, Settle],
    },
    UserBug {
        rule: "U-3 certificates",
        what: "issues a certificate for a user that etcd does not have",
        planted: Planted::Client(ClientBug::SkipsNewUsers),
        events: &[NEW_USER, Settle],
    },
    UserBug {
        rule: "U-4 fence",
        what: "does not read the fences again after its changes",
        planted: Planted::Client(ClientBug::ReadsFencesOnce),
        events: &[NEW_USER, Sync(Some(Hold(Named("Grant(")))), Fence(true), Settle],
    },
    UserBug {
        rule: "U-5 handover",
        what: "adds a user during a handover",
        planted: Planted::Client(ClientBug::IgnoresHandover),
        events: &[Handover(true), NEW_USER, Sync(None)],
    },
    UserBug {
        rule: "U-6 revocation",
        what: "hands out a certificate that it has not recorded",
        planted: Planted::Client(ClientBug::SkipsLedger),
        events: &[NEW_USER, Settle],
    },
    UserBug {
        rule: "U-6 revocation",
        what: "gives a new user the name of a revoked certificate",
        planted: Planted::Client(ClientBug::IgnoresRevokedNames),
        events: &[NEW_USER, Settle, Delete("shop"), Settle, NEW_USER, Settle],
    },
    UserBug {
        rule: "U-7 revocation list",
        what: "creates Pods that name a list which does not exist",
        planted: Planted::Planner(assumes_revocation_list),
        events: &[Settle],
    },
    UserBug {
        rule: "U-8 closed Service",
        what: "lets clients in before the users of a backup are removed",
        planted: Planted::Planner(does_not_wait_for_users),
        events: &[NEW_USER, Settle],
    },
    UserBug {
        rule: "U-9 open watches",
        what: "takes keys from a user, and neither restarts a member nor says so",
        planted: Planted::Client(ClientBug::SkipsWithdrawals),
        events: &[NEW_USER, Settle, Apply { name: "shop", prefix: "/a/x/", password: false }, Settle],
    },
    UserBug {
        rule: "U-9 open watches",
        what: "waits for a day after a consent was withdrawn",
        planted: Planted::Client(ClientBug::TakesConsentForEdit),
        events: &[NEW_USER, Settle, Consent(&["/b/"]), Wait(11)],
    },
    UserBug {
        rule: "U-10 few restarts",
        what: "restarts the members for each withdrawn consent at once",
        planted: Planted::Client(ClientBug::ForgetsLastRollOut),
        events: &[NEW_USER, Settle, Revoke("shop"), Settle, Consent(&["/b/"]), Settle],
    },
    UserBug {
        rule: "U-10 few restarts",
        what: "lets a tenant restart the members every ten minutes",
        planted: Planted::Client(ClientBug::ForgetsLastRequest),
        events: &[
            NEW_USER,
            Settle,
            Revoke("shop"),
            Wait(11),
            Revoke("shop"),
            Wait(11),
            Revoke("shop"),
            Settle,
        ],
    },
    UserBug {
        rule: "U-11 recovery",
        what: "lets clients in before the revocations of a backup are read",
        planted: Planted::Recovery(does_not_wait_for_users),
        events: &[Event::Reconcile, Settle],
    },
    UserBug {
        rule: "U-11 recovery",
        what: "lets clients reach a member that is older than the recovered list",
        planted: Planted::Recovery(ignores_withdrawals),
        events: &[Settle],
    },
    UserBug {
        rule: "U-12 enforcement",
        what: "adds a user while auth is off",
        planted: Planted::Client(ClientBug::AssumesAuth),
        events: &[Event::DisableAuth, NEW_USER, Sync(None)],
    },
];

fn assumes_revocation_list(desired: &Desired, observed: &Observed) -> Plan {
    let mut observed = observed.clone();
    let config_map = (ObjectKind::ConfigMap, names::revocations_config_map(&desired.name));
    observed.objects.children.insert(config_map, json!({"binaryData": {CRL_FILE: ""}}));
    let mut plan = plan(desired, &observed);
    plan.ensure.retain(|ensure| !matches!(ensure, Ensure::Revocations(_)));
    plan
}

fn does_not_wait_for_users(desired: &Desired, observed: &Observed) -> Plan {
    let mut observed = observed.clone();
    observed.credentials.awaits_users = false;
    plan(desired, &observed)
}

fn ignores_withdrawals(desired: &Desired, observed: &Observed) -> Plan {
    let mut observed = observed.clone();
    let config_map = (ObjectKind::ConfigMap, names::revocations_config_map(&desired.name));
    if let Some(stored) = observed.objects.children.get_mut(&config_map) {
        stored["data"][WITHDRAWALS].take();
    }
    plan(desired, &observed)
}

#[test]
fn every_planted_bug_of_users_is_found() {
    for bug in USER_BUGS {
        let (mut world, planner, client_bug) = match bug.planted {
            Planted::Client(client_bug) => (serving_cluster(), checked_plan as Planner, Some(client_bug)),
            Planted::Planner(planner) => (new_cluster(), planner, None),
            Planted::Recovery(planner) => (recovered_cluster(false), planner, None),
        };
        run_without_violation(world.clone(), bug.events);
        world.users.bug = client_bug;
        let world = run(world, bug.events, planner).world;
        let violation = world.violation.unwrap_or_default();
        assert!(
            violation.starts_with(bug.rule),
            "{}: found {violation:?}\n{}",
            bug.what,
            world.journal.join("\n")
        );
    }
}
