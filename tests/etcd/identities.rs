//! The workload identities of EKS, GKE and AKS: a backup and a restore with the variables, files and answers that a Pod gets there.
//! Every server is the test's own, on loopback, so only the addresses differ.
//!
//! The sources: aws/amazon-eks-pod-identity-webhook (pkg/handler), aws/eks-pod-identity-agent (pkg/handlers),
//! Azure/azure-workload-identity (pkg/webhook), and Google's AIP-4115.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodRouter, get, post};
use axum::serve::Listener;
use http::StatusCode;
use jiff::Timestamp;
use quorate_client::credentials::tls_provider;
use quorate_fakes::azure::container;
use quorate_fakes::s3::{buckets, drop_connection, parts_in, refuse, serve};
use quorate_real_etcd::etcd::{Etcd, Settings};
use serde_json::json;
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::backup::urls;
use crate::program::run;

/// How long the tokens of the first identity live. Later ones live an hour.
const SHORT_LIFE: Duration = Duration::from_secs(3);
const FIRST_IDENTITY: &str = "header.first.signature";
const NEXT_IDENTITY: &str = "header.next.signature";

/// The token service of a provider, and the Pod's files.
struct Provider {
    files: TempDir,
    /// When each token expires. A token is `token-` and its position here.
    tokens: Mutex<Vec<Instant>>,
    /// How many parts of an upload came with a token that had expired.
    late_parts: Mutex<u32>,
}

impl Provider {
    fn new() -> Arc<Self> {
        let provider =
            Self { files: TempDir::new().unwrap(), tokens: Mutex::default(), late_parts: Mutex::default() };
        for directory in ["secret", "backups"] {
            std::fs::create_dir(provider.files.path().join(directory)).unwrap();
        }
        std::fs::write(provider.identity_file(), FIRST_IDENTITY).unwrap();
        Arc::new(provider)
    }

    /// The projected token of the Pod's service account.
    fn identity_file(&self) -> PathBuf {
        self.files.path().join("token")
    }

    fn identity(&self) -> String {
        std::fs::read_to_string(self.identity_file()).unwrap()
    }

    /// Answers with a new token and its life, if the request has the Pod's identity where `accepts` expects it.
    /// As in Kubernetes, a replaced identity stays valid. Its tokens are too short for a part, so the program must read the next one.
    fn endpoint(
        self: &Arc<Self>,
        accepts: fn(&http::request::Parts, &str, &str) -> bool,
        answer: fn(&str, Duration) -> String,
    ) -> impl Fn(Request) -> futures::future::BoxFuture<'static, Response> + Clone + use<> {
        let provider = Arc::clone(self);
        move |request| {
            let provider = Arc::clone(&provider);
            Box::pin(async move {
                let (head, body) = request.into_parts();
                let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
                let body = String::from_utf8_lossy(&body);
                let valid = [provider.identity(), FIRST_IDENTITY.to_owned()];
                let Some(identity) = valid.into_iter().find(|identity| accepts(&head, &body, identity))
                else {
                    return StatusCode::BAD_REQUEST.into_response();
                };
                let life = if identity == FIRST_IDENTITY { SHORT_LIFE } else { Duration::from_hours(1) };
                let mut tokens = provider.tokens.lock().unwrap();
                tokens.push(Instant::now() + life);
                answer(&format!("token-{}", tokens.len() - 1), life).into_response()
            })
        }
    }

    /// Lets only living tokens into a store. A part that has a short one is on its way until that has expired, and the kubelet has
    /// replaced the Pod's identity.
    fn guard(
        self: &Arc<Self>,
        store: Router,
        header: &'static str,
        refusal: (StatusCode, &'static str),
    ) -> Router {
        let provider = Arc::clone(self);
        store.layer(from_fn(move |request: Request, next: Next| {
            let provider = Arc::clone(&provider);
            async move {
                let token =
                    request.headers().get(header).and_then(|value| value.to_str().ok()?.split_once("token-"));
                let Some(number) = token.and_then(|(_, number)| number.parse::<usize>().ok()) else {
                    return refuse(request, StatusCode::FORBIDDEN, "AccessDenied").await;
                };
                let expiry = provider.tokens.lock().unwrap()[number];
                let query = request.uri().query().unwrap_or_default();
                if (query.contains("partNumber") || query.contains("blockid"))
                    && expiry < Instant::now() + SHORT_LIFE
                {
                    let next = provider.files.path().join(format!("token-{}", rand::random::<u64>()));
                    std::fs::write(&next, NEXT_IDENTITY).unwrap();
                    std::fs::rename(next, provider.identity_file()).unwrap();
                    tokio::time::sleep_until(expiry.into()).await;
                    *provider.late_parts.lock().unwrap() += 1;
                }
                if expiry <= Instant::now() {
                    refuse(request, refusal.0, refusal.1).await
                } else {
                    next.run(request).await
                }
            }
        }))
    }

    async fn s3(self: &Arc<Self>) -> String {
        let store = buckets(self.files.path(), Some("secret"));
        serve(self.guard(store, "x-amz-security-token", (StatusCode::BAD_REQUEST, "ExpiredToken"))).await
    }

    /// Serves over TLS, with a certificate that the Pod's Secret trusts.
    async fn serve_tls(&self, path: &str, endpoint: MethodRouter) -> String {
        let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        self.add_to_secret("ca.crt", &own.cert.pem());
        let key = rustls::pki_types::PrivateKeyDer::try_from(own.signing_key.serialize_der()).unwrap();
        let config = rustls::ServerConfig::builder_with_provider(tls_provider().into());
        let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let config = config.with_single_cert(vec![own.cert.der().clone()], key).unwrap();
        let listener = TlsListener(TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::new(config).into());
        let url = format!("https://{}", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, Router::new().route(path, endpoint)).into_future());
        url
    }

    fn add_to_secret(&self, name: &str, value: &str) {
        std::fs::write(self.files.path().join("secret").join(name), value).unwrap();
    }

    /// Runs the program as the Pods of a store with `workloadIdentity` do.
    fn run(&self, variables: &[(&str, &str)], arguments: &[&str]) -> (Option<i32>, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command.args(arguments).arg("--credentials").arg(self.files.path().join("secret"));
        // Nothing listens here, so a wrong request for a token reaches no other host.
        command.env_clear().envs(["GCE_METADATA_HOST", "GCE_METADATA_IP"].map(|name| (name, "127.0.0.1:1")));
        command
            .envs(["AWS_METADATA_ENDPOINT", "AZURE_MSI_ENDPOINT"].map(|name| (name, "http://127.0.0.1:1")));
        run(command.env("QUORATE_WORKLOAD_IDENTITY", "true").envs(variables.iter().copied()))
    }

    async fn back_up_and_restore(&self, place: &str, variables: &[(&str, &str)]) {
        let etcd = Etcd::start(Settings::of("3.6")).await;
        // More than one part of an upload.
        etcd.fill("/large/", 900, 10_000).await;
        let revision = etcd.put("/last", "").await;
        let (code, output) = self.run(variables, &["backup", "save", place, "--endpoints", &urls(&etcd)]);
        assert!(code == Some(0) && !output.contains("token-") && !output.contains("signature"), "{output}");
        assert!(*self.late_parts.lock().unwrap() > 0 && output.contains("Trying again"), "{output}");
        assert_eq!(parts_in(self.files.path()), [""; 0]);
        let file = self.files.path().join("restored.db");
        let (code, output) = self.run(variables, &["backup", "fetch", place, file.to_str().unwrap()]);
        assert!(
            code == Some(0) && output.contains(&format!("whole. Revision {revision}, 901 keys")),
            "{output}"
        );
    }
}

