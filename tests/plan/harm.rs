//! Objects of other applications stay as they are, and every voter is covered by the PodDisruptionBudget: one test of
//! the planner for each known way to do harm.

use jiff::{SignedDuration, Timestamp};
use quorate_api::cluster::EtcdClusterStatus;
use quorate_api::replacement::Phase;
use quorate_etcd::MemberId;
use quorate_etcd::error::MemberError;
use quorate_fixtures::{created, desired, healthy, nothing, volume};
use quorate_plan::actions::finding::Finding;
use quorate_plan::actions::reason::ClusterReason;
use quorate_plan::actions::{Ensure, Plan, Step};
use quorate_plan::desired::Desired;
use quorate_plan::installation::Installation;
use quorate_plan::kind::ObjectKind;
use quorate_plan::manifests::pod::template_hash;
use quorate_plan::manifests::volume::{VolumeRecord, record};
use quorate_plan::observed::member_pod::MemberPod;
use quorate_plan::observed::member_volume::{Volume, VolumeState};
use quorate_plan::observed::node::NodeState;
use quorate_plan::observed::record::MAX_BOOTSTRAP_ATTEMPTS;
use quorate_plan::observed::replacement::Replacement;
use quorate_plan::observed::{Inputs, Observed};
use quorate_plan::ownership::Holder;
use quorate_plan::rules::plan;
use quorate_plan::status::status;
use quorate_plan::tls::credentials::{Acceptance, Auth, ClientCa, Credentials, KeyPairPem, SecretProblem};
use serde_json::{Value, json};

const EARLIER_UID: &str = "uid-of-an-earlier";

fn of(found: Observed) -> (Desired, Observed, Plan) {
    let desired = desired(&json!({}), &json!({}));
    let plan = plan(&desired, &found);
    (desired, found, plan)
}

fn finding(plan: &Plan, reason: ClusterReason) -> &Finding {
    plan.findings.iter().find(|finding| finding.reason == reason).unwrap()
}

/// The objects that a plan writes, as `Kind name`.
fn written(plan: &Plan) -> Vec<String> {
    let written = plan.ensure.iter().filter_map(|ensure| match ensure {
        Ensure::Create { kind, manifest }
        | Ensure::Apply { kind, manifest }
        | Ensure::Patch { kind, patch: manifest } => Some((*kind, manifest)),
        Ensure::Grow { manifest } => Some((ObjectKind::PersistentVolumeClaim, manifest)),
        Ensure::Move { manifest } => Some((ObjectKind::EtcdMemberReplacement, manifest)),
        Ensure::Authority
        | Ensure::ChangeAuthority(_)
        | Ensure::Leaf(_)
        | Ensure::Annotate { .. }
        | Ensure::Disconnect { .. }
        | Ensure::CreateCanary { .. }
        | Ensure::DeleteCanary { .. }
        | Ensure::Delete { .. }
        | Ensure::Resize { .. }
        | Ensure::Revocations(_)
        | Ensure::Auth(_) => None,
    });
    written
        .map(|(kind, manifest)| format!("{kind} {}", manifest["metadata"]["name"].as_str().unwrap()))
        .collect()
}

fn conditions(desired: &Desired, observed: &Observed, plan: &Plan) -> Vec<Value> {
    let now = jiff::Timestamp::UNIX_EPOCH;
    let status = status(&EtcdClusterStatus::default(), desired, observed, &plan.findings, now);
    status.conditions.iter().map(|one| serde_json::to_value(one).unwrap()).collect()
}

/// The condition of this type as (status, reason, message).
fn condition(desired: &Desired, observed: &Observed, plan: &Plan, type_: &str) -> (String, String, String) {
    let all = conditions(desired, observed, plan);
    let one = all.iter().find(|one| one["type"] == type_).unwrap();
    let text = |field: &str| one[field].as_str().unwrap().to_owned();
    (text("status"), text("reason"), text("message"))
}

#[test]
fn a_foreign_object_in_the_way_is_reported_and_left_alone() {
    let mut found = healthy();
    let whose = Holder::Other("the Helm release web".to_owned());
    for kind in [ObjectKind::Service, ObjectKind::PodDisruptionBudget] {
        found.objects.children.remove(&(kind, "main".to_owned()));
        found.objects.taken.insert((kind, "main".to_owned()), whose.clone());
    }
    let (desired, found, plan) = of(found);
    let written = written(&plan);
    assert!(
        !written.iter().any(|object| object == "Service main" || object == "PodDisruptionBudget main"),
        "{written:?}"
    );
    assert!(
        written.iter().any(|object| object == "Service main-peers"),
        "the other objects are still created: {written:?}"
    );
    let reported = finding(&plan, ClusterReason::NameTaken);
    assert!(reported.stalled && reported.message.contains("the Helm release web"), "{reported:?}");
    let (status, reason, _) = condition(&desired, &found, &plan, "Stalled");
    assert_eq!((status.as_str(), reason.as_str()), ("True", "NameTaken"));
}

