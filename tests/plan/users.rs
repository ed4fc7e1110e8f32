//! What an EtcdUser is granted, and the changes in etcd that lead there.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use quorate_api::EtcdUser;
use quorate_api::access::NamespaceAccess;
use quorate_etcd::users::{AuthChange, AuthStore, Credential, Fences, Grant, PermissionKind, Range};
use quorate_plan::tls::credentials::Acceptance;
use quorate_plan::users::changes::{Taken, Wanted, changes_to_remove, changes_to_update, owned_users};
use quorate_plan::users::consent::{MAX_USERS, Refusal, Verdict, consents, judge_all};
use quorate_plan::users::secret;
use quorate_plan::users::status::{InEtcd, Obstacle, SecretOutcome, UserChecks, status};
use quorate_plan::users::usage::{Meter, Ranges, Size, Usage, restrict_over_budget};
use serde_json::{Value, json};

const NAME: &str = "shop/app";

fn user(namespace: &str, name: &str, permissions: &Value) -> EtcdUser {
    let spec = json!({"clusterRef": {"name": "main", "namespace": "db"}, "permissions": permissions});
    serde_json::from_value(json!({"metadata": {"namespace": namespace, "name": name}, "spec": spec})).unwrap()
}

fn judge(users: &[EtcdUser]) -> Vec<Verdict> {
    let consents = json!([{"name": "shop", "prefixes": ["/shop/"], "readOnlyPrefixes": ["/config/"]}, {"name": "all", "prefixes": ["/"]}]);
    judge_all(&serde_json::from_value::<Vec<_>>(consents).unwrap(), Some("1"), users)
}

#[test]
fn only_what_the_owner_allows_is_granted_and_a_refusal_costs_no_other_permission() {
    for (namespace, permissions, granted, words) in [
        ("shop", json!([{"prefix": "/shop/"}, {"key": "/config/a", "access": "Read"}]), 2, ""),
        ("shop", json!([{"prefix": "/shop/", "access": "Read"}, {"prefix": "/shop/cart/"}]), 2, ""),
        (
            "shop",
            json!([{"prefix": "/shop/a"}, {"prefix": "/shop"}]),
            1,
            "[1] is not granted: the EtcdCluster main in db",
        ),
        ("shop", json!([{"key": "/config/a"}]), 1, "[0] is granted only for reading"),
        ("shop", json!([{"key": "/other"}]), 0, "ReadWrite on \"/other\""),
        (
            "shop",
            json!([{"key": "/shop/a"}, {"prefix": "/shop/"}]),
            1,
            "[0] is not granted: it overlaps spec.permissions[1]",
        ),
        (
            "shop",
            json!([{"prefix": "/shop/"}, {"prefix": "/shop/"}]),
            1,
            "[1] is not granted: it overlaps spec.permissions[0]",
        ),
        ("other", json!([{"prefix": "/shop/"}]), 0, "no users from the namespace other"),
        ("all", json!([{"prefix": "/"}, {"prefix": "/a/"}]), 1, "own keys"),
        ("all", json!([{"prefix": "/__", "access": "Read"}]), 0, "own keys"),
        ("all", json!([{"key": "/__quorate/mirror/dc/fence"}]), 0, "own keys"),
    ] {
        let Verdict { grants, refusal } = judge(&[user(namespace, "app", &permissions)]).remove(0);
        let message = refusal.map_or_default(|refusal| refusal.to_string());
        assert!(
            grants.len() == granted && message.contains(words) && message.is_empty() == words.is_empty(),
            "{permissions}: {grants:?} {message}"
        );
    }
}

#[test]
fn beyond_the_limit_a_new_user_is_refused_and_no_existing_one() {
    let mut users: Vec<_> = (0..=MAX_USERS)
        .map(|number| user("shop", &format!("u{number:04}"), &json!([{"prefix": "/shop/"}])))
        .collect();
    for user in &mut users[1..] {
        user.status.get_or_insert_default().cluster_id = Some("1".to_owned());
    }
    let refused: Vec<_> = judge(&users)
        .into_iter()
        .enumerate()
        .filter_map(|(at, verdict)| Some((at, verdict.refusal?)))
        .collect();
    assert_eq!(refused, [(0, Refusal::TooMany)]);
}

