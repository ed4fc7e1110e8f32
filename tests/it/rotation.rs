//! Certificates over time, with real keys and a simulated clock: which members accept each other in every stage of a
//! replacement of the certificate authorities, when the next stage begins, and which members are restarted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use quorate::api::EtcdCluster;
use quorate::api::cluster::{BootstrapStatus, EtcdClusterStatus};
use quorate_etcd::error::MemberError;
use quorate_etcd::survey::{Answer, ListedMember};
use quorate_etcd::users::{AuthChange, REVOCATION};
use quorate_etcd::{ClusterId, MemberId};
use quorate_fixtures::answer;
use quorate_operator::cluster::apply::issue::{
    change_authority, issue_authority, issue_client, issue_leaf, issue_old_client, revocation_list,
};
use quorate_plan::actions::{Ensure, Step};
use quorate_plan::desired::{Desired, settings};
use quorate_plan::installation::Installation;
use quorate_plan::observed::Observed;
use quorate_plan::observed::member_pod::MemberPod;
use quorate_plan::observed::member_volume::Volume;
use quorate_plan::rules::plan;
use quorate_plan::status::status;
use quorate_plan::tls::credentials;
use quorate_plan::tls::credentials::{
    CertificateAuthority, ClientCa, Credentials, Leaf, LeafState, Presented, RotationStage, SecretState,
};
use quorate_plan::tls::revocation::{Holder, Ledger};
use quorate_plan::tls::rotation::{RotationStep, due};
use quorate_plan::users::secret::of_former_ca;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use serde_json::{Value, json};

const MEMBERS: [&str; 3] = ["main-0", "main-1", "main-2"];

fn desired(annotations: &Value, spec: &Value) -> Desired {
    let object = json!({
        "apiVersion": "quorate.dev/v1alpha1",
        "kind": "EtcdCluster",
        "metadata": {"name": "main", "namespace": "test", "uid": "uid", "annotations": annotations},
        "spec": spec,
    });
    let object: EtcdCluster = serde_json::from_value(object).unwrap();
    Desired::of(&object, &Installation::of("quorate:test")).unwrap()
}

fn hours(count: i64) -> SignedDuration {
    SignedDuration::from_hours(count)
}

fn start() -> Timestamp {
    "2026-11-21T12:00:00Z".parse().unwrap()
}

fn secret(fields: &BTreeMap<String, String>) -> Secret {
    let data = fields.iter().map(|(name, value)| (name.clone(), ByteString(value.clone().into_bytes())));
    Secret { data: Some(data.collect()), ..Secret::default() }
}

/// A cluster's Secrets after the operator's writes.
struct Secrets {
    desired: Desired,
    now: Timestamp,
    authority: BTreeMap<String, String>,
    leafs: BTreeMap<String, BTreeMap<String, String>>,
}

impl Secrets {
    fn new(annotations: &Value, spec: &Value) -> Self {
        let desired = desired(annotations, spec);
        let authority = issue_authority(&desired, start()).unwrap();
        let mut secrets = Self { desired, now: start(), authority, leafs: BTreeMap::new() };
        secrets.renew();
        secrets
    }

    fn members() -> Vec<String> {
        MEMBERS.iter().map(|name| (*name).to_owned()).collect()
    }

    fn read(&self) -> CertificateAuthority {
        match credentials::authority(Some(&secret(&self.authority))) {
            SecretState::Usable(authority) => authority,
            SecretState::Damaged(why) => panic!("the authorities' Secret is damaged: {why}"),
            SecretState::Missing => panic!("there is no Secret of the authorities"),
        }
    }

    fn leaf_state(&self, leaf: &Leaf) -> Option<LeafState> {
        let fields = self.leafs.get(&leaf.secret)?;
        let before = self.desired.lifetimes.renew_before;
        Some(credentials::leaf(leaf, &secret(fields), &self.read(), before, self.now))
    }

    /// Issues every leaf certificate that is due. Returns their number.
    fn renew(&mut self) -> usize {
        let authority = self.read();
        let mut made = 0;
        for leaf in credentials::wanted(&self.desired, &Self::members()) {
            if !matches!(self.leaf_state(&leaf), Some(LeafState::Good(_))) {
                let fields = issue_leaf(&self.desired, &leaf, &authority, self.now).unwrap();
                self.leafs.insert(leaf.secret.clone(), fields);
                made += 1;
            }
        }
        made
    }