#[test]
fn objects_of_an_earlier_cluster_with_the_same_name_need_no_action_of_the_user() {
    let mut found = healthy();
    found.objects.taken.insert((ObjectKind::Service, "main".to_owned()), Holder::Earlier);
    assert!(!finding(&of(found).2, ClusterReason::NameTaken).stalled);
}

/// `minAvailable` of the planned budget, and the label that it selects.
fn budget(plan: &Plan) -> (u64, String) {
    let of_budget = |ensure: &Ensure| {
        let (Ensure::Create { kind, manifest } | Ensure::Apply { kind, manifest }) = ensure else {
            return None;
        };
        (*kind == ObjectKind::PodDisruptionBudget).then(|| manifest.clone())
    };
    let budget = plan.ensure.iter().find_map(of_budget).unwrap();
    let labels = budget["spec"]["selector"]["matchLabels"].as_object().unwrap();
    let label = labels.keys().find(|key| !key.starts_with("quorate.dev/cluster")).unwrap();
    (budget["spec"]["minAvailable"].as_u64().unwrap(), label.clone())
}

/// The first release selected the Pods of the budget by `quorate.dev/role`, and its Pods lack the newer label.
#[test]
fn the_budget_of_the_first_release_keeps_its_selector_until_every_pod_has_the_new_label() {
    let old = json!({
        "metadata": {"uid": "budget"},
        "spec": {"minAvailable": 1, "selector": {"matchLabels": {"quorate.dev/cluster": "main", "quorate.dev/role": "voter"}}},
    });
    let mut found = healthy();
    found.objects.children.insert((ObjectKind::PodDisruptionBudget, "main".to_owned()), old);
    found.pods.values_mut().for_each(|pod| pod.in_budget = false);
    let first = of(found.clone()).2;
    assert_eq!(budget(&first), (2, "quorate.dev/role".to_owned()));
    let labelled = written(&first);
    for member in ["Pod main-0", "Pod main-1", "Pod main-2"] {
        assert!(labelled.iter().any(|object| object == member), "{member} gets no label: {labelled:?}");
    }
    assert!(
        first.step.is_none() && created(&first, ObjectKind::Pod).is_empty(),
        "a member is restarted: {first:?}"
    );
    found.pods.values_mut().for_each(|pod| pod.in_budget = true);
    assert_eq!(budget(&of(found).2), (2, "quorate.dev/in-budget".to_owned()));
}

#[test]
fn a_voter_without_clients_is_still_in_the_budget() {
    let mut found = healthy();
    found.objects.children.remove(&(ObjectKind::PodDisruptionBudget, "main".to_owned()));
    found.pods.get_mut("main-2").unwrap().voter_label = false;
    assert_eq!(budget(&of(found).2), (2, "quorate.dev/in-budget".to_owned()));
}

fn placed(nodes: [&str; 3], zones: [&str; 3]) -> (String, String, String) {
    let mut found = healthy();
    for (number, (node, zone)) in nodes.into_iter().zip(zones).enumerate() {
        found.pods.get_mut(&format!("main-{number}")).unwrap().node = Some(node.to_owned());
        found.zones.insert(node.to_owned(), zone.to_owned());
    }
    let (desired, found, plan) = of(found);
    condition(&desired, &found, &plan, "QuorumSafe")
}

#[test]
fn members_that_fail_together_are_no_safe_quorum() {
    let (status, reason, message) = placed(["n1", "n1", "n2"], ["a", "a", "b"]);
    assert_eq!((status.as_str(), reason.as_str()), ("False", "OneFailureFromOutage"));
    assert!(message.contains("main-0, main-1 run on the node n1"), "{message}");
    let (status, _, message) = placed(["n1", "n2", "n3"], ["a", "a", "b"]);
    assert_eq!(status, "False");
    assert!(message.contains("run in the zone a"), "{message}");
    assert_eq!(placed(["n1", "n2", "n3"], ["a", "b", "c"]).0, "True");
    assert_eq!(placed(["n1", "n2", "n3"], ["a", "a", "a"]).0, "True", "there is no other zone to go to");
}

/// The volume of a member that never became a voter. If `preexisting`, its PersistentVolume is older than the claim.
fn left_by_a_joiner(preexisting: bool) -> Observed {
    let mut found = healthy();
    found.record.next_serial = 4;
    found.volumes.insert("main-3".to_owned(), Volume { preexisting, ..volume("main-3", None) });
    found
}

#[test]
fn a_volume_that_may_hold_data_is_kept() {
    let deletes = |plan: &Plan| matches!(&plan.step, Some(Step::DeleteVolume(precondition, _)) if precondition.name == "main-3");
    assert!(deletes(&of(left_by_a_joiner(false)).2), "a volume that was provisioned for its claim is empty");
    let kept = of(left_by_a_joiner(true)).2;
    assert!(!deletes(&kept), "{kept:?}");
    assert!(finding(&kept, ClusterReason::VolumeRetired).message.contains("may hold other data"), "{kept:?}");
}