/// As in etcd's server/auth/store.go. A request that etcd would refuse fails the test.
fn apply(store: &mut AuthStore, change: &AuthChange) {
    match change.clone() {
        AuthChange::AddUser(user, _) => {
            assert!(store.users.insert(user.clone()) && store.roles_of.insert(user, Vec::new()).is_none());
        }
        AuthChange::DeleteUser(user) => {
            assert!(store.users.remove(&user) && store.roles_of.remove(&user).is_some());
        }
        AuthChange::AddRole(role) => {
            assert!(store.roles.insert(role.clone()) && store.grants_of.insert(role, Vec::new()).is_none());
        }
        AuthChange::DeleteRole(role) => {
            assert!(store.roles.remove(&role) && store.grants_of.remove(&role).is_some());
            store.roles_of.values_mut().for_each(|roles| roles.retain(|other| *other != role));
        }
        AuthChange::GrantRole { user, role } => store.roles_of.get_mut(&user).unwrap().push(role),
        AuthChange::RevokeRole { user, role } => {
            store.roles_of.get_mut(&user).unwrap().retain(|other| *other != role);
        }
        AuthChange::Grant(role, grant) => {
            let grants = store.grants_of.get_mut(&role).unwrap();
            match grants.iter_mut().find(|other| other.range.key == grant.range.key) {
                Some(first) if first.range == grant.range => *first = grant,
                Some(_) | None => grants.push(grant),
            }
        }
        AuthChange::Revoke(role, range) => {
            assert!(
                store.grants_of.get_mut(&role).unwrap().extract_if(.., |grant| grant.range == range).count()
                    > 0
            );
        }
    }
}

fn wanted(grants: &[Grant]) -> Wanted {
    Wanted { grants: grants.to_vec(), credential: Some(Credential::Certificate) }
}

fn converge(store: &mut AuthStore, grants: &[Grant], fenced: &Fences) {
    for change in changes_to_update(store, NAME, &wanted(grants), fenced).unwrap() {
        apply(store, &change);
    }
    assert_eq!(
        changes_to_update(store, NAME, &wanted(grants), fenced),
        Ok(Vec::new()),
        "nothing changes to and fro"
    );
}

fn grant(kind: PermissionKind, range: Range) -> Grant {
    Grant { kind, range }
}

#[test]
fn from_any_drift_and_after_any_interruption_the_user_becomes_what_is_wanted() {
    use PermissionKind::{Read, ReadWrite, Write};
    let all = [
        grant(Read, Range::key("/a")),
        grant(ReadWrite, Range::prefix("/a")),
        grant(Read, Range::prefix("/a")),
        grant(Write, Range::prefix("/b")),
        grant(ReadWrite, Range::prefix("")),
    ];
    let goals = [
        vec![all[0].clone()],
        vec![all[1].clone()],
        vec![all[2].clone(), grant(ReadWrite, Range::prefix("/b"))],
    ];
    for (drift, goal) in (0..32).flat_map(|drift| goals.iter().map(move |goal| (drift, goal))) {
        let mut begin = AuthStore::default();
        if drift > 0 {
            converge(&mut begin, &[], &Fences::default());
            begin.grants_of.insert(
                NAME.to_owned(),
                (0..5).filter(|bit| drift >> bit & 1 == 1).map(|bit| all[bit].clone()).collect(),
            );
            begin.roles_of.insert(NAME.to_owned(), vec!["root".to_owned()]);
        }
        let changes = changes_to_update(&begin, NAME, &wanted(goal), &Fences::default()).unwrap();
        for sent in 0..=changes.len() {
            let mut store = begin.clone();
            changes[..sent].iter().for_each(|change| apply(&mut store, change));
            converge(&mut store, goal, &Fences::default());
            let found = &store.grants_of[NAME];
            assert!(
                found.len() == goal.len() && goal.iter().all(|grant| found.contains(grant)),
                "{changes:?} gives {found:?}"
            );
            assert_eq!(store.roles_of[NAME], [NAME]);
        }
    }
}

#[test]
fn a_removal_ends_the_access_first_and_can_be_interrupted() {
    let mut store = AuthStore::default();
    converge(&mut store, &[grant(PermissionKind::Read, Range::key("/a"))], &Fences::default());
    while owned_users(&store).eq([NAME]) {
        let first = changes_to_remove(&store, NAME).remove(0);
        apply(&mut store, &first);
        assert!(store.users.is_empty());
    }
    assert_eq!(store, AuthStore::default());
}

