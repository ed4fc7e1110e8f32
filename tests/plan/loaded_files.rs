//! What etcd reads only when it starts, the user's CAs and the token key, and the revocation list that it reads for each connection.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use quorate_api::cluster::EtcdClusterStatus;
use quorate_etcd::error::MemberError;
use quorate_etcd::tls_failure::TlsFailure;
use quorate_fixtures::healthy;
use quorate_plan::actions::{Ensure, Step};
use quorate_plan::desired::{Desired, settings};
use quorate_plan::facts::loaded_files::chain_ends;
use quorate_plan::invariants::allowed;
use quorate_plan::kind::ObjectKind;
use quorate_plan::names;
use quorate_plan::observed::{Inputs, Observed};
use quorate_plan::rules::plan;
use quorate_plan::status::status;
use quorate_plan::tls::chains::read_chains;
use quorate_plan::tls::credentials::user_secrets_content;
use quorate_plan::tls::loaded_files::Files;
use quorate_plan::tls::revocation::{CRL_FILE, ISSUED, Ledger};
use quorate_plan::tls::user_certificates::{Use, problems, required};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer, KeyIdMethod,
    KeyPair, RevokedCertParams,
};
use serde_json::json;
use time::OffsetDateTime;

const ALL: [&str; 3] = ["main-0", "main-1", "main-2"];
const NONE: [&str; 0] = [];
const DELETE_ALL: &str = "kubectl -n test delete pod main-0 main-1 main-2";

fn day(number: i64) -> Timestamp {
    "2027-01-01T00:00:00Z".parse::<Timestamp>().unwrap() + SignedDuration::from_hours(24 * number)
}

fn date(number: i64) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp(day(number).as_second()).unwrap()
}

/// The name and key of a CA, which its renewals keep.
struct Ca {
    name: &'static str,
    key: KeyPair,
}

impl Ca {
    fn new(name: &'static str) -> Self {
        Self { name, key: KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap() }
    }

    fn parameters(&self, from_day: i64, to_day: i64) -> CertificateParams {
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name.push(DnType::CommonName, self.name);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        (parameters.not_before, parameters.not_after) = (date(from_day), date(to_day));
        parameters
    }

    fn issuer(&self) -> Issuer<'_, &KeyPair> {
        Issuer::new(self.parameters(0, 1), &self.key)
    }

    fn root(&self, from_day: i64, to_day: i64) -> String {
        self.parameters(from_day, to_day).self_signed(&self.key).unwrap().pem()
    }

    fn signed_by(&self, other: &Self, to_day: i64) -> String {
        self.parameters(-1, to_day).signed_by(&self.key, &other.issuer()).unwrap().pem()
    }

    /// A Secret with a certificate for all uses that is valid until day 1000.
    fn secret(&self, intermediates: &str, trusted: &str) -> Secret {
        let names = ["*.main-peers.test.svc", "*.main-peers.test.svc.cluster.local"].map(str::to_owned);
        let (mut parameters, key) = (
            CertificateParams::new(names).unwrap(),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        );
        parameters.not_after = date(1000);
        let chain = parameters.signed_by(&key, &self.issuer()).unwrap().pem() + intermediates;
        secret(&[("tls.crt", &chain), ("tls.key", &key.serialize_pem()), ("ca.crt", trusted)])
    }

    /// The Secrets `server`, `peer`, `operator` and `client`.
    fn secrets(&self, trusted: &str) -> [Secret; 4] {
        std::array::from_fn(|_| self.secret("", trusted))
    }
}

fn secret(fields: &[(&str, &str)]) -> Secret {
    let data = fields.iter().map(|(name, text)| ((*name).to_owned(), ByteString(text.as_bytes().to_vec())));
    Secret { data: Some(data.collect()), ..Secret::default() }
}

/// Three healthy members that have started on day 0.
struct Cluster {
    desired: Desired,
    observed: Observed,
    secrets: [Secret; 4],
    token_key: &'static str,
}