#[test]
fn an_abandoned_first_start_keeps_a_volume_that_may_hold_data() {
    let mut found = healthy();
    (found.record.cluster_id, found.pods) = (None, std::collections::BTreeMap::new());
    found.record.members.clear();
    found.survey.clear();
    found.volumes.values_mut().for_each(|volume| (volume.identity, volume.started) = (None, false));
    found.volumes.insert("main-7".to_owned(), Volume { preexisting: true, ..volume("main-7", None) });
    let kept = of(found.clone()).2;
    assert_eq!(
        (kept.step.is_none(), written(&kept)),
        (true, vec!["PersistentVolumeClaim main-7".to_owned()])
    );
    found.volumes.get_mut("main-7").unwrap().preexisting = false;
    assert!(
        matches!(of(found).2.step, Some(Step::DeleteVolume(precondition, None)) if precondition.name == "main-7")
    );
}

#[test]
fn a_new_cluster_beside_kept_data_waits_for_the_users_decision() {
    let mut kept = nothing();
    let identity = Some((quorate_etcd::ClusterId(7), MemberId(7)));
    let earlier = Volume {
        cluster_uid: Some(EARLIER_UID.to_owned()),
        state: VolumeState::Member,
        ..volume("main-0", identity)
    };
    kept.volumes.insert("main-0".to_owned(), earlier.clone());
    let asks = of(kept.clone()).2;
    assert!(asks.record.is_none() && asks.ensure.is_empty(), "{asks:?}");
    assert!(finding(&asks, ClusterReason::ForeignVolume).message.contains("spec.storage.existingVolumes"));
    let ignores = plan(&desired(&json!({"quorate.dev/adopt": "none"}), &json!({})), &kept);
    assert_eq!(ignores.record.unwrap().bootstrap.unwrap().beside, ["main-0"]);

    let mut formed = healthy();
    formed.record.bootstrap.as_mut().unwrap().beside = vec!["main-9".to_owned()];
    formed.record.next_serial = 10;
    formed.volumes.insert("main-9".to_owned(), earlier);
    let (undecided, formed, plan) = of(formed);
    let (status, _, message) = condition(&undecided, &formed, &plan, "ForeignVolumes");
    assert_eq!(status, "True");
    assert!(message.contains(EARLIER_UID) && message.contains("existingVolumes"), "{message}");
    let decided = desired(&json!({"quorate.dev/adopt": "none"}), &json!({}));
    let stalled =
        |desired: &Desired| conditions(desired, &formed, &plan).iter().any(|one| one["type"] == "Stalled");
    assert!(stalled(&undecided) && !stalled(&decided));
}

#[test]
fn a_cluster_from_a_backup_has_not_started_empty_beside_kept_data() {
    let identity = Some((quorate_etcd::ClusterId(7), MemberId(7)));
    let earlier = Volume { cluster_uid: Some(EARLIER_UID.to_owned()), ..volume("main-9", identity) };
    let from = json!({"startFrom": {"store": {"claimName": "backups"}, "givesUp": "7"}});
    let mut kept = nothing();
    kept.volumes.insert("main-9".to_owned(), earlier.clone());
    let beside = plan(&desired(&json!({}), &from), &kept).record.unwrap().bootstrap.unwrap().beside;

    let is_stalled = |spec: &Value, incarnation: i32, source: Value| {
        let (desired, mut formed) = (desired(&json!({}), spec), healthy());
        let bootstrap = formed.record.bootstrap.as_mut().unwrap();
        (bootstrap.beside, bootstrap.incarnation) = (beside.clone(), incarnation);
        formed.volumes.insert("main-9".to_owned(), earlier.clone());
        let restored_from = serde_json::from_value(source).unwrap();
        let before = EtcdClusterStatus { restored_from, ..EtcdClusterStatus::default() };
        let after = status(&before, &desired, &formed, &[], Timestamp::UNIX_EPOCH);
        after.conditions.iter().any(|one| one.type_ == "Stalled" && one.message.contains("started empty"))
    };
    assert!(!is_stalled(&from, 0, Value::Null), "it is being restored");
    assert!(!is_stalled(&json!({}), 0, json!({"clusterID": "1", "contents": "", "file": "a.db"})));
    assert!(!is_stalled(&json!({}), MAX_BOOTSTRAP_ATTEMPTS, Value::Null), "it was restored in place");
    assert!(is_stalled(&json!({}), 0, Value::Null), "startFrom was removed before the restore");
    assert!(is_stalled(&from, 0, json!({"clusterID": "1", "contents": ""})), "the store was empty");
}