    fn change(&mut self, change: &RotationStep) {
        let fields = change_authority(&self.desired, &self.read(), change, self.now).unwrap();
        for (name, value) in fields {
            match value {
                Some(value) => drop(self.authority.insert(name, value)),
                None => drop(self.authority.remove(&name)),
            }
        }
    }

    fn credentials(&self, seen: Presented) -> Credentials {
        let wanted = credentials::wanted(&self.desired, &Self::members());
        let states = wanted.iter().filter_map(|leaf| Some((leaf.secret.clone(), self.leaf_state(leaf)?)));
        Credentials {
            authority: SecretState::Usable(self.read()),
            leafs: states.collect(),
            read_at: self.now,
            presented: Self::members().into_iter().map(|member| (member, seen)).collect(),
            ..Credentials::default()
        }
    }

    fn due(&self, seen: Presented) -> Option<RotationStep> {
        due(&self.desired, &self.credentials(seen), &Self::members())
    }

    /// The files that a member has mounted.
    fn files(&self) -> BTreeMap<String, String> {
        self.leafs["main-0-tls"].clone()
    }
}

fn seen(current: bool, accepts_old: Option<bool>) -> Presented {
    Presented { current, accepts_old }
}

/// Whether a server that trusts `trust` accepts a client with this chain. etcd's server checks it in the same way.
fn accepts(trust: &str, chain: &str, now: Timestamp) -> bool {
    let mut roots = RootCertStore::empty();
    for root in CertificateDer::pem_slice_iter(trust.as_bytes()) {
        roots.add(root.unwrap()).unwrap();
    }
    let provider = Arc::new(quorate_client::credentials::tls_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
    let chain: Vec<CertificateDer<'_>> =
        CertificateDer::pem_slice_iter(chain.as_bytes()).map(Result::unwrap).collect();
    let (leaf, rest) = chain.split_first().unwrap();
    let now = std::time::Duration::from_secs(now.as_second().try_into().unwrap());
    verifier.verify_client_cert(leaf, rest, UnixTime::since_unix_epoch(now)).is_ok()
}

/// For clients that connect through a load balancer or by a DNS name of their own.
#[test]
fn additional_names_are_in_the_server_certificates() {
    let names: Vec<String> =
        ["etcd.example.org", "*.example.net", "192.0.2.7", "2001:db8::7"].map(str::to_owned).into();
    let secrets = Secrets::new(&json!({}), &json!({"access": {"names": names}}));
    let member = secret(&secrets.files());
    assert_eq!(credentials::lacking_name(&member, &names), None);
    let lacking = credentials::lacking_name(&member, &["192.0.2.8".to_owned()]);
    assert_eq!(lacking.as_deref(), Some("it lacks the name 192.0.2.8"));
}

#[test]
fn members_accept_each_other_even_if_their_certificates_are_one_stage_behind() {
    let mut secrets = Secrets::new(&json!({"quorate.dev/rotate-authority": "1"}), &json!({}));
    // A member's mounted files, and the ones that its process read at its start, may each be older than the Secret.
    let mut moments = vec![secrets.files()];
    let rotate = secrets.due(seen(false, None)).unwrap();
    secrets.change(&rotate);
    secrets.renew();
    moments.push(secrets.files());
    secrets.now += hours(24 * 30);
    secrets.change(&RotationStep::Retire);
    secrets.renew();
    moments.push(secrets.files());
    secrets.change(&RotationStep::Forget);
    secrets.renew();
    moments.push(secrets.files());
    for (at, pair) in moments.windows(2).enumerate() {
        let now = secrets.now;
        for (one, other) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
            for (trust, leaf) in [("client-ca.crt", "server.crt"), ("peer-ca.crt", "peer.crt")] {
                // While the authorities overlap, files trust both; before `retiring` begins, every member serves the
                // new leaf certificates.
                let accepted = accepts(&pair[one][trust], &pair[other][leaf], now);
                assert!(accepted, "{at}: a member with the {trust} of {one} refuses the {leaf} of {other}");
            }
        }
    }
    // A process that was not restarted trusts the files of the last stage. A process with the latest files trusts the
    // leaf certificates of the overlap.
    assert!(accepts(&moments[0]["peer-ca.crt"], &moments[2]["peer.crt"], secrets.now));
    assert!(accepts(&moments[2]["peer-ca.crt"], &moments[1]["peer.crt"], secrets.now));
    // In the end the old authority is no longer trusted, which is the purpose of the replacement.
    assert!(!accepts(&moments[2]["client-ca.crt"], &moments[0]["server.crt"], secrets.now));
    assert!(!accepts(&moments[2]["client-ca.crt"], &moments[2]["peer.crt"], secrets.now));
}