impl Cluster {
    /// As an earlier release has left it.
    fn without_notes(secrets: [Secret; 4]) -> Self {
        let mut desired = quorate_fixtures::desired(&json!({}), &json!({}));
        let names = json!({"server": "s", "peer": "p", "operator": "o", "client": "c"});
        desired.spec.tls = serde_json::from_value(json!({"mode": "Secrets", "secrets": names})).unwrap();
        desired.spec.auth.jwt = serde_json::from_value(json!({"secretRef": {"name": "jwt"}})).unwrap();
        let mut observed = healthy();
        // The fixture has peer URLs without TLS.
        observed.record.plain_peer_port = Some(2380);
        observed.record = plan(&desired, &observed).record.unwrap_or(observed.record);
        for pod in observed.pods.values_mut() {
            pod.settings = Some(settings::hash(&desired));
            (pod.created, pod.running_since) = (Some(day(0)), Some(day(0)));
        }
        Self { desired, observed, secrets, token_key: "first" }
    }

    fn new(secrets: [Secret; 4]) -> Self {
        let mut cluster = Self::without_notes(secrets);
        cluster.reconcile(day(0) + SignedDuration::from_secs(1));
        cluster
    }

    /// Reads the Secrets and writes the Pods' annotations, as the operator does. Returns how many notes it has written.
    fn reconcile(&mut self, now: Timestamp) -> usize {
        let (desired, observed) = (&self.desired, &mut self.observed);
        let members = ALL.map(str::to_owned);
        let (supplied, secrets) = (required(desired, &members), self.secrets.clone().map(Some));
        (observed.now, observed.credentials.read_at) = (now, now);
        observed.credentials.problems = problems(&supplied, &secrets, desired.lifetimes.renew_before, now);
        let stored = user_secrets_content(self.secrets.iter().take(2), now);
        observed.credentials.stored = members.iter().map(|name| (name.clone(), stored.clone())).collect();
        let files = &mut observed.objects.files;
        files.chains = read_chains(&supplied, &secrets, None);
        files.in_secrets = Files::with_cas(&self.secrets[0], &self.secrets[1]).and_then(|files| {
            files.with_token_key(&secret(&[("jwt-token.pem", self.token_key)]), &desired.uid)
        });
        let mut written = 0;
        for ensure in plan(desired, observed).ensure {
            let Ensure::Annotate { pod, annotation, value, .. } = ensure else { continue };
            if annotation == names::LOADED_FILES {
                observed.pods.get_mut(&pod).unwrap().loaded_files =
                    Some(serde_json::from_str(&value).unwrap());
                written += 1;
            } else if annotation == names::CERTIFICATES {
                observed.pods.get_mut(&pod).unwrap().certificates = Some(value);
            }
        }
        written
    }

    fn restart_container(&mut self, name: &str, now: Timestamp) {
        self.observed.pods.get_mut(name).unwrap().running_since = Some(now);
        self.reconcile(now);
    }

    fn recreate_pod(&mut self, name: &str) {
        self.observed.pods.get_mut(name).unwrap().loaded_files = None;
        self.restart_container(name, self.observed.now);
    }

    fn refuse_handshakes(&mut self, failure: &TlsFailure) {
        self.observed
            .survey
            .values_mut()
            .for_each(|answer| *answer = Err(MemberError::other("transport error")));
        self.observed.members.tls_failures = ALL.map(|name| (name.to_owned(), failure.clone())).into();
    }

    fn status(&self) -> EtcdClusterStatus {
        let findings = plan(&self.desired, &self.observed).findings;
        status(&EtcdClusterStatus::default(), &self.desired, &self.observed, &findings, self.observed.now)
    }

    /// The members that the operator is going to restart.
    fn restarts(&self) -> Vec<String> {
        self.status().roll_out.map_or_default(|roll_out| roll_out.waiting)
    }