#[test]
fn retired_volumes_are_adopted_with_the_others() {
    let mut found = healthy();
    found.record.next_serial = 4;
    let retired = Volume {
        cluster_uid: Some(EARLIER_UID.to_owned()),
        state: VolumeState::Retired,
        ..volume("main-3", Some((quorate_etcd::ClusterId(7), MemberId(7))))
    };
    found.volumes.insert("main-3".to_owned(), retired);
    let is_written = |plan: &Plan| written(plan).contains(&"PersistentVolumeClaim main-3".to_owned());
    assert!(is_written(&plan(&desired(&json!({"quorate.dev/adopt": EARLIER_UID}), &json!({})), &found)));
    assert!(!is_written(&of(found).2));
}

/// A cluster with the user's own certificates; those in `healthy()` are good.
fn with_secrets(spec: &Value) -> Desired {
    let mut desired = desired(&json!({}), spec);
    desired.spec.tls = serde_json::from_value(json!({
        "mode": "Secrets", "secrets": {"server": "s", "peer": "p", "operator": "o", "client": "c"},
    }))
    .unwrap();
    desired
}

#[test]
fn auth_that_was_turned_on_by_hand_is_finished() {
    let desired = with_secrets(&json!({"auth": {"enabled": true}}));
    let ensures = |auth: Auth| {
        let mut found = healthy();
        found.credentials.auth = Some(auth);
        // The fixture has peer URLs without TLS.
        found.record.plain_peer_port = Some(2380);
        plan(&desired, &found).ensure.contains(&Ensure::Auth(true))
    };
    assert!(ensures(Auth::Off) && ensures(Auth::Unfinished) && !ensures(Auth::On));
}

#[test]
fn auth_is_turned_off_only_by_a_written_false_or_after_its_fence() {
    let turns_off = |spec: Value, auth: Auth| {
        let mut found = healthy();
        found.credentials.auth = Some(auth);
        found.record.plain_peer_port = Some(2380);
        plan(&with_secrets(&spec), &found).ensure.contains(&Ensure::Auth(false))
    };
    let off = || json!({"auth": {"enabled": false}});
    assert!(turns_off(off(), Auth::On) && !turns_off(json!({}), Auth::On));
    assert!(!turns_off(off(), Auth::ForFence) && !turns_off(json!({}), Auth::ForFence));
    assert!(turns_off(json!({}), Auth::LeftByFence));
}

#[test]
fn a_new_cluster_with_tenants_gets_auth_and_any_other_keeps_what_it_has() {
    let access = json!({"namespaces": [{"name": "shop", "prefixes": ["/shop/"]}]});
    let desired = |spec: &Value, status: Value| {
        let object = json!({"metadata": {"name": "main"}, "spec": spec, "status": status});
        Desired::of(&serde_json::from_value(object).unwrap(), &Installation::of("quorate:test")).unwrap()
    };
    let tenants = json!({"access": access});
    let written_off = json!({"access": access, "auth": {"enabled": false}});
    for (spec, status, is_wanted) in [
        (&tenants, Value::Null, true),
        (&json!({}), Value::Null, false),
        (&json!({"access": access, "tls": {"mode": "Disabled"}}), Value::Null, false),
        (&tenants, json!({"clusterID": "c1"}), false),
        (&tenants, json!({"clusterID": "c1", "auth": "Fence"}), false),
        (&json!({}), json!({"clusterID": "c1", "auth": "Enabled"}), true),
        (&json!({}), json!({"clusterID": "c1", "auth": "Disabled", "authRequired": true}), true),
        (&written_off, json!({"clusterID": "c1", "auth": "Enabled", "authRequired": true}), false),
    ] {
        assert_eq!(desired(spec, status.clone()).wants_auth, is_wanted, "{spec} {status}");
    }

    let is_recorded = |adopted: Option<&str>| {
        let mut found = healthy();
        found.record.bootstrap.as_mut().unwrap().adopted = adopted.map(str::to_owned);
        let new = desired(&tenants, Value::Null);
        status(&EtcdClusterStatus::default(), &new, &found, &[], Timestamp::UNIX_EPOCH).auth_required
    };
    assert!(is_recorded(None) && !is_recorded(Some("earlier")));
}

#[test]
fn a_closed_service_names_what_has_failed() {
    let desired = with_secrets(&json!({"auth": {"enabled": true}}));
    let mut found = healthy();
    found.record.plain_peer_port = Some(2380);
    found.record.bootstrap.get_or_insert_default().awaits_auth = true;
    (found.credentials.auth, found.credentials.awaits_users) = (Some(Auth::On), true);
    found.credentials.users_failure = Some("the user shop/app cannot be changed".to_owned());
    let findings = plan(&desired, &found).findings;
    let said = &findings.iter().find(|finding| finding.reason == ClusterReason::AuthPending).unwrap().message;
    assert!(
        said.contains("shop/app cannot be changed") && said.contains("kubectl quorate users main"),
        "{said}"
    );
}