#[test]
fn each_stage_waits_for_its_conditions() {
    let mut secrets = Secrets::new(&json!({"quorate.dev/rotate-authority": "why not"}), &json!({}));
    let current = seen(true, None);
    let Some(RotationStep::Rotate { request, .. }) = secrets.due(current) else { panic!("nothing is due") };
    assert_eq!(request.as_deref(), Some("why not"));
    secrets.change(&secrets.due(current).unwrap());
    secrets.now += hours(24 * 31);
    assert_eq!(secrets.due(current), None, "leafs of the old authority are still in Secrets");
    assert_eq!(secrets.renew(), 5);
    assert_eq!(secrets.due(seen(false, None)), None, "no member was seen to serve the new leafs");
    secrets.now -= hours(24 * 2);
    assert_eq!(secrets.due(current), None, "applications had no time to take the new client certificate");
    secrets.now += hours(24 * 2);
    assert_eq!(secrets.due(current), Some(RotationStep::Retire));
    secrets.change(&RotationStep::Retire);
    secrets.renew();
    for not_yet in [seen(true, Some(true)), seen(true, None), seen(false, Some(false))] {
        assert_eq!(secrets.due(not_yet), None, "{not_yet:?} is not enough to forget the old authority");
    }
    let done = seen(true, Some(false));
    assert_eq!(secrets.due(done), Some(RotationStep::Forget));
    secrets.change(&RotationStep::Forget);
    assert_eq!(secrets.renew(), 0, "no further certificate is renewed");
    assert_eq!(secrets.read().handled_request.as_deref(), Some("why not"));
    assert_eq!(secrets.due(done), None, "the same request is not handled twice");
    assert!(!secrets.authority.keys().any(|name| name.contains("old") || name.contains("cross")));
}

#[test]
fn authorities_and_leaf_certificates_are_renewed_before_they_expire() {
    let mut secrets = Secrets::new(&json!({}), &json!({}));
    secrets.now += hours(24 * 334);
    assert_eq!(secrets.renew(), 0);
    secrets.now += hours(24 * 2);
    assert_eq!(secrets.renew(), 5, "30 days before their end leaf certificates are renewed");
    assert_eq!(secrets.due(seen(true, None)), None);
    secrets.now = start() + hours(24 * (3650 - 89));
    assert_eq!(secrets.renew(), 5);
    // A leaf certificate that ends together with its authority is not renewed again and again.
    assert_eq!(secrets.renew(), 0);
    secrets.now += hours(24 * 60);
    assert_eq!(secrets.renew(), 0);
    assert!(matches!(secrets.due(seen(true, None)), Some(RotationStep::Rotate { request: None, .. })));
}

#[test]
fn a_second_replacement_of_the_authorities_works_like_the_first() {
    let mut secrets = Secrets::new(&json!({"quorate.dev/rotate-authority": "1"}), &json!({}));
    for request in ["1", "2"] {
        secrets.desired.rotation_request = Some(request.to_owned());
        let before = secrets.files();
        secrets.change(&secrets.due(seen(true, None)).unwrap());
        secrets.renew();
        let after = secrets.files();
        assert!(accepts(&before["client-ca.crt"], &after["server.crt"], secrets.now));
        assert!(accepts(&after["client-ca.crt"], &before["server.crt"], secrets.now));
        secrets.now += hours(24 * 31);
        secrets.change(&RotationStep::Retire);
        secrets.change(&RotationStep::Forget);
        secrets.renew();
    }
}

#[test]
fn the_probe_is_accepted_only_by_members_that_trust_the_old_authority() {
    let mut secrets = Secrets::new(&json!({"quorate.dev/rotate-authority": "1"}), &json!({}));
    let old = secrets.files();
    secrets.change(&secrets.due(seen(true, None)).unwrap());
    secrets.renew();
    let probe = issue_old_client(&secrets.read(), secrets.now).unwrap().unwrap();
    let chain = String::from_utf8(probe.certificate).unwrap();
    assert!(accepts(&old["client-ca.crt"], &chain, secrets.now));
    assert!(accepts(&secrets.files()["client-ca.crt"], &chain, secrets.now));
    secrets.change(&RotationStep::Retire);
    secrets.renew();
    assert!(!accepts(&secrets.files()["client-ca.crt"], &chain, secrets.now));
}