    #[track_caller]
    fn assert_condition(&self, type_: &str, reason: &str, words: &str) {
        let condition = self.status().conditions.into_iter().find(|one| one.type_ == type_).unwrap();
        assert!(condition.reason == reason && condition.message.contains(words), "{condition:?}");
    }

    #[track_caller]
    fn assert_certificates(&self, reason: &str, words: &str) {
        self.assert_condition("CertificatesValid", reason, words);
    }

    fn first_end(&self, wanted: Use) -> Option<Timestamp> {
        let ends = chain_ends(Inputs { desired: &self.desired, observed: &self.observed });
        ends.filter(|(use_, _)| *use_ == wanted).map(|(_, end)| end).min()
    }
}

/// A cluster whose members must restart, because the CA that they have loaded expires soon.
pub(crate) fn with_expiring_ca() -> (Desired, Observed) {
    let ca = Ca::new("root");
    let mut cluster = Cluster::new(ca.secrets(&ca.root(-1, 90)));
    cluster.secrets = ca.secrets(&ca.root(10, 180));
    cluster.reconcile(day(61));
    cluster.reconcile(day(62));
    (cluster.desired, cluster.observed)
}

#[test]
fn the_earliest_end_in_a_chain_counts() {
    let (root, intermediate) = (Ca::new("root"), Ca::new("intermediate"));
    let mut cluster = Cluster::new(root.secrets(&root.root(-1, 90)));
    cluster.assert_certificates("Healthy", "valid for more than");
    assert_eq!(cluster.first_end(Use::Operator), Some(day(90)));
    cluster.reconcile(day(70));
    cluster.assert_certificates("CertificateExpiring", "ca.crt of the Secret p expires at 2027-04-01");
    cluster.reconcile(day(90));
    cluster.assert_certificates("CertificateExpired", "Renew it with the same key");
    assert_eq!(cluster.restarts(), NONE);

    let trusted = root.root(-1, 2000);
    let mut secrets = root.secrets(&trusted);
    secrets[0] = intermediate.secret(&intermediate.signed_by(&root, 20), &trusted);
    let cluster = Cluster::new(secrets);
    cluster.assert_certificates("CertificateExpiring", "tls.crt of the Secret s expires at 2027-01-21");
    assert_eq!(
        [Use::Server, Use::Peer].map(|use_| cluster.first_end(use_)),
        [Some(day(20)), Some(day(1000))]
    );
}

#[test]
fn an_expired_ca_that_no_certificate_needs_is_ignored() {
    let ca = Ca::new("root");
    let trusted = [Ca::new("other").root(-9, -1), ca.root(-9, -1), ca.root(-1, 90)].concat();
    Cluster::new(ca.secrets(&trusted)).assert_certificates("Healthy", "");
}

#[test]
fn a_renewed_ca_restarts_each_member_once_when_the_loaded_one_expires_soon() {
    let ca = Ca::new("root");
    let mut cluster = Cluster::new(ca.secrets(&ca.root(-1, 90)));
    cluster.secrets = ca.secrets(&ca.root(10, 180));
    assert_eq!([cluster.reconcile(day(10)), cluster.reconcile(day(11))], [3, 0]);
    assert_eq!(cluster.restarts(), NONE);
    cluster.assert_certificates("Healthy", "");
    assert_eq!(cluster.first_end(Use::Peer), Some(day(90)));

    cluster.reconcile(day(61));
    cluster.assert_certificates("CertificateExpiring", "valid only until 2027-04-01");
    for (done, name) in ALL.into_iter().enumerate() {
        assert_eq!(cluster.restarts(), ALL[done..]);
        cluster.recreate_pod(name);
    }
    assert_eq!(cluster.restarts(), NONE);
    cluster.assert_certificates("Healthy", "");
    assert_eq!(cluster.first_end(Use::Peer), Some(day(180)));
}