#[test]
fn a_failed_test_of_the_users_ca_is_no_acceptance() {
    let mut desired = with_secrets(&json!({}));
    desired.spec.tls.ca_secret_ref = serde_json::from_value(json!({"name": "users"})).unwrap();
    let pair = KeyPairPem { certificate: String::new(), key: String::new() };
    let ca = ClientCa { pair, chain: String::new(), trust: String::new(), ends: Timestamp::MAX };
    for (answer, status, words) in [
        (Acceptance::Accepted, "True", "are valid"),
        (Acceptance::Refused, "False", "refused by main-1"),
        (Acceptance::Failed("tls: bad certificate".to_owned()), "False", "tls: bad certificate"),
    ] {
        let mut found = healthy();
        found.credentials.users_ca = Some(Ok(ca.clone()));
        found.credentials.acceptance =
            [("main-0".to_owned(), Acceptance::Accepted), ("main-1".to_owned(), answer)].into();
        let said = condition(&desired, &found, &plan(&desired, &found), "CertificatesValid");
        assert!(said.0 == status && said.2.contains(words), "{said:?}");
    }
}

#[test]
fn a_ca_for_users_is_reported_before_it_expires() {
    let (mut desired, mut found) = (with_secrets(&json!({})), healthy());
    desired.spec.tls.ca_secret_ref = serde_json::from_value(json!({"name": "users"})).unwrap();
    // The fixture has peer URLs without TLS.
    found.record.plain_peer_port = Some(2380);
    for (days, status, words) in
        [(31, "True", "are valid"), (29, "False", "tls.crt of the Secret users expires")]
    {
        let pair = KeyPairPem { certificate: String::new(), key: String::new() };
        let ends = found.now + SignedDuration::from_hours(24 * days);
        found.credentials.users_ca =
            Some(Ok(ClientCa { pair, chain: String::new(), trust: String::new(), ends }));
        let said = condition(&desired, &found, &plan(&desired, &found), "CertificatesValid");
        assert!(said.0 == status && said.2.contains(words), "{said:?}");
    }
}

#[test]
fn the_soonest_expiry_is_reported() {
    let (mut desired, mut found) = (with_secrets(&json!({})), healthy());
    desired.spec.tls.ca_secret_ref = serde_json::from_value(json!({"name": "users"})).unwrap();
    found.record.plain_peer_port = Some(2380);
    let now = found.now;
    found.credentials.read_at = now;
    let after = |days: i64| now + SignedDuration::from_hours(24 * days);
    let pair = KeyPairPem { certificate: String::new(), key: String::new() };
    found.credentials.users_ca =
        Some(Ok(ClientCa { pair, chain: String::new(), trust: String::new(), ends: after(10) }));
    for (days, secret) in [(1, "own-operator"), (20, "users")] {
        let expiring = |secret: &str, days| SecretProblem {
            secret: secret.to_owned(),
            what: "tls.crt".to_owned(),
            ends: Some(after(days)),
        };
        found.credentials.problems = vec![expiring("own-server", 25), expiring("own-operator", days)];
        let (_, _, message) = condition(&desired, &found, &plan(&desired, &found), "CertificatesValid");
        assert!(message.contains(&format!("the Secret {secret} ")), "{message}");
    }
}

#[test]
fn a_ca_that_etcd_skips_is_reported_while_the_members_serve() {
    let (desired, mut found) = (with_secrets(&json!({})), healthy());
    found.credentials.file_warning = Some("etcd ignores a CA.".to_owned());
    let plan = plan(&desired, &found);
    let (status, reason, _) = condition(&desired, &found, &plan, "CertificatesValid");
    assert_eq!((status.as_str(), reason.as_str()), ("False", "SecretDamaged"));
    assert_eq!(condition(&desired, &found, &plan, "Ready").0, "True");
}

#[test]
fn a_damaged_secret_that_keeps_the_operator_out_is_not_blamed_on_the_network() {
    let (desired, mut found) = (with_secrets(&json!({})), healthy());
    let (secret, what) = ("own-operator".to_owned(), "ca.crt has no certificate".to_owned());
    found.credentials.problems = vec![SecretProblem { secret, what, ends: None }];
    found.survey.values_mut().for_each(|answer| *answer = Err(MemberError::other("no CA")));
    let (_, reason, message) = condition(&desired, &found, &plan(&desired, &found), "Ready");
    assert_eq!(reason, "Unreachable", "{message}");
    assert!(message.contains("own-operator") && !message.contains("NetworkPolicies"), "{message}");
}

#[test]
fn quorum_is_not_called_lost_while_the_pods_are_ready() {
    for (ready, expected) in [(true, "Unreachable"), (false, "QuorumLost")] {
        let (desired, mut found, _) = of(healthy());
        found.survey.values_mut().for_each(|answer| *answer = Err(MemberError::other("timed out")));
        found.pods.values_mut().for_each(|pod| pod.ready = ready);
        let (status, reason, _) = condition(&desired, &found, &plan(&desired, &found), "QuorumSafe");
        assert_eq!((status.as_str(), reason.as_str()), ("False", expected));
    }
}