#[test]
fn an_invalid_secret_of_the_authorities_is_reported_with_the_reason() {
    let mut secrets = Secrets::new(&json!({"quorate.dev/rotate-authority": "1"}), &json!({}));
    secrets.change(&secrets.due(seen(true, None)).unwrap());
    let why = |name: &str, value: Option<&str>| {
        let mut fields = secrets.authority.clone();
        fields.remove(name);
        fields.extend(value.map(|value| (name.to_owned(), value.to_owned())));
        match credentials::authority(Some(&secret(&fields))) {
            SecretState::Damaged(why) => why,
            SecretState::Usable(_) | SecretState::Missing => panic!("the wrong field {name} is accepted"),
        }
    };
    assert_eq!(why("stage", Some("nonsense")), "the stage nonsense is unknown");
    assert_eq!(why("since", Some("yesterday")), "since yesterday is not a time");
    assert_eq!(why("peer-ca-cross.crt", None), "peer-ca-cross.crt is missing");
    let foreign = secrets.authority["client-ca.crt"].clone();
    assert_eq!(
        why("peer-ca-cross.crt", Some(&foreign)),
        "peer-ca-cross.crt is not signed by the cluster's CA"
    );
}

/// Three recorded members that serve, in the last stage of a replacement.
fn retiring(secrets: &Secrets, accept_old: [bool; 3]) -> Observed {
    let mut observed = quorate_fixtures::nothing();
    observed.record.cluster_id = Some(ClusterId(1));
    observed.record.bootstrap = Some(BootstrapStatus::default());
    observed.record.next_serial = 3;
    observed.credentials = secrets.credentials(seen(true, Some(false)));
    let list = MEMBERS.iter().zip(0..).map(|(name, id)| ListedMember {
        id: MemberId(id),
        name: (*name).to_owned(),
        peer_urls: vec![secrets.desired.peer_url(name)],
        client_urls: Vec::new(),
        learner: false,
    });
    let list: Vec<ListedMember> = list.collect();
    for ((name, id), accepts_old) in MEMBERS.iter().zip(0..).zip(accept_old) {
        let name = (*name).to_owned();
        observed.credentials.presented.insert(name.clone(), seen(true, Some(accepts_old)));
        observed.record.members.insert(name.clone(), MemberId(id));
        let answer = Answer { cluster_id: ClusterId(1), ..answer(id, &list) };
        observed.survey.insert(name.clone(), Ok(answer));
        let pod = MemberPod {
            uid: format!("pod-{name}"),
            resource_version: "9".to_owned(),
            owner_uid: Some("uid".to_owned()),
            phase: "Running".to_owned(),
            running: true,
            ready: true,
            ran: true,
            voter_label: true,
            in_budget: true,
            settings: Some(settings::hash(&secrets.desired)),
            ..MemberPod::default()
        };
        observed.pods.insert(name.clone(), pod);
        let identity = Some((ClusterId(1), MemberId(id)));
        let volume =
            Volume { cluster_uid: Some("uid".to_owned()), ..quorate_fixtures::volume(&name, identity) };
        observed.volumes.insert(name, volume);
    }
    settle(secrets, &mut observed);
    observed
}

/// Creates the objects that the planner would create first.
fn settle(secrets: &Secrets, observed: &mut Observed) {
    for ensure in plan(&secrets.desired, observed).ensure {
        if let Ensure::Apply { kind, manifest } | Ensure::Create { kind, manifest } = ensure {
            let name = manifest["metadata"]["name"].as_str().unwrap().to_owned();
            observed.objects.children.insert((kind, name), manifest);
        }
    }
}

fn in_retiring() -> Secrets {
    let mut secrets = Secrets::new(&json!({"quorate.dev/rotate-authority": "1"}), &json!({}));
    secrets.change(&secrets.due(seen(true, None)).unwrap());
    secrets.renew();
    secrets.now += hours(24 * 31);
    secrets.change(&RotationStep::Retire);
    secrets.renew();
    assert_eq!(secrets.read().stage, RotationStage::Retiring);
    secrets
}

