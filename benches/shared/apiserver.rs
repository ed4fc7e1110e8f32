//! A kube-apiserver on loopback that stores its objects in the etcd that is measured.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::api::{Patch, PatchParams};
use quorate_etcd::address::ClientIdentity;
use serde_json::json;

pub(crate) struct Apiserver {
    process: Child,
    /// In the namespace `default`.
    pub(crate) api: Api<ConfigMap>,
    _files: tempfile::TempDir,
}

impl Apiserver {
    pub(crate) fn start(
        program: &Path,
        endpoints: &[String],
        identity: &ClientIdentity,
        more: &[&str],
    ) -> Self {
        let files = tempfile::tempdir().unwrap();
        let file = |name: &str, content: &[u8]| {
            let path = files.path().join(name);
            std::fs::write(&path, content).unwrap();
            path.display().to_string()
        };
        let (key, token) = (file("tls.key", &identity.key), format!("{:032x}", rand::random::<u128>()));
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let flags = [
            (
                "etcd-servers",
                endpoints.iter().map(|one| format!("https://{one}")).collect::<Vec<_>>().join(","),
            ),
            ("etcd-cafile", file("ca.crt", &identity.authority)),
            ("etcd-certfile", file("tls.crt", &identity.certificate)),
            ("etcd-keyfile", key.clone()),
            ("service-account-key-file", file("tls.crt", &identity.certificate)),
            ("service-account-signing-key-file", key),
            ("service-account-issuer", "https://busy.invalid".to_owned()),
            ("token-auth-file", file("tokens", format!("{token},bench,bench,system:masters\n").as_bytes())),
            // etcd's compaction reads the whole database, with or without an operator.
            ("etcd-compaction-interval", "0".to_owned()),
            ("authorization-mode", "RBAC".to_owned()),
            ("cert-dir", files.path().display().to_string()),
            ("bind-address", "127.0.0.1".to_owned()),
            ("advertise-address", "127.0.0.1".to_owned()),
            ("secure-port", port.to_string()),
            ("endpoint-reconciler-type", "none".to_owned()),
            ("service-cluster-ip-range", "10.0.0.0/24".to_owned()),
        ];
        let mut command = Command::new(program);
        command
            .args(flags.map(|(flag, value)| format!("--{flag}={value}")))
            .args(more)
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let mut config = kube::Config::new(format!("https://127.0.0.1:{port}").parse().unwrap());
        // It makes its own certificate. A request that the client repeats would hide a failure.
        (config.accept_invalid_certs, config.default_retry) = (true, false);
        config.auth_info.token = Some(token.into());
        let api = Api::namespaced(config.try_into().unwrap(), "default");
        Self { process: command.spawn().unwrap(), api, _files: files }
    }

    pub(crate) async fn is_ready(&mut self) -> bool {
        assert_eq!(self.process.try_wait().unwrap(), None, "kube-apiserver has ended");
        self.write(0).await.is_ok()
    }

    pub(crate) async fn write(&self, number: u64) -> kube::Result<ConfigMap> {
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "busy"}, "data": {"number": number.to_string()}});
        self.api.patch("busy", &PatchParams::apply("bench"), &Patch::Apply(object)).await
    }
}

impl Drop for Apiserver {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}
