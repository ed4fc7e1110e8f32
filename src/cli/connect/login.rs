//! Credentials that expire: those of exec plugins, OIDC and token files.
//!
//! kube's own login is not used. It would run a plugin three times for one client, and quote its arguments, variables and output in
//! errors. And it would not store a new refresh token, although a refresh invalidates the one that kubectl has.

use std::io::IsTerminal as _;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use http::Request;
use jiff::Timestamp;
use kube::client::Body;
use kube::config::{AuthInfo, ExecConfig, ExecInteractiveMode};
use kube::{Client, Config};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;
use tokio::process::Command;
use tokio::sync::Mutex;
use tower::BoxError;

use super::kubeconfig::Selection;
use super::proxy;
use crate::problem::Problem;

/// Time limit of a login. A person may have to log in with a browser.
const LOGIN_DEADLINE: Duration = Duration::from_mins(10);
const MAX_PLUGIN_OUTPUT_BYTES: u64 = 1 << 20;

enum CredentialSource {
    Plugin(Box<ExecConfig>),
    Oidc(Selection),
    /// The path of a token file. kube would send the line break at the file's end as part of the token.
    TokenFile(String),
}

/// The status of an ExecCredential.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Credentials {
    token: Option<String>,
    client_certificate_data: Option<String>,
    client_key_data: Option<String>,
    expiration_timestamp: Option<Timestamp>,
}

/// A client with the credentials of one login.
struct Session {
    client: Client,
    expires: Option<Timestamp>,
}

/// A client that logs in now, and again when its credentials have expired.
pub(super) async fn client_with_login(mut config: Config, selection: Selection) -> Result<Client, Problem> {
    let Some(source) = CredentialSource::take(&mut config.auth_info, selection) else {
        return client_without_login(config);
    };
    let current = Mutex::new(source.log_in(&config).await?);
    let namespace = config.default_namespace.clone();
    let shared = Arc::new((source, config, current));
    let send = move |request: Request<Body>| {
        let shared = Arc::clone(&shared);
        async move {
            let (source, config, current) = &*shared;
            let client = {
                let mut current = current.lock().await;
                if has_expired(current.expires) {
                    *current = source.log_in(config).await?;
                }
                current.client.clone()
            };
            Ok::<_, BoxError>(client.send(request).await?)
        }
    };
    Ok(Client::new(tower::service_fn(send), namespace))
}

fn client_without_login(config: Config) -> Result<Client, Problem> {
    proxy::client_with_proxy(config).map_err(|error| {
        if matches!(error, kube::Error::Auth(_)) {
            return Problem::NoCredentials;
        }
        Problem::Other(format!("the kubeconfig cannot be used: {error}"))
    })
}

fn has_expired(at: Option<Timestamp>) -> bool {
    at.is_some_and(|at| at <= Timestamp::now())
}

impl CredentialSource {
    /// Removes the source of credentials from `user`, so that kube does not use it. As in kubectl, fixed credentials win over
    /// a plugin.
    fn take(user: &mut AuthInfo, selection: Selection) -> Option<Self> {
        let plugin = user.exec.take();
        if user.auth_provider.take_if(|provider| provider.name == "oidc").is_some() {
            return Some(Self::Oidc(selection));
        }
        if user.token.is_none()
            && let Some(file) = user.token_file.take()
        {
            return Some(Self::TokenFile(file));
        }
        let fixed = [&user.username, &user.client_certificate, &user.client_certificate_data];
        let has_fixed = user.token.is_some() || fixed.into_iter().any(Option::is_some);
        if has_fixed { None } else { plugin.map(|plugin| Self::Plugin(Box::new(plugin))) }
    }

    async fn log_in(&self, config: &Config) -> Result<Session, Problem> {
        let credentials = async {
            match self {
                Self::Plugin(plugin) => run_plugin(plugin).await,
                Self::Oidc(selection) => id_token(selection).await,
                Self::TokenFile(file) => read_token_file(file),
            }
        };
        let credentials = tokio::time::timeout(LOGIN_DEADLINE, credentials).await.map_err(|_| {
            Problem::Late(format!(
                "the login to Kubernetes did not end within {} s",
                LOGIN_DEADLINE.as_secs()
            ))
        })??;
        let mut config = config.clone();
        let user = &mut config.auth_info;
        let encode = |pem: String| STANDARD.encode(pem);
        user.token = credentials.token.map(Into::into);
        if let Some((certificate, key)) = credentials.client_certificate_data.zip(credentials.client_key_data)
        {
            user.client_certificate_data = Some(encode(certificate));
            user.client_key_data = Some(encode(key).into());
        }
        Ok(Session { client: client_without_login(config)?, expires: credentials.expiration_timestamp })
    }
}