fn restarted(secrets: &Secrets, observed: &Observed) -> Option<String> {
    match plan(&secrets.desired, observed).step {
        Some(Step::Restart(precondition) | Step::Stop(precondition)) => Some(precondition.name),
        Some(Step::Change(change)) => Some(format!("{} hands over", change.via)),
        Some(
            Step::DeletePod(_)
            | Step::DeleteVolume(..)
            | Step::Drain { .. }
            | Step::Defragment(_)
            | Step::Resign { .. },
        )
        | None => None,
    }
}

#[test]
fn members_that_trust_the_old_authority_are_restarted_one_at_a_time_the_leader_last() {
    let secrets = in_retiring();
    let next = |accept_old| restarted(&secrets, &retiring(&secrets, accept_old));
    assert_eq!(next([true, true, true]).as_deref(), Some("main-1"));
    assert_eq!(next([true, false, true]).as_deref(), Some("main-2"));
    assert_eq!(next([true, false, false]).as_deref(), Some("main-0 hands over"));
    assert_eq!(next([false, false, false]), None);
}

/// The restart brings the edit, too, so that is tried first; and the canary Pod needs the roll-out in the status.
#[test]
fn an_edit_that_waits_since_an_upgrade_does_not_keep_the_old_authorities() {
    let secrets = in_retiring();
    let mut observed = retiring(&secrets, [true; 3]);
    for pod in observed.pods.values_mut() {
        pod.settings = Some(format!("before-{}", settings::hash(&secrets.desired)));
    }
    let before = EtcdClusterStatus::default();
    observed.objects.roll_out = status(&before, &secrets.desired, &observed, &[], secrets.now).roll_out;
    assert_eq!(observed.objects.roll_out.as_ref().unwrap().waiting, MEMBERS);
    let plan = plan(&secrets.desired, &observed);
    assert!(plan.ensure.iter().any(|ensure| matches!(ensure, Ensure::CreateCanary { .. })), "{plan:?}");
}

#[test]
fn no_member_is_restarted_while_the_cluster_is_unhealthy() {
    let secrets = in_retiring();
    let mut found = 0;
    // Reading the certificates takes most of the time, and there are only eight healthy clusters.
    let mut healthy = BTreeMap::new();
    for seed in 0..2000 {
        let mut random = StdRng::seed_from_u64(seed);
        let members = [random.random(), random.random(), random.random()];
        let mut observed = healthy.entry(members).or_insert_with(|| retiring(&secrets, members)).clone();
        let before = restarted(&secrets, &observed);
        let name = MEMBERS[random.random_range(0..3)].to_owned();
        let pod = observed.pods.get_mut(&name).unwrap();
        match random.random_range(0..9) {
            0 => pod.ready = false,
            1 => pod.deleting = true,
            2 => pod.voter_label = false,
            3 => drop(observed.survey.insert(name, Err(MemberError::other("no answer within 3s")))),
            4 => drop(observed.survey.remove(&name)),
            5 => drop(observed.pods.remove(&name)),
            6 => observed.survey.get_mut(&name).unwrap().as_mut().unwrap().quorum = None,
            7 => drop(observed.record.members.remove(&name)),
            _ => observed.credentials.leafs.clear(),
        }
        assert_eq!(restarted(&secrets, &observed), None, "seed {seed}");
        found += usize::from(before.is_some());
    }
    assert!(found > 1000, "only {found} pictures had a member to restart");
}

#[test]
fn a_pod_older_than_its_certificates_is_touched_once() {
    let mut secrets = Secrets::new(&json!({}), &json!({}));
    secrets.now += hours(24 * 336);
    secrets.renew();
    let mut observed = retiring(&secrets, [false; 3]);
    let stored = credentials::stored(&secret(&secrets.leafs["main-1-tls"])).unwrap();
    observed.credentials.stored.insert("main-1".to_owned(), stored.clone());
    observed.pods.get_mut("main-1").unwrap().created = Some(start());
    let touches = |observed: &Observed| {
        let plan = plan(&secrets.desired, observed);
        plan.ensure.iter().filter(|ensure| matches!(ensure, Ensure::Annotate { .. })).count()
    };
    assert_eq!(touches(&observed), 1);
    observed.pods.get_mut("main-1").unwrap().certificates = Some(stored.version);
    assert_eq!(touches(&observed), 0);
    let pod = observed.pods.get_mut("main-1").unwrap();
    (pod.certificates, pod.created) = (None, Some(secrets.now + hours(1)));
    assert_eq!(touches(&observed), 0, "a newer Pod has mounted them");
}