#[test]
fn a_user_or_role_without_the_marker_is_not_changed() {
    for change in
        [AuthChange::AddRole(NAME.to_owned()), AuthChange::AddUser(NAME.to_owned(), Credential::Certificate)]
    {
        let mut store = AuthStore::default();
        apply(&mut store, &change);
        apply(&mut store, &AuthChange::AddRole("quorate.dev/owns/root".to_owned()));
        assert_eq!(
            (changes_to_update(&store, NAME, &wanted(&[]), &Fences::default()), owned_users(&store).count()),
            (Err(Taken), 0)
        );
    }
}

#[test]
fn a_fence_is_not_repaired_and_a_new_user_does_not_open_it() {
    let both = |kind| {
        [grant(kind, Range::prefix("/mirrored/")), grant(PermissionKind::ReadWrite, Range::prefix("/local/"))]
    };
    let (mut store, fenced) =
        (AuthStore::default(), Fences { mirrored: vec![Range::prefix("/mirrored/")], ..Fences::default() });
    converge(&mut store, &both(PermissionKind::ReadWrite), &fenced);
    assert_eq!(store.grants_of[NAME], both(PermissionKind::Read));
    converge(&mut store, &both(PermissionKind::ReadWrite), &Fences::default());
    assert_eq!(store.grants_of[NAME], both(PermissionKind::ReadWrite));

    // What exists is revoked only if it is known to be mirrored, and the fence does not do that itself.
    let recorded =
        Fences { recorded: vec![(NAME.to_owned(), Range::prefix("/mirrored/"))], ..fenced.clone() };
    let unknown = Fences { has_unknown: true, ..Fences::default() };
    for (fences, kind) in [
        (recorded, PermissionKind::ReadWrite),
        (unknown, PermissionKind::ReadWrite),
        (fenced, PermissionKind::Read),
    ] {
        converge(&mut store, &both(PermissionKind::ReadWrite), &fences);
        assert_eq!(store.grants_of[NAME], both(kind));
    }
}

#[test]
fn a_new_user_behind_a_fence_writes_the_keys_that_are_not_mirrored() {
    use PermissionKind::{Read, ReadWrite, Write};
    let between = |key: &str, end: &str| Range { key: key.into(), end: end.into() };
    let (mut store, wanted) = (AuthStore::default(), [grant(ReadWrite, Range::prefix("/app/"))]);
    converge(&mut store, &wanted, &Fences { mirrored: vec![Range::prefix("/app/m/")], ..Fences::default() });
    let fenced = [
        grant(Read, Range::prefix("/app/")),
        grant(Write, between("/app/", "/app/m/")),
        grant(Write, between("/app/m0", "/app0")),
    ];
    let found = &store.grants_of[NAME];
    assert!(found.len() == fenced.len() && fenced.iter().all(|grant| found.contains(grant)), "{found:?}");
    converge(&mut store, &wanted, &Fences::default());
    assert_eq!(store.grants_of[NAME], wanted);
}

#[test]
fn the_secret_loses_only_fields_that_the_operator_wrote_and_a_revoked_password() {
    let all = ["gatewayPort", "password", "tls.crt", "tls.key"];
    let written = |manager: &str, keys: &[&str]| {
        let keys: serde_json::Map<String, Value> =
            keys.iter().map(|key| (format!("f:{key}"), json!({}))).collect();
        json!({"manager": manager, "fieldsV1": {"f:data": keys}})
    };
    for own in 0..=all.len() {
        let managed = json!([written("quorate", &all[..own]), written("kubectl-patch", &all[own..])]);
        let observed = Secret {
            data: Some(all.map(|key| (key.to_owned(), ByteString("2383".into()))).into()),
            metadata: serde_json::from_value(json!({"managedFields": managed})).unwrap(),
            ..Secret::default()
        };
        let patch = secret::manifest(&user("shop", "app", &json!([])), Some(&observed), &[].into()).unwrap();
        let removed: Vec<&String> = patch["data"].as_object().unwrap().keys().collect();
        let expected = all.into_iter().filter(|key| all[..own].contains(key) || *key == "password");
        assert_eq!(removed, expected.collect::<Vec<_>>());
    }
}

