//! The user's own certificates, as cert-manager, cfssl and openssl write them: those that work are accepted, and for
//! each of the others the message names the Secret and the problem.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use quorate_api::EtcdCluster;
use quorate_plan::actions::Ensure;
use quorate_plan::desired::Desired;
use quorate_plan::installation::Installation;
use quorate_plan::kind::ObjectKind;
use quorate_plan::rules::plan;
use quorate_plan::tls::chains::{read_chains, rejects_server_certificate};
use quorate_plan::tls::credentials::{ClientCa, operator_identity};
use quorate_plan::tls::pem::{is_loadable, trust};
use quorate_plan::tls::user_certificates::{
    describe_gateway_bypass, file_warning, hints, problems, required,
};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose as Usage, IsCa, Issuer, KeyPair,
};
use serde_json::json;

/// Written by openssl 3.0 with `genrsa -traditional`, `ecparam -name prime256v1 -genkey` (whose parameters come before
/// the key) and `ecparam -name secp521r1 -genkey -noout`; the certificates have every name and usage.
const AUTHORITY: &str = include_str!("../fixtures/certificates/authority.crt");
const PKCS1: (&str, &str) =
    (include_str!("../fixtures/certificates/pkcs1.crt"), include_str!("../fixtures/certificates/pkcs1.key"));
const SEC1: (&str, &str) =
    (include_str!("../fixtures/certificates/sec1.crt"), include_str!("../fixtures/certificates/sec1.key"));
const P521: (&str, &str) =
    (include_str!("../fixtures/certificates/p521.crt"), include_str!("../fixtures/certificates/p521.key"));

/// `AUTHORITY` after `openssl x509 -addtrust serverAuth`.
const TRUSTED: &str = include_str!("../fixtures/certificates/trusted.crt");

const MISPLACED_MARKER: &str = "has other characters beside the PEM marker in line";

const NAMES: [&str; 4] =
    ["*.main-peers.test.svc", "*.main-peers.test.svc.cluster.local", "main.test.svc", "localhost"];
const BOTH: [Usage; 2] = [Usage::ServerAuth, Usage::ClientAuth];

fn now() -> Timestamp {
    "2027-01-01T00:00:00Z".parse().unwrap()
}

fn desired() -> Desired {
    with_tls(&json!({"mode": "Secrets", "secrets": {
        "server": "own-server", "peer": "own-peer", "operator": "own-operator", "client": "own-client",
    }}))
}

fn with_tls(tls: &serde_json::Value) -> Desired {
    let object = json!({
        "apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdCluster",
        "metadata": {"name": "main", "namespace": "test", "uid": quorate_fixtures::UID},
        "spec": {"auth": {"enabled": true}, "tls": tls},
    });
    let object: EtcdCluster = serde_json::from_value(object).unwrap();
    Desired::of(&object, &Installation::of("quorate:test")).unwrap()
}

type Fields = BTreeMap<&'static str, String>;

fn fields(pair: (&str, &str), authority: &str) -> Fields {
    BTreeMap::from([
        ("tls.crt", pair.0.to_owned()),
        ("tls.key", pair.1.to_owned()),
        ("ca.crt", authority.to_owned()),
    ])
}

fn secret(fields: &Fields) -> Secret {
    let data = fields.iter().map(|(name, text)| ((*name).to_owned(), ByteString(text.clone().into_bytes())));
    Secret { data: Some(data.collect()), ..Secret::default() }
}

/// What the operator reports about the four Secrets for a cluster with these members: first the problems, then the
/// hints.
fn problem_messages(members: &[&str], secrets: [&Fields; 4], now: Timestamp) -> Vec<String> {
    let desired = desired();
    let members: Vec<String> = members.iter().map(|member| (*member).to_owned()).collect();
    let wanted = required(&desired, &members);
    let secrets = secrets.map(|fields| Some(secret(fields)));
    let problems = problems(&wanted, &secrets, SignedDuration::from_hours(24 * 30), now);
    let problems = problems.into_iter().map(|problem| format!("{}: {}", problem.secret, problem.what));
    problems.chain(hints(&wanted, &secrets, now)).collect()
}