#[test]
fn a_new_authority_that_running_members_do_not_trust_is_reported_with_the_fix() {
    let desired = with_secrets(&json!({}));
    let mut found = healthy();
    found.credentials.refused_by = found.pods.keys().cloned().collect();
    found.survey.values_mut().for_each(|answer| *answer = Err(MemberError::other("no answer within 3s")));
    let plan = plan(&desired, &found);
    for type_ in ["Ready", "CertificatesValid"] {
        let (status, reason, message) = condition(&desired, &found, &plan, type_);
        assert_eq!((status.as_str(), reason.as_str()), ("False", "CertificateRefused"), "{type_}: {message}");
        assert!(message.contains("kubectl -n test delete pod main-0 main-1 main-2"), "{message}");
    }
    assert!(plan.step.is_none() && created(&plan, ObjectKind::Pod).is_empty(), "{plan:?}");
}

/// On a full disk the last record of the log is incomplete, but the data are good.
#[test]
fn a_member_whose_disk_is_full_is_not_wiped() {
    let mut found = healthy();
    let reported = json!({"exit": 1, "lines": [
        r#"{"level":"warn","msg":"failed to copy","error":"write 0.wal.broken: no space left on device"}"#,
        r#"{"level":"fatal","msg":"failed to repair WAL","error":"unexpected EOF"}"#,
    ]});
    let down = MemberPod {
        ready: false,
        running: false,
        last_exit: Some(serde_json::from_value(reported).unwrap()),
        ..quorate_fixtures::pod("main-1")
    };
    found.pods.insert("main-1".to_owned(), down);
    found.survey.insert("main-1".to_owned(), Err(MemberError::other("no answer within 3s")));
    let plan = of(found).2;
    assert!(created(&plan, ObjectKind::EtcdMemberReplacement).is_empty(), "{plan:?}");
    let reported = &finding(&plan, ClusterReason::VolumeFull).message;
    assert!(reported.starts_with("The volume main-1 is full: raise spec.storage.size."), "{reported}");
}

/// Three members, two of them on n1, and these nodes, each with whether it is cordoned.
fn crowded(nodes: &[(&str, bool)]) -> Observed {
    let mut found = healthy();
    for (name, node) in [("main-0", "n1"), ("main-1", "n1"), ("main-2", "n2")] {
        found.pods.get_mut(name).unwrap().node = Some(node.to_owned());
    }
    let open = |cordoned: bool| NodeState { cordoned, ..NodeState::default() };
    found.inquiries.candidate_nodes =
        Some(nodes.iter().map(|(name, cordoned)| ((*name).to_owned(), open(*cordoned))).collect());
    found
}

#[test]
fn a_member_that_shares_a_node_moves_if_another_node_has_room() {
    let asked = |nodes: &[(&str, bool)]| {
        let plan = of(crowded(nodes)).2;
        created(&plan, ObjectKind::EtcdMemberReplacement).into_iter().cloned().collect::<Vec<_>>()
    };
    let replacements = asked(&[("n1", false), ("n2", false), ("n3", false)]);
    assert_eq!(replacements.len(), 1);
    assert_eq!(replacements[0]["metadata"]["labels"]["quorate.dev/member"], "main-1");
    assert_eq!(replacements[0]["spec"]["strategy"], "AddFirst");
    assert!(replacements[0].to_string().contains("it runs on the node n1 with main-0"), "{replacements:?}");
    assert!(asked(&[("n1", false), ("n2", false)]).is_empty(), "n2 would be shared then");
    assert!(asked(&[("n1", false), ("n2", false), ("n3", true)]).is_empty(), "n3 is cordoned");
}

#[test]
fn a_member_that_shares_a_node_moves_only_to_a_better_node_and_is_tried_once_a_day() {
    let mut found = crowded(&[("n1", false), ("n2", false), ("n3", false)]);
    let (desired, _, first) = of(found.clone());
    let mut replacement = created(&first, ObjectKind::EtcdMemberReplacement)[0].clone();
    replacement["status"] = json!({"phase": "Running", "member": "main-1", "memberID": MemberId(1).to_string(),
        "strategy": "AddFirst", "volume": "New"});
    found.objects.replacements = vec![Replacement::of(&serde_json::from_value(replacement.clone()).unwrap())];
    found.record.next_serial = 4;
    found
        .volumes
        .insert("main-3".to_owned(), Volume { replaces: Some(MemberId(1)), ..volume("main-3", None) });
    let places =
        quorate_plan::observed::topology::full(Inputs { desired: &desired, observed: &found }, "main-1");
    assert_eq!(places.nodes.iter().collect::<Vec<_>>(), ["n1", "n2"]);
    found.volumes.remove("main-3");
    replacement["status"]["phase"] = "Failed".into();
    found.objects.replacements = vec![Replacement::of(&serde_json::from_value(replacement).unwrap())];
    assert!(created(&plan(&desired, &found), ObjectKind::EtcdMemberReplacement).is_empty());
    found.now += jiff::SignedDuration::from_hours(25);
    assert_eq!(created(&plan(&desired, &found), ObjectKind::EtcdMemberReplacement).len(), 1);
}