#[test]
fn a_selector_gives_each_namespace_its_own_prefix_and_its_own_limit() {
    let access = json!({
        "namespaces": [{"name": "named", "prefixes": ["/named/"]}],
        "namespaceSelectors": [{"matchLabels": {"etcd": "shared"}, "prefixes": ["/t/{namespace}/"], "maxUsers": 1}],
    });
    let labels = json!({"a": {"etcd": "shared"}, "ab": {"etcd": "shared"}, "named": {"etcd": "shared"}, "other": {"etcd": "no"}});
    let all = consents(&serde_json::from_value(access).unwrap(), &serde_json::from_value(labels).unwrap());
    let asks = [
        ("a", "/t/a/"),
        ("a", "/t/a/"),
        ("ab", "/t/a/"),
        ("ab", "/t/ab/"),
        ("named", "/t/named/"),
        ("other", "/t/other/"),
    ];
    let users: Vec<_> = asks
        .iter()
        .zip(0..)
        .map(|((namespace, prefix), number)| {
            user(namespace, &format!("u{number}"), &json!([{"prefix": prefix}]))
        })
        .collect();
    let verdicts = judge_all(&all, Some("1"), &users);
    assert_eq!(verdicts.iter().map(|verdict| verdict.grants.len()).collect::<Vec<_>>(), [1, 0, 0, 1, 0, 0]);
    assert_eq!(verdicts[1].refusal, Some(Refusal::TooManyInNamespace(1)));
}

#[test]
fn only_the_namespace_over_its_budget_loses_writes() {
    let consents: Vec<NamespaceAccess> = ["a", "b"]
        .map(|name| serde_json::from_value(json!({"name": name, "prefixes": [format!("/{name}/"), format!("/{name}/x/")], "budget": "1Ki"})).unwrap())
        .into();
    let mut users =
        [user("a", "app", &json!([{"key": "/a/k"}])), user("b", "app", &json!([{"prefix": "/b/"}]))];
    let ranges = Ranges::of(&consents, &users, &judge_all(&consents, None, &users));
    assert_eq!(ranges.prefixes(), [b"/a/", b"/b/"]);
    let mut meter = Meter::new(ranges);
    // A key that no user asks for counts for the budget, and one below two prefixes counts once.
    for (key, bytes) in [("/a/k", 6), ("/a/kk", 1100), ("/b/x/1", 1000), ("/b0", 5000)] {
        meter.add(key.as_bytes(), bytes, 0);
    }
    let (usage, now) = (meter.finish(), Timestamp::UNIX_EPOCH + SignedDuration::from_hours(1));
    assert_eq!(["a/app", "b/app"].map(|name| usage.of_user(name).unwrap().bytes), [10, 1006]);
    assert_eq!([18, 19].map(|growth| usage.measurement_interval(growth, false).as_secs()), [60, 5]);
    let writes = |users: &[EtcdUser], usage: &Usage| {
        let mut verdicts = judge_all(&consents, None, users);
        restrict_over_budget(&consents, users, &mut verdicts, usage, now);
        verdicts.iter().map(|verdict| verdict.grants[0].kind == PermissionKind::ReadWrite).collect::<Vec<_>>()
    };
    assert_eq!(writes(&users, &usage), [false, true]);
    for (minutes, may_write) in [(-11, false), (-9, true), (1, true), (60, false)] {
        let since = now + SignedDuration::from_mins(minutes);
        users[0].metadata.annotations = Some([("quorate.dev/clean-up".to_owned(), since.to_string())].into());
        assert_eq!(writes(&users, &usage), [may_write, true], "{minutes}");
    }
    // An operator that has just started has measured nothing.
    assert_eq!(writes(&users, &Usage::default()), [true, true]);
    users[0].status.get_or_insert_default().reason = Some("OverBudget".to_owned());
    assert_eq!(writes(&users, &Usage::default()), [false, true]);
}

