//! The command line reaches what kubectl reaches, and shows no credential. The apiserver and the proxies are stand-ins on loopback.

use std::sync::{Arc, Mutex};

use axum::http::{HeaderMap, StatusCode, Uri};
use quorate_fakes::proxy::Proxy;
use serde_json::{Value, json};
use tempfile::TempDir;

/// Only a proxy reaches this name.
const FAR: &str = "http://api.invalid";

struct Machine {
    directory: TempDir,
    server: std::net::SocketAddr,
    /// The headers of each request.
    requests: Arc<Mutex<Vec<HeaderMap>>>,
}

impl Machine {
    /// `version` needs two requests here, since the first is refused.
    async fn new() -> Self {
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&requests);
        let answer = move |uri: Uri, headers: HeaderMap| {
            seen.lock().unwrap().push(headers);
            let (code, body) = if uri.path().contains("/namespaces/") {
                (StatusCode::OK, json!({"metadata": {}, "items": [{"metadata": {"namespace": "reached"}}]}))
            } else {
                (StatusCode::FORBIDDEN, json!({"status": "Failure", "reason": "Forbidden", "code": 403}))
            };
            std::future::ready((code, body.to_string()))
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = listener.local_addr().unwrap();
        tokio::spawn(axum::serve(listener, axum::Router::new().fallback(answer)).into_future());
        Self { directory: TempDir::new().unwrap(), server, requests }
    }