#[test]
fn a_ca_that_lives_for_less_than_renew_before_causes_no_loop() {
    let ca = Ca::new("root");
    let mut cluster = Cluster::new(ca.secrets(&ca.root(-1, 3)));
    assert_eq!(cluster.restarts(), NONE);
    cluster.secrets = ca.secrets(&ca.root(1, 4));
    cluster.reconcile(day(1));
    assert_eq!(cluster.restarts(), ALL);
    for name in ALL {
        cluster.recreate_pod(name);
    }
    assert_eq!((cluster.reconcile(day(2)), cluster.restarts().len()), (0, 0));
}

#[test]
fn new_certificates_of_the_same_ca_change_nothing() {
    let ca = Ca::new("root");
    let trusted = ca.root(-1, 20);
    let mut cluster = Cluster::new(ca.secrets(&trusted));
    cluster.secrets = ca.secrets(&trusted);
    assert_eq!((cluster.reconcile(day(1)), cluster.restarts().len()), (0, 0));
}

#[test]
fn a_successor_with_another_key_is_loaded_while_both_are_trusted() {
    let (old, new) = (Ca::new("old"), Ca::new("new"));
    let trusted = old.root(-1, 20);
    let mut cluster = Cluster::new(old.secrets(&trusted));
    let both = trusted + &new.root(1, 900);
    cluster.secrets = old.secrets(&both);
    cluster.reconcile(day(1));
    assert_eq!(cluster.restarts(), ALL);
    for name in ALL {
        cluster.recreate_pod(name);
    }
    cluster.secrets = new.secrets(&both);
    cluster.reconcile(day(2));
    assert_eq!(cluster.restarts(), NONE);
    cluster.assert_certificates("Healthy", "");
}

#[test]
fn a_peer_ca_with_another_key_is_not_rolled_out_and_the_pods_are_named() {
    let (old, new) = (Ca::new("root"), Ca::new("root"));
    let mut cluster = Cluster::new(old.secrets(&old.root(-1, 20)));
    cluster.secrets = old.secrets(&old.root(1, 900));
    cluster.secrets[1] = new.secret("", &new.root(1, 900));
    cluster.reconcile(day(1));
    assert_eq!(cluster.restarts(), NONE);
    cluster.assert_certificates("CertificateRefused", DELETE_ALL);

    // The loaded CA accepts a cross certificate.
    cluster.secrets[1] = new.secret(&new.signed_by(&old, 900), &new.root(1, 900));
    cluster.reconcile(day(1));
    cluster.assert_certificates("CertificateExpiring", "restarted one at a time");
}

#[test]
fn no_member_is_restarted_with_cas_that_would_refuse_a_certificate() {
    let (ca, other) = (Ca::new("root"), Ca::new("other"));
    let mut cluster = Cluster::new(ca.secrets(&(ca.root(-1, 20) + &other.root(-1, 900))));
    let renewed = ca.root(1, 900);
    cluster.secrets = ca.secrets(&renewed);
    cluster.secrets[3] = other.secret("", &renewed);
    cluster.reconcile(day(1));
    assert_eq!(cluster.restarts(), NONE);
    cluster.assert_certificates("CertificateExpiring", "of the Secret s has signed the certificate in c");

    cluster.secrets = ca.secrets(&ca.root(5, 900));
    cluster.reconcile(day(2));
    assert_eq!(cluster.restarts(), NONE, "the renewed CA is not valid yet");
    cluster.reconcile(day(5));
    assert_eq!(cluster.restarts(), ALL);
}

#[test]
fn a_ca_that_etcd_would_refuse_holds_back_every_restart() {
    let ca = Ca::new("root");
    let mut without_usage = ca.parameters(-1, 900);
    without_usage.key_usages = vec![rcgen::KeyUsagePurpose::DigitalSignature];
    for renewed in [ca.root(5, 900), without_usage.self_signed(&ca.key).unwrap().pem()] {
        let mut cluster = Cluster::new(ca.secrets(&ca.root(-1, 90)));
        cluster.secrets = ca.secrets(&renewed);
        cluster.observed.pods.get_mut("main-1").unwrap().restart_requested = true;
        cluster.reconcile(day(1));
        cluster.assert_condition("Stalled", "CertificateRefused", "delete no Pod");
        cluster.assert_condition("UpToDate", "RollingOut", "the problem CertificateRefused");
    }
}

