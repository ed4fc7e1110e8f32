//! The identity of a Pod as the credentials of a bucket. Every server is the test's own, on loopback.

use std::io::{Read as _, Write as _};
use std::process::Command;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::extract::Request;
use axum::routing::any;
use http::StatusCode;
use quorate_fakes::s3::serve;
use serde_json::json;
use tempfile::TempDir;

use crate::program::run;

/// Answers one request over TLS, as AWS's token service must. Returns its URL and its certificate.
fn https_once(body: String) -> (String, String) {
    drop(quorate_client::credentials::tls_provider().install_default());
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = rustls::pki_types::PrivateKeyDer::try_from(own.signing_key.serialize_der()).unwrap();
    let config =
        rustls::ServerConfig::builder_with_provider(quorate_client::credentials::tls_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![own.cert.der().clone()], key)
            .unwrap();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let mut stream = rustls::StreamOwned::new(
            rustls::ServerConnection::new(config.into()).unwrap(),
            listener.accept().unwrap().0,
        );
        assert!(stream.read(&mut [0; 8192]).unwrap() > 0);
        write!(stream, "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len()).unwrap();
        drop(stream.read_to_end(&mut Vec::new()));
    });
    (url, own.cert.pem())
}

/// The variables are those that the clouds' webhooks add to a Pod.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_identity_of_a_pod_is_used_only_where_it_is_asked_for() {
    let (seen, directory) = (Arc::new(Mutex::new(String::new())), TempDir::new().unwrap());
    let (headers, expires) = (Arc::clone(&seen), "2999-01-01T00:00:00Z");
    let token = json!({
        "access_token": "granted", "expires_in": 3600,
        "AccessKeyId": "id", "SecretAccessKey": "key", "Token": "granted", "Expiration": expires,
    });
    let grant = any(async move || token.to_string());
    let store = async move |request: Request| {
        headers.lock().unwrap().push_str(&format!("{:?}", request.headers()));
        StatusCode::NOT_FOUND
    };
    let routes = [
        "/credentials",
        "/tenant/oauth2/v2.0/token",
        "/computeMetadata/v1/instance/service-accounts/default/token",
    ];
    let url = serve(
        routes.into_iter().fold(Router::new(), |all, path| all.route(path, grant.clone())).fallback(store),
    )
    .await;
    let (sts, authority) = https_once(format!(
        "<R><AssumeRoleWithWebIdentityResult><Credentials><SessionToken>granted</SessionToken><SecretAccessKey>key</SecretAccessKey>\
         <AccessKeyId>id</AccessKeyId><Expiration>{expires}</Expiration></Credentials></AssumeRoleWithWebIdentityResult></R>"
    ));
    std::fs::write(directory.path().join("ca.crt"), authority).unwrap();
    let (file, credentials) =
        (directory.path().join(".token").display().to_string(), format!("{url}/credentials"));
    std::fs::write(&file, "of the service account").unwrap();
    let list = |place: &str, variables: &[(&str, &str)], flags: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command
            .args(["backup", "list", place, "--credentials"])
            .arg(directory.path())
            .args(flags)
            .env_clear()
            .envs(variables.iter().copied());
        let own = [
            "AWS_ENDPOINT_URL",
            "AWS_METADATA_ENDPOINT",
            "GOOGLE_BASE_URL",
            "AZURE_STORAGE_ENDPOINT",
            "AZURE_MSI_ENDPOINT",
        ];
        command.envs(own.map(|name| (name, &url))).envs(
            ["GCE_METADATA_HOST", "GCE_METADATA_IP"].map(|name| (name, url.trim_start_matches("http://"))),
        );
        (run(&mut command).1, std::mem::take(&mut *seen.lock().unwrap()))
    };
    let azure = [
        ("AZURE_STORAGE_ACCOUNT", "account"),
        ("AZURE_CLIENT_ID", "client"),
        ("AZURE_TENANT_ID", "tenant"),
        ("AZURE_FEDERATED_TOKEN_FILE", &file),
        ("AZURE_AUTHORITY_HOST", &url),
    ];
    for (place, variables) in [
        (
            "s3://backups",
            &[
                ("AWS_WEB_IDENTITY_TOKEN_FILE", file.as_str()),
                ("AWS_ROLE_ARN", "arn"),
                ("AWS_ENDPOINT_URL_STS", &sts),
            ][..],
        ),
        (
            "s3://backups",
            &[
                ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &credentials),
                ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &file),
            ],
        ),
        ("az://backups", &azure),
        ("gs://backups", &[]),
    ] {
        let (output, headers) = list(place, variables, &["--workload-identity"]);
        assert!(headers.contains("granted"), "{variables:?}: {output}{headers}");
    }
    for (place, flags, words) in [
        ("gs://backups", &[][..], "there are no credentials"),
        ("s3://backups", &["--workload-identity"], "was given no workload identity"),
        ("az://backups", &["--workload-identity"], "was given no workload identity"),
    ] {
        let (output, headers) = list(place, &[], flags);
        assert!(output.contains(words) && headers.is_empty(), "{output}{headers}");
    }
}

#[test]
fn a_missing_directory_does_not_become_a_file() {
    let parent = tempfile::tempdir().unwrap();
    let place = format!("{}/new/", parent.path().display());
    let (code, output) =
        crate::program::quorate(&["backup", "save", "--endpoints=http://127.0.0.1:1", &place]);
    assert!(code != Some(0) && output.contains("nor a directory that exists"), "{output}");
}