    fn near(&self) -> Value {
        json!({"server": format!("http://{}", self.server)})
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.directory.path().join(name), text).unwrap();
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.directory.path().join(name)).unwrap()
    }

    fn kubeconfig(&self, name: &str, cluster: &Value, user: &Value) {
        let kubeconfig = json!({
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": user}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        });
        self.write(name, &kubeconfig.to_string());
    }

    fn plugin(&self, script: &str) {
        let variable = json!({"name": "KEY", "value": "secret-variable"});
        let exec =
            json!({"command": "/bin/sh", "args": ["-c", script, "--secret-argument"], "env": [variable]});
        self.kubeconfig("config", &self.near(), &json!({"exec": exec}));
    }

    /// What `version` prints. It never has a secret.
    async fn version(&self, variables: &[(&str, &str)], flags: &[&str]) -> String {
        let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_quorate"));
        command.arg("version").args(flags).current_dir(&self.directory).env_clear();
        command.env("KUBECONFIG", "config").env("HOME", self.directory.path());
        let output = command.envs(variables.iter().copied()).output().await.unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(!text.contains("secret"), "{text}");
        assert_eq!(output.status.success(), text.contains("in reached"), "{text}");
        text
    }

    async fn prints(&self, expected: &str, variables: &[(&str, &str)]) {
        let text = self.version(variables, &[]).await;
        assert!(text.contains(expected), "{text}");
    }

    /// The values of a header in the requests since the last call.
    fn headers(&self, name: &str) -> Vec<String> {
        let requests = std::mem::take(&mut *self.requests.lock().unwrap());
        let values = requests.iter().flat_map(|headers| headers.get_all(name));
        values.map(|value| value.to_str().unwrap().to_owned()).collect()
    }
}

#[tokio::test]
async fn proxies_are_used_with_their_passwords() {
    let machine = Machine::new().await;
    let proxy = Proxy::to(machine.server).await;
    let url = |scheme: &str, password: &str| format!("{scheme}://alice:{password}@{}", proxy.address);
    for scheme in ["http", "socks5"] {
        let right = url(scheme, "secret%40");
        machine.kubeconfig("config", &json!({"server": FAR, "proxy-url": right}), &json!({}));
        machine.prints("in reached", &[("NO_PROXY", "*")]).await;
        machine.kubeconfig("config", &json!({"server": FAR}), &json!({}));
        machine.prints("in reached", &[("HTTP_PROXY", &right), ("NO_PROXY", "127.0.0.1,,")]).await;
        let expected = format!("{FAR} (through the proxy {scheme}://{}) cannot be reached", proxy.address);
        machine.prints(&expected, &[("http_proxy", &url(scheme, "secret-but-wrong"))]).await;
    }
    let tunnels = proxy.tunnels();
    machine.kubeconfig("config", &machine.near(), &json!({}));
    let unused = url("http", "secret%40");
    machine.prints("in reached", &[("HTTPS_PROXY", &unused), ("HTTP_PROXY", &unused)]).await;
    assert!(tunnels >= 4 && proxy.tunnels() == tunnels);
}

#[tokio::test]
async fn a_list_may_name_missing_files_but_leads_to_no_other_cluster() {
    let machine = Machine::new().await;
    machine.kubeconfig("config", &machine.near(), &json!({}));
    machine.write("empty", "current-context: \"\"\nclusters: null\n");
    machine.prints("in reached", &[("KUBECONFIG", "missing:empty::config:missing")]).await;
    std::fs::create_dir(machine.directory.path().join(".kube")).unwrap();
    machine.kubeconfig(".kube/config", &machine.near(), &json!({}));
    machine.prints("in reached", &[("KUBECONFIG", "")]).await;
    machine.prints("no file in KUBECONFIG exists: missing", &[("KUBECONFIG", "missing")]).await;
    machine.write("broken", "clusters: []\nusers: secret\n");
    machine.prints("the kubeconfig broken is invalid in line 2", &[("KUBECONFIG", "config:broken")]).await;
}

#[tokio::test]
async fn a_plugin_runs_once_and_again_when_its_token_has_expired() {
    let machine = Machine::new().await;
    let script = |expires: &str| {
        let status = json!({"status": {"token": "t", "expirationTimestamp": expires}});
        format!("echo \"$KUBERNETES_EXEC_INFO\" >> runs; echo '{status}'")
    };
    machine.plugin(&script("2999-01-01T00:00:00Z"));
    machine.prints("in reached", &[]).await;
    assert_eq!(machine.headers("authorization"), ["Bearer t", "Bearer t"]);
    let request: Value = serde_json::from_str(&machine.read("runs")).unwrap();
    assert_eq!(request["spec"]["interactive"], false);
    machine.plugin(&script("2001-01-01T00:00:00Z"));
    machine.prints("in reached", &[]).await;
    assert_eq!(machine.read("runs").lines().count(), 1 + 3);
}

#[tokio::test]
async fn empty_fields_are_not_set_and_a_token_file_may_end_with_a_line_break() {
    let machine = Machine::new().await;
    let mut cluster = machine.near();
    for field in ["certificate-authority", "certificate-authority-data", "tls-server-name", "proxy-url"] {
        cluster[field] = json!("");
    }
    let status = json!({"status": {"token": "t", "clientCertificateData": "", "clientKeyData": ""}});
    let mut user = json!({"exec": {"command": "/bin/echo", "args": [status.to_string()]}});
    for field in ["token", "tokenFile", "client-certificate", "client-key", "client-key-data", "username"] {
        user[field] = json!("");
    }
    machine.write("token", "t\n");
    let file = machine.directory.path().join("config");
    for user in [user, json!({"tokenFile": "token"})] {
        machine.kubeconfig("config", &cluster, &user);
        machine.prints("in reached", &[("KUBECONFIG", file.to_str().unwrap())]).await;
        assert_eq!(machine.headers("authorization"), ["Bearer t", "Bearer t"]);
    }
}

#[tokio::test]
async fn a_failed_login_names_only_the_program() {
    let machine = Machine::new().await;
    let expired = r#"{"status": {"token": "t", "expirationTimestamp": "2001-01-01T00:00:00Z"}}"#;
    for (script, expected) in [
        (
            "echo secret; echo 'session over' >&2; exit 7",
            "session over\nError: the kubeconfig's login plugin /bin/sh has failed",
        ),
        ("echo 'status: secret'", "has printed no ExecCredential"),
        ("while :; do echo secret-secret-secret; done", "has failed"),
        (&format!("[ ! -e ran ] && : > ran && echo '{expired}'"), "/bin/sh has failed"),
    ] {
        machine.plugin(script);
        machine.prints(expected, &[]).await;
    }
    let provider = json!({"name": "gcp", "config": {"cmd-path": "/bin/false", "cmd-args": "secret"}});
    machine.kubeconfig("config", &machine.near(), &json!({"auth-provider": provider}));
    machine.prints("no usable credentials", &[]).await;
}

#[tokio::test]
async fn kubectl_refreshes_an_expired_oidc_token() {
    // {"exp":1} and {"exp":32472144000}
    let [expired, valid] = ["a.eyJleHAiOjF9.secret", "a.eyJleHAiOjMyNDcyMTQ0MDAwfQ.secret"];
    let machine = Machine::new().await;
    for (name, token) in [("config", expired), ("refreshed", valid)] {
        let provider = json!({"name": "oidc", "config": {"id-token": token, "refresh-token": "secret"}});
        machine.kubeconfig(name, &machine.near(), &json!({"auth-provider": provider}));
    }
    let path = [("PATH", machine.directory.path().to_str().unwrap())];
    machine.prints("kubectl, which refreshes it, cannot be started", &path).await;
    // A link, since a file that was just written may still be open in another test's child.
    std::os::unix::fs::symlink("/bin/sh", machine.directory.path().join("kubectl")).unwrap();
    machine.write("get", "echo secret >&2; exit 1");
    machine.prints("kubectl could not refresh it", &path).await;
    machine.write("get", "/bin/mv refreshed config");
    machine.prints("in reached", &path).await;
    assert_eq!(machine.headers("authorization"), [format!("Bearer {valid}"), format!("Bearer {valid}")]);
}

#[tokio::test]
async fn users_and_groups_are_impersonated() {
    let machine = Machine::new().await;
    machine.kubeconfig("config", &machine.near(), &json!({"as": "other"}));
    machine.version(&[], &["--as=eve"]).await;
    assert_eq!(machine.headers("impersonate-user"), ["eve", "eve"]);
    machine.version(&[], &["--as-user=eve", "--as-group=a", "--as-group=b"]).await;
    assert_eq!(machine.headers("impersonate-group"), ["a", "b", "a", "b"]);
}