#[test]
fn a_renewed_ca_waits_for_the_window_only_while_there_is_time_and_then_gets_the_backup_of_an_upgrade() {
    let ca = Ca::new("root");
    let mut cluster = Cluster::new(ca.secrets(&ca.root(-1, 90)));
    let window = json!({"start": "12:00", "duration": "1h", "rollOuts": true});
    cluster.desired.spec.maintenance.window = serde_json::from_value(window).unwrap();
    cluster.secrets = ca.secrets(&ca.root(10, 180));
    cluster.observed.inquiries.schedules = Some([("hourly".to_owned(), None)].into());
    for (number, is_urgent) in [(70, false), (83, true)] {
        cluster.reconcile(day(number));
        assert_eq!(cluster.restarts().len(), if is_urgent { 3 } else { 0 });
        assert_eq!(cluster.status().roll_out.and_then(|roll_out| roll_out.backup).is_some(), is_urgent);
    }
}

#[test]
fn after_the_loaded_ca_has_expired_the_pods_are_named() {
    let ca = Ca::new("root");
    let mut cluster = Cluster::new(ca.secrets(&ca.root(-1, 20)));
    cluster.secrets = ca.secrets(&ca.root(1, 900));
    cluster.reconcile(day(21));
    assert_eq!(cluster.restarts(), NONE);
    cluster.assert_certificates("CertificateExpired", DELETE_ALL);
}

#[test]
fn a_restarted_container_has_the_new_files_only_if_its_kubelet_had_time() {
    let ca = Ca::new("root");
    let mut cluster = Cluster::new(ca.secrets(&ca.root(-1, 20)));
    cluster.secrets = ca.secrets(&ca.root(1, 900));
    cluster.reconcile(day(1));
    cluster.restart_container("main-0", day(1) + SignedDuration::from_secs(2));
    cluster.restart_container("main-1", day(1) + SignedDuration::from_mins(1));
    assert_eq!(cluster.restarts(), ["main-0", "main-2"]);
}

#[test]
fn an_upgrade_restarts_no_member_and_reports_a_ca_that_is_younger_than_they_are() {
    let ca = Ca::new("root");
    for (issued, reason, words) in
        [(-1, "Healthy", ""), (5, "CertificateExpiring", "kubectl quorate restart main -n test")]
    {
        let mut cluster = Cluster::without_notes(ca.secrets(&ca.root(issued, 900)));
        assert_eq!([cluster.reconcile(day(6)), cluster.reconcile(day(7))], [3, 0]);
        assert_eq!(cluster.restarts(), NONE);
        cluster.assert_certificates(reason, words);
    }
}

#[test]
fn a_changed_token_key_is_reported_and_not_rolled_out() {
    let ca = Ca::new("root");
    let mut cluster = Cluster::new(ca.secrets(&ca.root(-1, 900)));
    cluster.token_key = "second";
    cluster.reconcile(day(1));
    cluster.assert_certificates("SecretDamaged", "since the start of main-0, main-1, main-2.");
    assert_eq!(cluster.restarts(), NONE);
    assert!(!matches!(plan(&cluster.desired, &cluster.observed).step, Some(Step::Restart(_))));
    let mut restart = plan(&cluster.desired, &cluster.observed);
    let pod = &cluster.observed.pods["main-1"];
    restart.step = Some(Step::Restart(crate::plan::precondition("main-1", &pod.uid, &pod.resource_version)));
    let refused = allowed(&cluster.desired, &cluster.observed, restart);
    assert!(refused.findings.iter().any(|one| one.message.contains("without a reason")), "{refused:?}");

    cluster.restart_container("main-1", day(2));
    cluster.token_key = "first";
    cluster.reconcile(day(3));
    cluster.assert_certificates("SecretDamaged", "since the start of main-1.");
    cluster.recreate_pod("main-1");
    cluster.assert_certificates("Healthy", "");
}