#[test]
fn a_new_cluster_waits_for_the_kept_ca_and_a_running_one_reports_another() {
    let desired = desired(&json!({}), &json!({"tls": {"caSecretRef": {"name": "kept"}}}));
    let [own, other] = [(); 2].map(|()| issue_authority(&desired, start()).unwrap());
    let kept = |certificate: &String, key: &String, until| {
        let fields = [("tls.crt".to_owned(), certificate.clone()), ("tls.key".to_owned(), key.clone())];
        credentials::kept_ca(Some(&secret(&fields.into())), until)
    };
    let of = |ca: &BTreeMap<String, String>| kept(&ca["client-ca.crt"], &ca["client-ca.key"], start());
    let planned = |kept_ca, authority| {
        let mut observed = quorate_fixtures::nothing();
        observed.credentials =
            Credentials { kept_ca: Some(kept_ca), authority, read_at: start(), ..Credentials::default() };
        observed
            .record
            .bootstrap
            .get_or_insert_with(|| BootstrapStatus { serials: vec![0], ..BootstrapStatus::default() });
        let plan = plan(&desired, &observed);
        let about = plan.findings.into_iter().find(|finding| finding.message.contains("caSecretRef"));
        (plan.ensure.contains(&Ensure::Authority), about.map(|finding| finding.stalled))
    };
    let new = |kept_ca| planned(kept_ca, SecretState::Missing);
    assert_eq!(new(SecretState::Missing), (false, Some(false)));
    assert_eq!(new(kept(&own["client-ca.crt"], &other["client-ca.key"], start())), (false, Some(true)));
    let too_short = kept(&own["client-ca.crt"], &own["client-ca.key"], start() + hours(100_000));
    assert_eq!(new(too_short), (false, Some(true)));
    assert_eq!(new(of(&own)), (true, None));
    let running = |kept_ca| planned(kept_ca, credentials::authority(Some(&secret(&own)))).1;
    assert_eq!([running(of(&own)), running(of(&other))], [None, Some(false)]);
    // The CAs above it are not trusted.
    let chain = own["client-ca.crt"].clone() + &other["client-ca.crt"];
    assert!(kept(&chain, &own["client-ca.key"], start()) == of(&own));
}

fn client_certificate(ca: &ClientCa) -> String {
    issue_client(ca, None, "shop/app", hours(24), start()).unwrap().remove("tls.crt").unwrap()
}

fn client_ca() -> ClientCa {
    let fields = issue_authority(&desired(&json!({}), &json!({})), start()).unwrap();
    let SecretState::Usable(authority) = credentials::authority(Some(&secret(&fields))) else {
        panic!("no CA")
    };
    ClientCa::of(&authority)
}

#[test]
fn only_a_certificate_of_another_ca_waits_for_the_members_answer() {
    let spec = json!({"clusterRef": {"name": "main"}, "permissions": [], "password": true});
    let user = json!({"metadata": {"namespace": "shop", "name": "app"}, "spec": spec});
    let (user, other) = (serde_json::from_value(user).unwrap(), client_ca());
    let ca = ClientCa { chain: client_ca().trust, ..client_ca() };
    let mut fields = issue_client(&ca, None, "a unit of the user's choice", hours(24), start()).unwrap();
    fields.insert("password".to_owned(), "p".repeat(32));
    let kept = |ca: &ClientCa, now| of_former_ca(ca, &user, &secret(&fields), now);
    assert_eq!(kept(&ClientCa { trust: other.trust.clone(), ..ca.clone() }, start()), None);
    let held = kept(&other, start()).unwrap();
    assert_eq!([&held["tls.crt"], &held["ca.crt"]], [&fields["tls.crt"], &other.trust]);
    assert_eq!(kept(&other, start() + hours(25)), None, "it has expired");
    assert!(ca.is_current(&fields, hours(1), start()));
    for (chain, is_current) in [(other.trust, false), (String::new(), true)] {
        let with_the_same_key = ClientCa { chain, ..ca.clone() };
        assert!(kept(&with_the_same_key, start()).is_some());
        assert_eq!(with_the_same_key.is_current(&fields, hours(1), start()), is_current);
    }
}