#[test]
fn what_etcd_cannot_keep_apart_and_a_budget_without_effect_are_in_the_status() {
    let present = InEtcd::Present { cluster_id: "1".to_owned(), gap: None, is_fenced: false };
    let (usual, leased) = (UserChecks::default(), |leased| Some(Size { bytes: 1, leased }));
    for (password, circumstances, reason, words) in [
        (true, usual, "Healthy", None),
        (false, UserChecks { has_signed_tokens: true, size: leased(999), ..usual }, "Healthy", None),
        (
            true,
            UserChecks { has_signed_tokens: true, ..usual },
            "Healthy",
            Some("ends all logins with a password"),
        ),
        (false, UserChecks { size: leased(1000), ..usual }, "Healthy", Some("Use more leases")),
        (
            false,
            UserChecks { unmeasured: Some("no answer"), ..usual },
            "NotEnforced",
            Some("cannot be measured: no answer"),
        ),
    ] {
        let mut app = user("shop", "app", &json!([{"prefix": "/shop/"}]));
        app.spec.password = password;
        let now = Timestamp::UNIX_EPOCH;
        let found = status(&app, None, &present, &SecretOutcome::Written(Some(now)), circumstances, now);
        let more =
            found.conditions[0].message.strip_prefix("The user shop/app has its permissions.").unwrap();
        assert_eq!(found.reason.as_deref(), Some(reason));
        assert!(words.map_or(more.is_empty(), |words| more.contains(words)), "{circumstances:?}: {more}");
    }
}

#[test]
fn a_user_does_not_become_ready_before_the_members_accept_its_ca() {
    let present = InEtcd::Present { cluster_id: "1".to_owned(), gap: None, is_fenced: false };
    let (mut app, now) = (user("shop", "app", &json!([{"prefix": "/shop/"}])), Timestamp::UNIX_EPOCH);
    let unknown = Acceptance::Unknown;
    for (acceptance, reason) in [
        (&unknown, "ClusterNotReady"),
        (&Acceptance::Accepted, "Healthy"),
        (&unknown, "Healthy"),
        (&Acceptance::Failed("tls: bad certificate".to_owned()), "CertificateRefused"),
        (&Acceptance::Accepted, "Healthy"),
        (&Acceptance::Refused, "CertificateRefused"),
        (&unknown, "ClusterNotReady"),
    ] {
        let circumstances = UserChecks { acceptance: Some(acceptance), ..UserChecks::default() };
        let found = status(&app, None, &present, &SecretOutcome::Written(Some(now)), circumstances, now);
        assert_eq!(found.reason.as_deref(), Some(reason), "{acceptance:?}");
        app.status = Some(found);
    }
}

#[test]
fn a_new_certificate_is_not_ready_because_the_one_before_was() {
    let present = InEtcd::Present { cluster_id: "1".to_owned(), gap: None, is_fenced: false };
    let outage = InEtcd::Unknown(Obstacle::Unreachable("no leader".to_owned()));
    let (mut app, now) = (user("shop", "app", &json!([{"prefix": "/shop/"}])), Timestamp::UNIX_EPOCH);
    app.metadata.generation = Some(1);
    for (etcd, acceptance, ends, reason) in [
        (&present, Acceptance::Accepted, 1, "Healthy"),
        (&present, Acceptance::Unknown, 2, "ClusterNotReady"),
        (&present, Acceptance::Accepted, 2, "Healthy"),
        (&outage, Acceptance::Accepted, 3, "Healthy"),
        (&outage, Acceptance::Unknown, 3, "Healthy"),
        (&outage, Acceptance::Unknown, 4, "ClusterNotReady"),
    ] {
        let circumstances = UserChecks { acceptance: Some(&acceptance), ..UserChecks::default() };
        let secret = SecretOutcome::Written(Timestamp::from_second(ends).ok());
        let found = status(&app, None, etcd, &secret, circumstances, now);
        assert_eq!(found.reason.as_deref(), Some(reason));
        app.status = Some(found);
    }
}

#[test]
fn a_refused_permission_names_only_the_prefixes_that_there_are() {
    for (namespace, words) in [
        ("shop", r#"It may write below ["/shop/"], and read below ["/config/"]. Use"#),
        ("all", r#"It may write below ["/"]. Use"#),
    ] {
        let refusal =
            judge(&[user(namespace, "app", &json!([{"prefix": "other"}]))]).remove(0).refusal.unwrap();
        assert!(refusal.to_string().contains(words), "{refusal}");
    }
}