#[test]
fn a_tls_alert_is_not_blamed_on_network_policies() {
    let ca = Ca::new("root");
    let alert = TlsFailure::OtherAlert("BadCertificate".to_owned());
    for (failure, ca_ends, advice) in [
        (&TlsFailure::Expired, 900, DELETE_ALL),
        // New Pods would load the same CA.
        (&TlsFailure::Expired, 1, "Renew it with the same key"),
        (&alert, 900, "the alert BadCertificate"),
        (
            &TlsFailure::ServerCertificate("it is not valid yet".to_owned()),
            900,
            "the clock of the operator's node.",
        ),
    ] {
        let mut cluster = Cluster::without_notes(ca.secrets(&ca.root(-1, ca_ends)));
        cluster.reconcile(day(2));
        cluster.refuse_handshakes(failure);
        cluster.assert_condition("Ready", "Unreachable", advice);
        for is_ready in [true, false] {
            cluster.observed.pods.values_mut().for_each(|pod| pod.ready = is_ready);
            let text = json!(cluster.status()).to_string();
            assert!(text.contains(advice) && !text.contains("NetworkPolic"), "{text}");
        }
    }
}

#[test]
fn the_revocation_list_is_rewritten_unless_its_content_is_that_of_the_ledger() {
    let ca = Ca::new("root");
    let list = |serials: &[&[u8]]| {
        let revoked = serials.iter().map(|serial| RevokedCertParams {
            serial_number: serial.to_vec().into(),
            revocation_time: date(0),
            reason_code: None,
            invalidity_date: None,
        });
        let parameters = CertificateRevocationListParams {
            this_update: date(-1),
            next_update: date(900),
            crl_number: 1_u64.into(),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        parameters.signed_by(&ca.issuer()).unwrap()
    };
    let mut cluster = Cluster::new(ca.secrets(&ca.root(-1, 900)));
    cluster.observed.pods.values_mut().for_each(|pod| pod.checks_revocations = true);
    let mut is_rewritten = |serials: &[&str], list: &[u8]| {
        let entry = json!({"name": "a/b", "user": "u", "expires": day(900), "revoked": day(0)});
        let issued: BTreeMap<_, _> = serials.iter().map(|serial| (*serial, &entry)).collect();
        let mut stored = json!({
            "data": {ISSUED: json!(issued).to_string()}, "binaryData": {CRL_FILE: ByteString(list.to_vec())},
        });
        let version = Ledger::of(&stored).unwrap().version();
        stored["metadata"] = json!({"resourceVersion": "7", "annotations": {names::REVOKED: version}});
        cluster.observed.pods.values_mut().for_each(|pod| pod.revoked.clone_from(&version));
        cluster
            .observed
            .objects
            .children
            .insert((ObjectKind::ConfigMap, names::revocations_config_map("main")), stored);
        let ensures = plan(&cluster.desired, &cluster.observed).ensure;
        let rewrites = ensures.iter().any(|ensure| matches!(ensure, Ensure::Revocations(_)));
        let notifies =
            |ensure: &Ensure| matches!(ensure, Ensure::Annotate { annotation: names::REVOKED, .. });
        assert_eq!(ensures.iter().any(notifies), rewrites);
        rewrites
    };
    let (empty, two) = (list(&[]), list(&[&[0x12], &[0x80, 1]]));
    assert!(!is_rewritten(&[], empty.der()));
    assert!(!is_rewritten(&["12", "008001"], two.der()));
    assert!(is_rewritten(&["12", "008001"], two.pem().unwrap().as_bytes()));
    assert!(is_rewritten(&["12", "008001"], &two.der()[..40]));
    assert!(is_rewritten(&["12", "008001"], empty.der()));
    assert!(is_rewritten(&["12"], two.der()));
    assert!(is_rewritten(&[], b""));
}