const THREE: [&str; 3] = ["main-0", "main-1", "main-2"];

struct Ca {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

fn ca(name: &str) -> Ca {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    Ca { pem: parameters.self_signed(&key).unwrap().pem(), issuer: Issuer::new(parameters, key) }
}

fn parameters(names: &[&str], usages: &[Usage]) -> CertificateParams {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let mut parameters = CertificateParams::new(names).unwrap();
    parameters.distinguished_name.push(DnType::CommonName, "root");
    parameters.extended_key_usages = usages.to_vec();
    parameters
}

impl Ca {
    fn leaf(&self, names: &[&str], usages: &[Usage]) -> Fields {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let certificate = parameters(names, usages).signed_by(&key, &self.issuer).unwrap().pem();
        fields((&certificate, &key.serialize_pem()), &self.pem)
    }
}

#[test]
fn keys_of_cert_manager_cfssl_and_openssl_are_accepted() {
    for pair in [PKCS1, SEC1] {
        let good = fields(pair, AUTHORITY);
        assert_eq!(problem_messages(&THREE, [&good; 4], now()), Vec::<String>::new(), "{}", &pair.1[..40]);
    }
    // `openssl x509 -text` writes the same certificate with prose before it.
    let with_prose = format!("Certificate:\n    Data:\n        Version: 3 (0x2)\n{}", SEC1.0);
    let good = fields((&with_prose, SEC1.1), AUTHORITY);
    assert_eq!(problem_messages(&THREE, [&good; 4], now()), Vec::<String>::new());
}

/// The operator's TLS library ring does not support P-521, but etcd does. So P-521 is refused only for certificates
/// that the operator itself must check or use.
#[test]
fn a_curve_that_only_etcd_supports_is_refused_only_where_the_operator_needs_it() {
    let (good, curve) = (fields(SEC1, AUTHORITY), fields(P521, AUTHORITY));
    assert_eq!(problem_messages(&THREE, [&good, &curve, &good, &curve], now()), Vec::<String>::new());
    assert_eq!(
        problem_messages(&THREE, [&curve, &good, &curve, &good], now()),
        [
            "own-server: tls.crt cannot be checked by the operator: its key is of the curve P-521. Use one of P-256, P-384 or Ed25519, or RSA of 2048 to 4096 bits",
            "own-operator: tls.key cannot be used by the operator: its key is of the curve P-521. Use one of P-256, P-384 or Ed25519, or RSA of 2048 to 4096 bits",
        ]
    );
}

#[test]
fn a_key_that_is_invalid_or_does_not_match_is_reported() {
    let good = fields(SEC1, AUTHORITY);
    let of = |key: &str| {
        let bad = fields((SEC1.0, key), AUTHORITY);
        problem_messages(&THREE, [&good, &bad, &good, &good], now()).join("; ")
    };
    assert_eq!(of(PKCS1.1), "own-peer: tls.crt does not belong to its key");
    assert_eq!(of(P521.1), "own-peer: tls.crt does not belong to its key");
    assert_eq!(of("secret"), "own-peer: tls.key is not a private key");
    assert_eq!(of(SEC1.0), "own-peer: tls.key is not a private key");
    let encrypted = "-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIIB\n-----END ENCRYPTED PRIVATE KEY-----\n";
    assert!(of(encrypted).starts_with("own-peer: tls.key is encrypted"), "{}", of(encrypted));
}

#[test]
fn missing_fields_and_names_expiry_and_a_wrong_user_are_reported() {
    let ca = ca("clients");
    let good = ca.leaf(&NAMES, &BOTH);
    assert_eq!(problem_messages(&THREE, [&good; 4], now()), Vec::<String>::new());
    let with = |server: &Fields| problem_messages(&THREE, [server, &good, &good, &good], now()).join("; ");
    let mut broken = good.clone();
    broken.remove("tls.key");
    assert_eq!(with(&broken), "own-server: tls.key is missing");
    let lone = ca.leaf(&["main-0.main-peers.test.svc", "main.test.svc", "localhost"], &BOTH);
    assert_eq!(with(&lone), "own-server: tls.crt lacks the DNS name main-1.main-peers.test.svc");
    let mut leaf_for_trust = good.clone();
    leaf_for_trust.insert("ca.crt", lone["tls.crt"].clone());
    assert_eq!(with(&leaf_for_trust), "own-server: ca.crt is not a certificate authority");

    let unknown_caller = ca.leaf(&["*.main-peers.test.svc"], &BOTH);
    let found = problem_messages(&THREE, [&good, &unknown_caller, &good, &good], now());
    assert!(found[0].contains("*.main-peers.test.svc.cluster.local"), "{found:?}");

    let old = fields(SEC1, AUTHORITY);
    let at = |at: &str| problem_messages(&THREE, [&old; 4], at.parse().unwrap());
    assert!(at("2126-11-20T00:00:00Z")[0].starts_with("own-server: tls.crt ends at 2126-"));
    assert!(at("2127-01-01T00:00:00Z")[0].starts_with("own-server: tls.crt ended at 2126-"));

    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let mut user = parameters(&[], &BOTH);
    user.distinguished_name.push(DnType::CommonName, "app");
    let user = fields((&user.signed_by(&key, &ca.issuer).unwrap().pem(), &key.serialize_pem()), &ca.pem);
    let found = problem_messages(&THREE, [&good, &good, &user, &good], now());
    assert_eq!(found, ["own-operator: tls.crt has the common name app, and auth needs root"]);

    let desired = desired();
    let none = problems(&required(&desired, &[]), &[None, None, None, None], SignedDuration::ZERO, now());
    assert_eq!((none.len(), none[0].what.as_str()), (4, "does not exist"));
}

/// etcd accepts such a certificate, so the cluster would form, but the operator could not connect to it.
#[test]
fn one_certificate_for_everything_is_refused_if_it_is_an_authority() {
    let one = |is_ca: IsCa| {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut parameters = parameters(&NAMES, &BOTH);
        parameters.is_ca = is_ca;
        let certificate = parameters.self_signed(&key).unwrap().pem();
        fields((&certificate, &key.serialize_pem()), &certificate)
    };
    let authority = one(IsCa::Ca(BasicConstraints::Unconstrained));
    assert_eq!(
        problem_messages(&THREE, [&authority; 4], now()),
        [
            "own-server: tls.crt is a CA certificate (CA:TRUE), which the operator does not accept for a server. Use a certificate that it has signed, or one with CA:FALSE"
        ]
    );
    assert_eq!(problem_messages(&THREE, [&one(IsCa::ExplicitNoCa); 4], now()), Vec::<String>::new());
}

#[test]
fn a_certificate_that_would_be_refused_is_reported_with_the_missing_usage_or_authority() {
    let (ca, other, anew) = (ca("clients"), ca("others"), ca("clients"));
    let good = ca.leaf(&NAMES, &BOTH);
    let server_only = ca.leaf(&NAMES, &[Usage::ServerAuth]);
    let client_only = ca.leaf(&NAMES, &[Usage::ClientAuth]);
    assert_eq!(
        problem_messages(&THREE, [&client_only, &server_only, &server_only, &good], now()),
        [
            "own-server: tls.crt lacks the usage serverAuth (extendedKeyUsage)",
            "own-peer: tls.crt lacks the usage clientAuth (extendedKeyUsage)",
            "own-operator: tls.crt lacks the usage clientAuth (extendedKeyUsage)",
        ]
    );
    let mut untrusted = other.leaf(&NAMES, &BOTH);
    for foreign in [other.leaf(&NAMES, &BOTH), anew.leaf(&NAMES, &BOTH)] {
        untrusted = foreign;
        untrusted.insert("ca.crt", ca.pem.clone());
        assert_eq!(
            problem_messages(&THREE, [&untrusted, &untrusted, &untrusted, &good], now()),
            [
                "own-server: tls.crt is not signed by a CA in the ca.crt of own-operator, so one of these two files is wrong",
                "own-peer: tls.crt is not signed by a CA in the ca.crt of own-peer, so one of these two files is wrong",
                "own-operator: tls.crt is not signed by a CA in the ca.crt of own-server, so one of these two files is wrong",
            ]
        );
    }
    // A single member has no peers, and the certificate of the applications does not matter to members.
    assert_eq!(
        problem_messages(&["main-0"], [&good, &server_only, &good, &untrusted], now()),
        [
            "Members will refuse the certificate in own-peer: tls.crt lacks the usage clientAuth (extendedKeyUsage).",
            "Members will refuse the certificate in own-client: tls.crt is not signed by a CA in the ca.crt of own-server, so one of these two files is wrong.",
        ]
    );
    let mut mixed_up = good.clone();
    mixed_up.insert("ca.crt", other.pem.clone());
    assert_eq!(
        problem_messages(&THREE, [&good, &good, &good, &mixed_up], now()),
        [
            "The ca.crt in own-client lacks the CA of the certificate in own-server, so mirrors and other clients that use that file cannot connect."
        ]
    );
}

#[test]
fn what_only_applications_need_is_a_hint_and_no_problem() {
    let ca = ca("clients");
    let good = ca.leaf(&NAMES, &BOTH);
    let bare = ca.leaf(&["*.main-peers.test.svc"], &[Usage::ServerAuth]);
    assert_eq!(
        problem_messages(&THREE, [&bare, &good, &good, &good], now()),
        [
            "The certificate in own-server lacks the DNS name main.test.svc, by which applications dial the Service.",
            "The certificate in own-server lacks the DNS name localhost, which `kubectl quorate ctl` dials.",
            "The certificate in own-server lacks the usage clientAuth, which etcd's HTTP gateway needs.",
        ]
    );
    let by_address = ca.leaf(&["*.main-peers.test.svc", "main.test.svc", "127.0.0.1"], &BOTH);
    assert_eq!(problem_messages(&THREE, [&by_address, &good, &good, &good], now()), Vec::<String>::new());
}

/// Editors and shells of Windows write such files.
#[test]
fn an_encoding_that_etcd_cannot_read_is_named() {
    let (desired, good) = (desired(), fields(PKCS1, AUTHORITY));
    let problem_of = |name: &str, bytes: Vec<u8>| {
        let mut server = secret(&good);
        server.data.as_mut().unwrap().insert(name.to_owned(), ByteString(bytes));
        let found = problems(&required(&desired, &[]), &[Some(server)], SignedDuration::ZERO, now());
        found.into_iter().map(|problem| problem.what).collect::<String>()
    };
    for (&name, text) in &good {
        let marked = format!("\u{feff}{text}");
        let wide = problem_of(name, marked.encode_utf16().flat_map(u16::to_le_bytes).collect());
        assert!(wide.starts_with(&format!("{name} {MISPLACED_MARKER} 1,")), "{wide}");
        let narrow = problem_of(name, marked.into_bytes());
        assert!(narrow.starts_with(&format!("{name} {MISPLACED_MARKER} 1,")), "{narrow}");
        assert_eq!(
            problem_of(name, format!("\u{feff}Bag Attributes\n{text}").into_bytes()),
            "",
            "etcd skips prose"
        );
    }
}

/// A PEM file with another width of its Base64 lines.
fn rewrapped(file: &str, width: usize) -> String {
    let mut result = String::new();
    let mut column = 0;
    for line in file.lines() {
        if line.starts_with("-----") {
            result.extend([if column == 0 { "" } else { "\n" }, line, "\n"]);
            column = 0;
            continue;
        }
        for letter in line.chars() {
            result.push(letter);
            column = (column + 1) % width;
            result.extend((column == 0).then_some('\n'));
        }
    }
    result
}

#[test]
fn ordinary_files_of_any_system_are_accepted_and_published() {
    // The flag is set if the file has nothing but PEM and line breaks, and so is published byte for byte.
    let variants = |file: &str| {
        [
            (file.replace('\n', "\r\n"), true),
            (file.replacen('\n', "\r\n", 3), true),
            (file.trim_end().to_owned(), true),
            (format!("\n\n{file}\n\n"), true),
            (file.replace('\n', "\n\n"), true),
            (rewrapped(file, 76), true),
            (rewrapped(file, 10_000), true),
            (file.replace('\n', " \n"), false),
            (format!("\u{feff}# Gehäuse\r\n{file}"), false),
            (format!("Bag Attributes\n    friendlyName: etcd\nsubject=CN = etcd\n{file}the end\n"), false),
        ]
    };
    for pair in [PKCS1, SEC1] {
        let good = fields(pair, AUTHORITY);
        for (&name, file) in &good {
            for (saved, is_kept) in variants(file) {
                let mut fields = good.clone();
                fields.insert(name, saved.clone());
                assert_eq!(problem_messages(&THREE, [&fields; 4], now()), [""; 0], "{saved:?}");
                let secrets = [&fields; 4].map(|one| Some(secret(one)));
                assert_eq!(file_warning(&required(&desired(), &[]), &secrets), None, "{saved:?}");
                let wanted = if name == "ca.crt" && is_kept { &saved } else { AUTHORITY };
                assert_eq!(trust(&secret(&fields)).unwrap(), wanted);
            }
        }
    }
}

/// `type new.crt >> ca.crt` in Windows PowerShell writes such a file.
#[test]
fn a_ca_that_was_appended_in_utf_16_is_warned_of() {
    let appended: String = PKCS1.0.chars().flat_map(|letter| [letter, '\0']).collect();
    let secrets = [Some(secret(&fields(SEC1, &format!("{AUTHORITY}{appended}"))))];
    let warning = file_warning(&required(&desired(), &[]), &secrets).unwrap();
    assert!(warning.contains(&format!("{MISPLACED_MARKER} {},", AUTHORITY.lines().count() + 1)), "{warning}");
}

/// The first step of a change of the CA, with `cat old.crt new.crt`.
#[test]
fn an_added_ca_that_etcd_skips_is_named_before_and_after_its_certificates_are_used() {
    let (desired, old, new) = (desired(), ca("old"), ca("new"));
    let trusting = |signer: &Ca, first: &str, before: &str| {
        let mut fields = signer.leaf(&NAMES, &BOTH);
        fields.insert("ca.crt", format!("{first}{before}{}", new.pem));
        fields
    };
    let whole = old.pem.as_str();
    let next = whole.lines().count() + 1;
    for (first, before, expected) in [
        (whole, "", None),
        (whole, "\u{feff}Bag Attributes\r\n", None),
        (whole, "# ", None),
        (whole, "Each -----BEGIN CERTIFICATE----- is a CA\n", None),
        (whole, "\u{feff}", Some(format!("{MISPLACED_MARKER} {next},"))),
        (whole, "  ", Some(format!("{MISPLACED_MARKER} {next},"))),
        (whole.trim_end(), "", Some(format!("{MISPLACED_MARKER} {},", next - 1))),
    ] {
        let secrets = [Some(secret(&trusting(&old, first, before)))];
        let said = file_warning(&required(&desired, &[]), &secrets);
        assert_eq!(said.is_some(), expected.is_some(), "{before:?}: {said:?}");
        let Some((said, expected)) = said.zip(expected) else { continue };
        assert!(said.contains("own-server") && said.contains(&expected), "{said}");
        let used = trusting(&new, first, before);
        let refused = problem_messages(&THREE, [&used; 4], now());
        assert!(refused[0].contains(&expected), "{refused:?}");
    }
}

/// Go skips both blocks, so a member that restarted would lose what it has now. A problem holds back the restarts.
#[test]
fn a_missing_line_break_after_a_block_that_is_in_use_is_a_problem() {
    let (old, new, third) = (ca("old"), ca("new"), ca("third"));
    let good = old.leaf(&NAMES, &BOTH);
    for name in ["ca.crt", "tls.crt", "tls.key"] {
        for after in [new.pem.as_str(), "subject=new\n", "\r"] {
            let mut joined = good.clone();
            joined.insert(name, format!("{}{after}", good[name].trim_end()));
            let said = problem_messages(&THREE, [&joined, &good, &good, &good], now());
            assert!(
                said.iter().any(|one| one.contains(&format!("{name} {MISPLACED_MARKER}"))),
                "{name}: {said:?}"
            );
        }
    }
    let needless = format!("{}{}", new.pem.trim_end(), third.pem);
    let padded = format!("{} \t\r\n", old.pem.trim_end());
    for trusted in [format!("{needless}{}", old.pem), format!("{}{needless}", old.pem), padded] {
        let mut fields = good.clone();
        fields.insert("ca.crt", trusted);
        assert_eq!(problem_messages(&THREE, [&fields; 4], now()), [""; 0]);
    }
}

/// No member reads these Secrets, and rustls reads the first of two joined blocks.
#[test]
fn joined_blocks_in_the_secret_of_a_client_are_only_warned_of() {
    let (desired, old, new) = (desired(), ca("old"), ca("new"));
    let good = old.leaf(&NAMES, &BOTH);
    for name in ["ca.crt", "tls.crt", "tls.key"] {
        let mut joined = good.clone();
        joined.insert(name, format!("{}{}", good[name].trim_end(), new.pem));
        for (all, named) in
            [([&good, &good, &joined, &good], "own-operator"), ([&good, &good, &good, &joined], "own-client")]
        {
            assert_eq!(problem_messages(&THREE, all, now()), [""; 0], "{name}");
            let said = file_warning(&required(&desired, &[]), &all.map(|one| Some(secret(one)))).unwrap();
            assert!(said.contains(named) && said.contains(&format!("{name} {MISPLACED_MARKER}")), "{said}");
        }
    }
}

#[test]
fn a_block_in_a_ca_crt_that_is_no_plain_certificate_is_a_problem_for_members_and_a_warning_for_clients() {
    let (desired, ca) = (desired(), ca("old"));
    let good = ca.leaf(&NAMES, &BOTH);
    let damaged = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    let without_settings = AUTHORITY.replace(" CERTIFICATE", " TRUSTED CERTIFICATE");
    for (block, is_refused) in
        [(good["tls.key"].as_str(), true), (damaged, true), (TRUSTED, true), (&without_settings, false)]
    {
        let mut fields = good.clone();
        fields.insert("ca.crt", format!("{}{block}", ca.pem));
        let said = problem_messages(&THREE, [&fields; 4], now());
        assert_eq!(said.len(), if is_refused { 2 } else { 0 }, "{said:?}");
        assert!(said.iter().all(|one| one.contains("not a plain certificate")), "{said:?}");
        let all = [&good, &good, &fields, &good].map(|one| Some(secret(one)));
        let warning = file_warning(&required(&desired, &[]), &all);
        assert_eq!(warning.is_some_and(|said| said.contains("own-operator")), is_refused, "{block}");
    }
}

/// The members go on serving with the certificates that they have, so applications must go on trusting them.
#[test]
fn the_config_map_keeps_its_ca_while_the_operator_reads_none() {
    let applied = |desired: &Desired, trust: Option<&str>| {
        let mut observed = quorate_fixtures::healthy();
        observed.record = plan(desired, &observed).record.unwrap_or(observed.record);
        observed.credentials.trust = trust.map(str::to_owned);
        // It lacks the endpoints, so an apply is due. An earlier release has published a key.
        let found = json!({"data": {"ca.crt": format!("{AUTHORITY}{}", PKCS1.1)}});
        observed.objects.children.insert((ObjectKind::ConfigMap, "main-connection".to_owned()), found);
        let data = plan(desired, &observed).ensure.into_iter().find_map(|ensure| {
            let Ensure::Apply { kind: ObjectKind::ConfigMap, manifest } = ensure else { return None };
            Some(manifest["data"].clone())
        });
        data.unwrap()
    };
    for trust in [None, Some(""), Some("changeme")] {
        let data = applied(&desired(), trust);
        assert_eq!([&data["ca.crt"], &data["clientSecret"]], [AUTHORITY, "own-client"], "{trust:?}");
    }
    assert_eq!(applied(&desired(), Some(PKCS1.0))["ca.crt"], PKCS1.0);
    let lost_its_ca = with_tls(&json!({"mode": "OperatorManaged"}));
    assert_eq!(applied(&lost_its_ca, None)["ca.crt"], AUTHORITY);
}

/// The ConfigMap and the Secrets of all tenants get this field.
#[test]
fn only_certificates_of_the_ca_crt_of_the_operator_are_published() {
    let published = |pem: &str| {
        let secret = secret(&fields(PKCS1, pem));
        let for_users = operator_identity(Some(&secret)).unwrap().authority;
        assert_eq!(trust(&secret).unwrap().as_bytes(), for_users);
        // A mirror's agent also reads an indented certificate.
        let for_mirrors = if pem.contains("  -----BEGIN") {
            [AUTHORITY, SEC1.0, PKCS1.0].concat().into_bytes()
        } else {
            for_users.clone()
        };
        assert_eq!(quorate_plan::mirror::observed::Fields::of(secret).0["ca.crt"], for_mirrors);
        String::from_utf8(for_users).unwrap()
    };
    let (one, two, key) = (AUTHORITY, PKCS1.0, PKCS1.1);
    for file in [
        format!("{key}{one}{two}"),
        format!("{one}{TRUSTED}{two}"),
        format!("{one}{}{}", two.trim_end(), SEC1.0),
        format!("{key}{one}{two}").replace('\n', "\r\n"),
        format!("{one}# {}\n{two}{key}", SEC1.0.replace('\n', "\n# ")),
        format!("{one}  {}\n{two}{key}", SEC1.0.replace('\n', "\n  ")),
        format!("{one}{}{two}", SEC1.1),
        format!("{one}{}{key}", two.trim_end()),
        format!("{one}{two}\u{feff}{key}"),
        format!("{one}{two}{}", &key[1..]),
        format!("{one}{}{two}", key.split_once('\n').unwrap().1),
        format!("{one}{two}{}", key.replace("", "\0")),
        format!("# Each -----BEGIN CERTIFICATE----- is a CA\r\n{one}{two}"),
    ] {
        assert_eq!(published(&file), format!("{one}{two}"));
    }
    for file in [one.trim_end().to_owned(), format!("{one}\n{two}\n").replace('\n', "\r\n")] {
        assert_eq!(published(&file), file);
    }
    let cut = one.replace(&format!("{}\n", one.lines().nth(2).unwrap()), "");
    for (pem, wanted) in [
        (one, true),
        (TRUSTED, false),
        (key, false),
        ("", false),
        (&cut, false),
        (&format!("{two}{cut}"), false),
        (&format!("{two}{}", &one[..200]), false),
        (&format!("{}\n{two}", &one[..200]), false),
    ] {
        assert_eq!(is_loadable(published(pem).as_bytes()), wanted, "{pem}");
    }
}

/// The agents of all releases read these files, so their mirrors must not stall.
#[test]
fn a_mirror_has_all_cas_and_no_key_of_a_file_however_an_editor_has_saved_it() {
    let cas = format!("{AUTHORITY}{}", PKCS1.0);
    let text = format!("\u{feff}{cas}{}", PKCS1.1);
    let files: [Vec<u8>; 4] = [
        text.clone().into(),
        text.replace('\n', "\n    ").into(),
        text.replace('\n', "\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ];
    for file in files {
        let secret =
            Secret { data: Some([("ca.crt".to_owned(), ByteString(file))].into()), ..Secret::default() };
        assert_eq!(quorate_plan::mirror::observed::Fields::of(secret).text("ca.crt").as_ref(), Some(&cas));
    }
}

#[test]
fn what_is_wrong_with_the_files_of_a_ca_is_named() {
    let (good, key) =
        (AUTHORITY, KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem());
    let misplaced = format!("tls.crt {MISPLACED_MARKER} 1,");
    let cases = [
        ("", key.as_str(), "tls.crt is empty"),
        (&format!("\u{feff}{good}"), &key, misplaced.as_str()),
        (&good.chars().flat_map(|letter| [letter, '\0']).collect::<String>(), &key, &misplaced),
        (&good.replace('\n', "\r"), &key, &misplaced),
        (good, "\n", "tls.key is empty"),
        (
            good,
            &key.replace("PRIVATE", "ENCRYPTED PRIVATE").replace("MI", "AA"),
            "tls.key has a passphrase; convert",
        ),
        (good, PKCS1.1, "tls.key is not in PKCS#8; convert"),
        (good, good, "tls.key is no RSA"),
    ];
    for (certificate, key, wanted) in cases {
        let found =
            ClientCa::own(Some(&secret(&fields((certificate, key), good))), None, String::new(), now());
        let why = found.err().unwrap();
        assert!(why.contains(wanted), "{wanted}: {why}");
    }
}

#[test]
fn common_names_that_defeat_auth_or_have_no_user_are_reported() {
    let ca = ca("clients");
    let named = |name: &str| {
        let (mut parameters, key) =
            (parameters(&NAMES, &BOTH), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
        parameters.distinguished_name.push(DnType::CommonName, name);
        fields((&parameters.signed_by(&key, &ca.issuer).unwrap().pem(), &key.serialize_pem()), &ca.pem)
    };
    let root = named("root");
    for (name, is_user) in [("root", true), ("main-client", true), ("etcd", false)] {
        assert_eq!(
            describe_gateway_bypass(&desired(), Some(&secret(&named(name)))).is_some(),
            is_user,
            "{name}"
        );
        let hints = problem_messages(&THREE, [&root, &root, &root, &named(name)], now());
        assert_eq!(hints.join("").contains("lacks the common name main-client"), !is_user, "{name}");
    }
}

#[test]
fn a_ca_with_a_negative_serial_number_is_reported() {
    let negative = include_str!("../fixtures/certificates/negative-serial.crt");
    let (good, bad) = (fields(PKCS1, AUTHORITY), fields(PKCS1, &format!("{AUTHORITY}{negative}")));
    let messages = problem_messages(&THREE, [&bad, &good, &good, &good], now());
    assert!(
        messages[0].starts_with("own-server: ca.crt has a certificate with a negative serial"),
        "{messages:?}"
    );
}

#[test]
fn a_ca_that_has_not_issued_the_servers_certificate_is_not_published() {
    let (good, other) = (secret(&fields(PKCS1, AUTHORITY)), ca("other").pem);
    for (trust, is_published) in [(other.clone(), false), (format!("{other}{AUTHORITY}"), true)] {
        let (desired, operator) = (desired(), secret(&fields(PKCS1, &trust)));

        let mut observed = quorate_fixtures::healthy();
        observed.record = plan(&desired, &observed).record.unwrap_or(observed.record);
        let secrets = [&good, &good, &operator, &good].map(|secret| Some(secret.clone()));
        let chains = read_chains(&required(&desired, &[]), &secrets, None);
        assert_eq!(rejects_server_certificate(&chains), !is_published);
        observed.objects.files.chains = chains;
        observed.credentials.trust = Some(trust);
        let line = other.lines().nth(2).unwrap();
        assert_eq!(format!("{:?}", plan(&desired, &observed).ensure).contains(line), is_published);
    }
}