#[test]
fn a_volume_is_kept_when_the_user_removes_its_deletion_time() {
    let mut found = healthy();
    let hash = quorate_etcd::hash::KeyHash::of_keys(7);
    found.comparison.hashes = Some(found.record.members.values().map(|id| (*id, hash)).collect());
    found.record.next_serial = 4;
    let identity = Some((quorate_etcd::ClusterId(0xc1), MemberId(77)));
    let delete_after = found.now.checked_sub(jiff::SignedDuration::from_hours(1)).ok();
    let retired =
        Volume { state: VolumeState::Retired, owned: true, delete_after, ..volume("main-3", identity) };
    let desired = desired(&json!({}), &json!({"storage": {"size": "8Gi", "onDelete": "Delete"}}));
    let mut of = |volume: Volume| {
        found.volumes.insert("main-3".to_owned(), volume);
        plan(&desired, &found)
    };
    assert!(
        matches!(of(retired.clone()).step, Some(Step::DeleteVolume(precondition, _)) if precondition.name == "main-3")
    );
    let relabelled = of(Volume { owned: false, ..retired.clone() });
    let said = &finding(&relabelled, ClusterReason::VolumeRetired).message;
    assert!(said.contains("because the time in its annotation"), "{said}");
    let kept = of(Volume { delete_after: None, ..retired });
    assert!(
        kept.step.is_none() && !written(&kept).contains(&"PersistentVolumeClaim main-3".to_owned()),
        "{kept:?}"
    );
    let left = of(Volume { state: VolumeState::Member, delete_after: None, ..volume("main-3", identity) });
    assert!(written(&left).contains(&"PersistentVolumeClaim main-3".to_owned()), "{left:?}");
}

/// The replacement had begun before the operator saw the deletion; it would never finish.
#[test]
fn a_replacement_ends_with_the_deletion_of_its_cluster() {
    let mut found = healthy();
    let replacement = json!({
        "metadata": {"name": "late", "namespace": "test", "uid": "u", "resourceVersion": "1"},
        "spec": {"clusterRef": {"name": "main"}, "member": "main-0"},
        "status": {"phase": "Running", "step": "AddLearner", "member": "main-0"},
    });
    found.objects.replacements = vec![Replacement::of(&serde_json::from_value(replacement).unwrap())];
    let mut desired = desired(&json!({}), &json!({}));
    desired.deleting = true;
    let plan = plan(&desired, &found);
    let reported = &plan.replacements[0].status;
    assert_eq!(reported.phase, Some(Phase::Failed));
    assert!(reported.message.as_ref().unwrap().contains("is being deleted"), "{reported:?}");
    assert!(plan.step.is_none() && plan.ensure.is_empty(), "{plan:?}");
}

/// The phase of a replacement while main-1 answers late: at the first pass, at the second, and after 30 seconds.
fn phases_while_one_is_late(member: &str, strategy: &str) -> [Option<Phase>; 3] {
    let replacement = json!({
        "apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdMemberReplacement", "metadata": {"name": "new"},
        "spec": {"clusterRef": {"name": "main"}, "member": member, "strategy": strategy},
    });
    let mut found = healthy();
    found.objects.replacements = vec![Replacement::of(&serde_json::from_value(replacement).unwrap())];
    found.survey.insert("main-1".to_owned(), Err(MemberError::other("no answer within 3s")));
    let desired = desired(&json!({}), &json!({}));
    let phase = |found: &Observed| plan(&desired, found).replacements[0].status.phase;
    let first = phase(&found);
    found.record.unhealthy_since.insert("main-1".to_owned(), found.now);
    let second = phase(&found);
    found.now += jiff::SignedDuration::from_secs(30);
    [first, second, phase(&found)]
}

#[test]
fn a_member_that_answers_late_is_not_removed_before_another_has_joined() {
    let phases = phases_while_one_is_late("main-1", "Auto");
    assert_eq!(phases, [Phase::Pending, Phase::Pending, Phase::Running].map(Some));
}

#[test]
fn a_replacement_is_not_rejected_at_once_because_another_member_answers_late() {
    let phases = phases_while_one_is_late("main-0", "RemoveFirst");
    assert_eq!(phases, [Phase::Pending, Phase::Pending, Phase::Rejected].map(Some));
}