/// Runs an exec plugin. The plugin's own messages go to the terminal. An error names only the program, not its arguments or output.
async fn run_plugin(plugin: &ExecConfig) -> Result<Credentials, Problem> {
    #[derive(Deserialize)]
    struct ExecCredential {
        status: Credentials,
    }
    let program = plugin.command.as_deref().unwrap_or_default();
    let failed = |what: String| Problem::Other(format!("the kubeconfig's login plugin {program} {what}"));
    let interactive =
        plugin.interactive_mode != Some(ExecInteractiveMode::Never) && std::io::stdin().is_terminal();
    if !interactive && plugin.interactive_mode == Some(ExecInteractiveMode::Always) {
        return Err(failed("needs a terminal as its standard input".to_owned()));
    }
    let spec = json!({"interactive": interactive, "cluster": plugin.cluster});
    let request = json!({"apiVersion": plugin.api_version, "kind": "ExecCredential", "spec": spec});
    let mut child = Command::new(program)
        .args(plugin.args.iter().flatten())
        .envs(
            plugin
                .env
                .iter()
                .flatten()
                .filter_map(|variable| variable.get("name").zip(variable.get("value"))),
        )
        .env("KUBERNETES_EXEC_INFO", request.to_string())
        .stdin(if interactive { Stdio::inherit() } else { Stdio::null() })
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| {
            let hint = plugin.install_hint.as_deref().map_or("Install it", str::trim);
            failed(format!("cannot be started: {error}. {hint}"))
        })?;
    let mut output = Vec::new();
    let ended = async {
        if let Some(stdout) = child.stdout.take() {
            stdout.take(MAX_PLUGIN_OUTPUT_BYTES).read_to_end(&mut output).await?;
        }
        child.wait().await
    };
    let status = ended.await.map_err(|error| failed(format!("cannot be read: {error}")))?;
    if !status.success() {
        return Err(failed(format!("has failed ({status}); log in again")));
    }
    let mut credentials = serde_saphyr::from_slice(&output).map_or_default(|all: ExecCredential| all.status);
    for text in
        [&mut credentials.token, &mut credentials.client_certificate_data, &mut credentials.client_key_data]
    {
        text.take_if(|text| text.is_empty());
    }
    if credentials.token.is_none()
        && (credentials.client_certificate_data.is_none() || credentials.client_key_data.is_none())
    {
        return Err(failed("has printed no ExecCredential with a token or a certificate".to_owned()));
    }
    Ok(credentials)
}

/// Reads a token file. The kubelet replaces the token of a service account, so the credentials expire after a minute.
fn read_token_file(file: &str) -> Result<Credentials, Problem> {
    let token = std::fs::read_to_string(file)
        .map_err(|error| Problem::Other(format!("the token file {file} cannot be read: {error}")))?;
    let expiration_timestamp = Timestamp::now().checked_add(Duration::from_mins(1)).ok();
    Ok(Credentials { token: Some(token.trim().to_owned()), expiration_timestamp, ..Credentials::default() })
}

/// Reads the OIDC token. If it has expired, runs kubectl, which refreshes it before any request and stores it in the kubeconfig.
async fn id_token(selection: &Selection) -> Result<Credentials, Problem> {
    if let Some(valid) = stored_id_token(selection)? {
        return Ok(valid);
    }
    let mut kubectl = Command::new("kubectl");
    kubectl.args(["get", "--raw=/version", "--request-timeout=30s"]);
    kubectl.args(selection.context.iter().flat_map(|context| ["--context", context]));
    kubectl.args(selection.file.iter().flat_map(|file| ["--kubeconfig".as_ref(), file.as_os_str()]));
    let ended = kubectl.stdin(Stdio::null()).kill_on_drop(true).output().await;
    stored_id_token(selection)?.ok_or_else(|| {
        let what = match ended {
            Ok(_) => "kubectl could not refresh it; log in again".to_owned(),
            Err(error) => format!("kubectl, which refreshes it, cannot be started: {error}"),
        };
        Problem::Forbidden(format!("the OIDC token in the kubeconfig has expired, and {what}"))
    })
}

fn stored_id_token(selection: &Selection) -> Result<Option<Credentials>, Problem> {
    let provider = selection.load()?.auth_info.auth_provider;
    let token = provider.and_then(|mut provider| provider.config.remove("id-token"));
    let Some(token) = token.filter(|token| !token.is_empty()) else { return Ok(None) };
    let expires = token_expiry(&token);
    if has_expired(expires) {
        return Ok(None);
    }
    Ok(Some(Credentials { token: Some(token), expiration_timestamp: expires, ..Credentials::default() }))
}

/// The claim `exp` of a JSON Web Token.
fn token_expiry(token: &str) -> Option<Timestamp> {
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    Timestamp::from_second(serde_json::from_slice::<Value>(&claims).ok()?.get("exp")?.as_i64()?).ok()
}