#[test]
fn a_certificate_is_revoked_with_its_holder_and_stays_so_until_it_expires() {
    let user = |uid: &str, request: Option<&str>| -> quorate::api::EtcdUser {
        let annotations: BTreeMap<_, _> =
            request.map(|request| ("quorate.dev/revoke", request)).into_iter().collect();
        let metadata = json!({"namespace": "shop", "name": "app", "uid": uid, "annotations": annotations});
        serde_json::from_value(
            json!({"metadata": metadata, "spec": {"clusterRef": {"name": "main"}, "permissions": []}}),
        )
        .unwrap()
    };
    let (ca, mut recorded) = (client_ca(), Ledger::default());
    let [own, mirrors] = [(); 2].map(|()| client_certificate(&ca));
    recorded.record(&Holder::user(&user("u1", Some("1"))), &own);
    recorded.record(&Holder::mirror("shop", "dc"), &mirrors);
    for (users, is_kept, is_revoked) in [
        (vec![user("u1", Some("1"))], false, false),
        (vec![user("u1", None)], false, false),
        (vec![user("u1", Some("2"))], false, true),
        (vec![user("u2", Some("1"))], false, true),
        (vec![], false, true),
        (vec![], true, false),
    ] {
        let mut ledger = recorded.clone();
        ledger.revoke_users(&users, |_| is_kept, start());
        ledger.revoke_users(&[user("u1", Some("1"))], |_| false, start());
        ledger.revoke_mirrors(Some(&"other, shop".to_owned()), start());
        assert_eq!([ledger.is_revoked(&own), ledger.is_revoked(&mirrors)], [is_revoked, false], "{users:?}");
    }
    recorded.revoke_mirrors(None, start());
    assert_eq!([recorded.is_revoked(&own), recorded.is_revoked(&mirrors)], [false, true]);
    recorded.revoke_mirrors(None, start() + hours(25));
    assert_eq!(json!(recorded), json!({}));
}

#[test]
fn a_namespace_that_fills_the_ledger_gets_no_more_certificates_and_none_is_forgotten() {
    let (ca, mut ledger, long) = (client_ca(), Ledger::default(), "n".repeat(63));
    let mut is_recorded = |holder: &Holder| {
        let certificate = client_certificate(&ca);
        ledger.record(holder, &certificate);
        ledger.revoke_mirrors(None, start());
        ledger.is_revoked(&certificate)
    };
    let greedy = Holder::mirror(&long, &long);
    let count = (0..2700).take_while(|_| is_recorded(&greedy)).count();
    assert!((2000..2700).contains(&count), "{count}");
    assert!(is_recorded(&Holder::mirror("shop", "dc")) && !is_recorded(&greedy));
    assert_eq!(ledger.revoked().count(), count + 1);
    let list = revocation_list(&ledger, Some(&ca.pair), start()).unwrap();
    assert!(json!(ledger).to_string().len() + list.len() < 1_000_000);
}

#[test]
fn the_roles_of_revoked_certificates_revoke_them_in_another_ledger_until_they_expire() {
    let (ca, mut lost) = (client_ca(), Ledger::default());
    let [revoked, valid] = [(); 2].map(|()| client_certificate(&ca));
    lost.record(&Holder::mirror("shop", "dc"), &revoked);
    lost.record(&Holder::mirror("bank", "dc"), &valid);
    lost.revoke_mirrors(Some(&"bank".to_owned()), start());
    let malformed = ["", "xyz/1", "0a", "0a/soon", "0a/99999999999999999", "/1"];
    let mut roles: BTreeSet<String> = malformed.map(|rest| format!("{REVOCATION}{rest}")).into();
    let changes = lost.role_changes(&roles, start());
    let [AuthChange::AddRole(role)] = changes.as_slice() else { panic!("{changes:?}") };
    roles.insert(role.clone());

    let mut recovered = Ledger::default();
    assert!(!recovered.lacks_revocations_of(&roles, start() + hours(25)));
    recovered.unite(&roles, start());
    assert_eq!([recovered.is_revoked(&revoked), recovered.is_revoked(&valid)], [true, false]);
    assert_eq!((recovered.version(), recovered.role_changes(&roles, start())), (lost.version(), Vec::new()));
    assert_eq!(recovered.role_changes(&roles, start() + hours(25)), [AuthChange::DeleteRole(role.clone())]);
}