/// If a node cannot mount the guard's image, the operator re-creates the Pod with a copy of the guard. Other failures
/// must not cause that.
#[test]
fn a_guard_that_cannot_be_mounted_is_distinguished_from_other_failures() {
    let lacks = |image: Value, state: Value, last: Value| {
        let mount = json!({"name": "guard-image", "mountPath": "/guard"});
        let pod = json!({
            "metadata": {"name": "main-0"},
            "spec": {
                "containers": [{"name": "etcd", "volumeMounts": [mount]}],
                "volumes": [{"name": "guard-image", "image": image}],
            },
            "status": {"containerStatuses": [{
                "name": "etcd", "ready": false, "restartCount": 0, "image": "", "imageID": "", "state": state, "lastState": last,
            }]},
        });
        MemberPod::of(&serde_json::from_value(pod).unwrap(), Timestamp::UNIX_EPOCH).lacks_guard
    };
    let waits = |reason: &str, message: &str| json!({"waiting": {"reason": reason, "message": message}});
    let ended = |reason: &str, message: &str| json!({"terminated": {"reason": reason, "message": message, "exitCode": 128}});
    let (mounted, backs_off) = (json!({"reference": "quorate:1"}), waits("CrashLoopBackOff", "back-off 10s"));
    let cases = [
        (waits("CreateContainerError", "ImageVolumeMountFailed: no such snapshotter"), json!({}), true),
        (waits("ImagePullBackOff", "Back-off pulling image \"quorate:1\""), json!({}), true),
        (
            backs_off.clone(),
            ended("StartError", "exec: \"/guard/usr/local/bin/quorate-guard\": permission denied"),
            true,
        ),
        (waits("ImagePullBackOff", "Back-off pulling image \"etcd:v3.6.16\""), json!({}), false),
        (waits("CreateContainerError", "failed to reserve container name"), json!({}), false),
        (backs_off, ended("Error", "{\"message\": \"/guard\"}"), false),
        (json!({"running": {}}), ended("StartError", "/guard"), false),
    ];
    for (state, last, expected) in cases {
        assert_eq!(lacks(mounted.clone(), state.clone(), last.clone()), expected, "{state} {last}");
        assert!(!lacks(Value::Null, state, last), "this Pod has a copy of the guard");
    }
}

/// With cipher suites that its peers lack, etcd runs and never answers.
#[test]
fn a_member_that_runs_but_cannot_join_gets_the_corrected_spec() {
    let is_recreated = |spec: &Value, seconds: i64| {
        let mut found = healthy();
        let silent = MemberPod {
            ready: false,
            running_since: Some(found.now - jiff::SignedDuration::from_secs(seconds)),
            template: Some(template_hash(&desired(&json!({}), spec))),
            ..quorate_fixtures::pod("main-2")
        };
        found.pods.insert("main-2".to_owned(), silent);
        found.survey.insert("main-2".to_owned(), Err(MemberError::other("no answer within 3s")));
        matches!(of(found).2.step, Some(Step::DeletePod(precondition)) if precondition.name == "main-2")
    };
    let older = json!({"logLevel": "Warn"});
    assert!(is_recreated(&older, 90));
    assert!(!is_recreated(&older, 10), "it may still come up");
    assert!(!is_recreated(&json!({}), 90), "a new Pod would be the same");
}

#[test]
fn only_a_retired_volume_has_the_label_by_which_users_delete_volumes() {
    let (desired, volume) = (desired(&json!({}), &json!({})), volume("main-3", None));
    let labels = [VolumeState::Joining, VolumeState::Member, VolumeState::Retired].map(|state| {
        let manifest =
            record(&desired, "main-3", &volume, &VolumeRecord { state, ..VolumeRecord::of(&volume) });
        manifest["metadata"]["labels"]["quorate.dev/state"].clone()
    });
    assert_eq!(labels, [Value::Null, Value::Null, json!("retired")]);
}

#[test]
fn adopted_members_raise_no_alarm_while_they_start() {
    let desired =
        desired(&json!({"quorate.dev/adopt": EARLIER_UID}), &json!({"tls": {"mode": "OperatorManaged"}}));
    let mut found = Observed { credentials: Credentials::default(), ..healthy() };
    found.survey.clear();
    found.pods.values_mut().for_each(|pod| pod.owner_uid = Some(EARLIER_UID.to_owned()));
    let findings = plan(&desired, &found).findings;
    let mut reported = EtcdClusterStatus::default();
    for (second, reason) in
        [(0, "Recovering"), (119, "Recovering"), (120, "Unreachable"), (121, "Unreachable")]
    {
        reported = status(&reported, &desired, &found, &findings, Timestamp::from_second(second).unwrap());
        assert_eq!(reported.reason.as_deref(), Some(reason), "after {second} s: {findings:?}");
    }
}

#[test]
fn the_summary_of_a_lost_quorum_names_a_refusal_or_the_memory() {
    let (desired, mut found, _) = of(healthy());
    found.survey.clear();
    for pod in found.pods.values_mut() {
        (pod.ready, pod.out_of_memory, pod.ended_recently) = (false, true, true);
    }
    let summary = |findings: &[Finding]| {
        status(&EtcdClusterStatus::default(), &desired, &found, findings, Timestamp::UNIX_EPOCH)
            .summary
            .unwrap()
    };
    let lost = "QuorumLost: 0 of 3 members answer; quorum is 2";
    assert_eq!(summary(&[]), format!("{lost}, and etcd needs more memory."));
    let refused = Finding::refused(&desired, "main-0", "exceeded quota: team", "Raise it.");
    assert_eq!(summary(&[refused]), format!("{lost}, and Kubernetes refuses a write: exceeded quota: team."));
}