struct TlsListener(TcpListener, TlsAcceptor);

impl Listener for TlsListener {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, SocketAddr) {
        loop {
            let (stream, address) = self.0.accept().await.unwrap();
            if let Ok(stream) = self.1.accept(stream).await {
                return (stream, address);
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

/// What EKS sets for both kinds of identity.
const EKS: [(&str, &str); 3] = [
    ("AWS_STS_REGIONAL_ENDPOINTS", "regional"),
    ("AWS_DEFAULT_REGION", "eu-central-1"),
    ("AWS_REGION", "eu-central-1"),
];

fn expiration(life: Duration) -> String {
    (Timestamp::now() + life).to_string()
}

fn bearer_token(token: &str, life: Duration) -> String {
    json!({"access_token": token, "expires_in": life.as_secs(), "token_type": "Bearer"}).to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn eks_with_a_role_for_the_service_account() {
    let provider = Provider::new();
    let sts = provider.endpoint(
        |head, _, identity| {
            let query = head.uri.query().unwrap_or_default();
            query.contains("Action=AssumeRoleWithWebIdentity") && query.contains(&format!("WebIdentityToken={identity}"))
        },
        |token, life| {
            format!(
                "<AssumeRoleWithWebIdentityResponse xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\">\
                 <AssumeRoleWithWebIdentityResult><Audience>sts.amazonaws.com</Audience><Credentials><AccessKeyId>me</AccessKeyId>\
                 <SecretAccessKey>secret</SecretAccessKey><SessionToken>{token}</SessionToken><Expiration>{}</Expiration></Credentials>\
                 </AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>",
                expiration(life)
            )
        },
    );
    let has_throttled = Arc::new(AtomicBool::new(false));
    let throttles_once = from_fn(move |request: Request, next: Next| {
        let throttles = !has_throttled.swap(true, Ordering::Relaxed);
        let refusal = (
            StatusCode::BAD_REQUEST,
            "<ErrorResponse><Error><Code>Throttling</Code></Error></ErrorResponse>",
        );
        async move { if throttles { refusal.into_response() } else { next.run(request).await } }
    });
    provider.add_to_secret(
        "AWS_ENDPOINT_URL_STS",
        &provider.serve_tls("/", post(sts).layer(throttles_once)).await,
    );
    provider.add_to_secret("AWS_ENDPOINT_URL", &provider.s3().await);
    let file = provider.identity_file();
    let role = [
        ("AWS_ROLE_ARN", "arn:aws:iam::111122223333:role/backups"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", file.to_str().unwrap()),
    ];
    let variables = [&EKS[..], &role].concat();
    provider.back_up_and_restore("s3://backups/etcd", &variables).await;
    // A certificate that is not trusted is no outage.
    std::fs::remove_file(provider.files.path().join("secret/ca.crt")).unwrap();
    let (code, output) = provider.run(&variables, &["backup", "list", "s3://backups/etcd"]);
    assert!(
        code == Some(2) && output.contains("certificate") && !output.contains("Trying again"),
        "{output}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn eks_with_pod_identity_and_a_proxy() {
    let provider = Provider::new();
    let agent = provider.endpoint(
        |head, _, identity| head.headers.get("authorization").is_some_and(|value| value == identity),
        |token, life| {
            let credentials = json!({
                "AccessKeyId": "me", "SecretAccessKey": "secret", "Token": token, "AccountId": "111122223333",
                "Expiration": expiration(life),
            });
            credentials.to_string()
        },
    );
    let url = format!("{}/v1/credentials", serve(Router::new().route("/v1/credentials", get(agent))).await);
    // The store is also the proxy, which cannot reach the node's agent.
    let store = provider.s3().await;
    provider.add_to_secret("AWS_PROXY_URL", &store);
    provider.add_to_secret("AWS_ENDPOINT_URL", &store.replace("127.0.0.1", "localhost"));
    let file = provider.identity_file();
    let identity = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", url.as_str()),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file.to_str().unwrap()),
        // Settings of Amazon's own SDKs, which a platform may add to every Pod.
        ("AWS_ACCOUNT_ID_ENDPOINT_MODE", "disabled"),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", "IPv6"),
        ("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "false"),
        ("AWS_ENABLE_ENDPOINT_DISCOVERY", "false"),
    ];
    provider.back_up_and_restore("s3://backups/etcd", &[&EKS[..], &identity].concat()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gke_whose_metadata_server_needs_some_seconds() {
    let provider = Provider::new();
    let tokens = provider.endpoint(
        |head, _, _| head.headers.get("metadata-flavor").is_some_and(|value| value == "Google"),
        bearer_token,
    );
    let first_request = Arc::new(std::sync::OnceLock::new());
    let start = from_fn(move |request: Request, next: Next| {
        let is_starting = first_request.get_or_init(Instant::now).elapsed() < Duration::from_secs(3);
        async move {
            if is_starting {
                drop_connection()
            }
            next.run(request).await
        }
    });
    let path = "/computeMetadata/v1/instance/service-accounts/default/token";
    let metadata = serve(Router::new().route(path, get(tokens)).layer(start)).await;
    let refusal = (StatusCode::UNAUTHORIZED, "AuthenticationRequired");
    let store = provider.guard(buckets(provider.files.path(), None), "authorization", refusal);
    provider.add_to_secret("GOOGLE_BASE_URL", &serve(store).await);
    let addresses =
        ["GCE_METADATA_HOST", "GCE_METADATA_IP"].map(|name| (name, metadata.trim_start_matches("http://")));
    provider.back_up_and_restore("gs://backups/etcd", &addresses).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn aks_with_an_immutable_container() {
    let provider = Provider::new();
    let entra = provider.endpoint(
        |_, form, identity| {
            form.contains("client_id=client") && form.contains(&format!("client_assertion={identity}"))
        },
        bearer_token,
    );
    let authority = format!("{}/", provider.serve_tls("/tenant/oauth2/v2.0/token", post(entra)).await);
    let store =
        provider.guard(container(), "authorization", (StatusCode::UNAUTHORIZED, "InvalidAuthenticationInfo"));
    provider.add_to_secret("AZURE_STORAGE_ACCOUNT_NAME", "account");
    provider.add_to_secret("AZURE_STORAGE_ENDPOINT", &serve(store).await);
    let file = provider.identity_file();
    let variables = [
        ("AZURE_CLIENT_ID", "client"),
        ("AZURE_TENANT_ID", "tenant"),
        ("AZURE_FEDERATED_TOKEN_FILE", file.to_str().unwrap()),
        ("AZURE_AUTHORITY_HOST", &authority),
    ];
    provider.back_up_and_restore("az://backups/etcd", &variables).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_metadata_service_is_asked_without_a_reason() {
    let provider = Provider::new();
    for place in ["s3://backups", "az://backups"] {
        let (_, output) = provider.run(&[], &["backup", "list", place]);
        assert!(output.contains("was given no workload identity"), "{output}");
    }
    let (_, output) =
        provider.run(&[("QUORATE_WORKLOAD_IDENTITY", "false")], &["backup", "list", "gs://backups"]);
    assert!(output.contains("there are no credentials"), "{output}");
}
