//! Copies the client certificate from its Secret into files that only this user can read.

use std::ffi::OsString;
use std::io::Write as _;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use anyhow::Context as _;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use quorate_api::EtcdUser;
use quorate_client::handshake::{Handshake, probe};
use quorate_etcd::address::{Address, ClientIdentity};
use quorate_plan::names::is_name;
use tempfile::TempDir;

use super::forward::ADDRESS;
use crate::connect::Host;
use crate::problem::Problem;

/// Keys of the Secret, and etcdctl's variables for the files.
const FILES: [(&str, &str); 3] =
    [("ca.crt", "ETCDCTL_CACERT"), ("tls.crt", "ETCDCTL_CERT"), ("tls.key", "ETCDCTL_KEY")];

/// Files with a client certificate, which are deleted when this is dropped.
pub(super) struct CertificateFiles {
    directory: TempDir,
    /// Variables with user and password, if the certificate does not name the user.
    login: Vec<(&'static str, OsString)>,
}

/// Reads the client certificate of `cluster` from the Secret `name`.
pub(crate) async fn identity_of(host: &Host, cluster: &str, name: &str) -> anyhow::Result<ClientIdentity> {
    let secret = read_secret(host, cluster, name).await?;
    let [authority, certificate, key] = FILES.map(|(file, _)| required_field(&secret, name, file));
    Ok(ClientIdentity { authority: authority?, certificate: certificate?, key: key? })
}

async fn read_secret(host: &Host, cluster: &str, name: &str) -> anyhow::Result<Secret> {
    let Some(secret) = host.objects().find(name).await? else {
        return Err(Problem::Other(format!(
            "the Secret {name} with the client certificate does not exist in namespace {} (yet); see \
                 `kubectl quorate status {cluster} -n {0}`",
            host.namespace
        ))
        .into());
    };
    Ok(secret)
}

/// A field of the Secret `name` that is not empty.
fn required_field(secret: &Secret, name: &str, key: &str) -> Result<Vec<u8>, Problem> {
    let value = secret.data.as_ref().and_then(|data| data.get(key));
    let value = value.filter(|ByteString(value)| !value.is_empty()).map(|ByteString(value)| value.clone());
    value.ok_or_else(|| {
        Problem::Other(format!(
            "the Secret {name} has no {key}; add it if spec.tls.secrets names this Secret, else wait some seconds for \
             the operator to do so"
        ))
    })
}

impl CertificateFiles {
    /// Stores the client certificate of `cluster` from the Secret `name`.
    pub(super) async fn fetch(host: &Host, cluster: &str, name: &str) -> anyhow::Result<Self> {
        Self::store(&read_secret(host, cluster, name).await?, name)
    }

    /// Stores the certificate of an EtcdUser of `cluster`, and keeps its password.
    pub(super) async fn of_user(host: &Host, cluster: &str, user: &str) -> anyhow::Result<Self> {
        let (namespace, name) = user.split_once('/').unwrap_or((&host.namespace, user));
        if !is_name(namespace) || !is_name(name) {
            return Err(Problem::Usage(format!(
                "--as {user:?} is no EtcdUser: write NAME or NAMESPACE/NAME"
            ))
            .into());
        }
        let see = format!("see `kubectl quorate users {cluster} -n {}`", host.namespace);
        let found = host.objects_in::<EtcdUser>(Some(namespace)).find(name).await?;
        let found = found.filter(|found| found.cluster() == (host.namespace.clone(), cluster.to_owned()));
        let found = found.ok_or_else(|| {
            Problem::Other(format!("{cluster} has no EtcdUser {name} in namespace {namespace}; {see}"))
        })?;
        let secret_name = found.secret_name();
        let secret = host.objects_in::<Secret>(Some(namespace)).find(&secret_name).await?;
        let secret = secret.ok_or_else(|| {
            Problem::Other(format!(
                "the EtcdUser {name} in {namespace} has no Secret yet, and its status says why; {see}"
            ))
        })?;
        if required_field(&secret, &secret_name, "tls.crt").is_err() {
            return Err(Problem::Other(format!("the Secret {secret_name} in {namespace} has no certificate; with tls.mode Secrets it needs spec.tls.caSecretRef; {see}")).into());
        }
        let mut files = Self::store(&secret, &secret_name)?;
        if found.spec.password {
            let password = OsString::from_vec(required_field(&secret, &secret_name, "password")?);
            files.login = vec![("ETCDCTL_USER", found.etcd_name().into()), ("ETCDCTL_PASSWORD", password)];
        }
        Ok(files)
    }

    fn store(secret: &Secret, name: &str) -> anyhow::Result<Self> {
        let private = std::fs::Permissions::from_mode(0o700);
        let directory = tempfile::Builder::new()
            .prefix("quorate-ctl-")
            .permissions(private)
            .tempdir()
            .context("could not make a private directory for the client certificate")?;
        for (key, _) in FILES {
            write_private(&directory.path().join(key), &required_field(secret, name, key)?)
                .with_context(|| format!("could not store {key} for etcdctl"))?;
        }
        Ok(Self { directory, login: Vec::new() })
    }

    /// Finds out by which name to address this machine, `127.0.0.1` or `localhost`: etcdctl accepts only a name that
    /// the certificate of the member behind `port` has, and in mode Secrets the user has chosen the names. If the
    /// handshakes are inconclusive, the first name that was not refused is used.
    pub(super) async fn accepted_host_name(&self, port: u16, server: &str) -> anyhow::Result<&'static str> {
        const MAX_HANDSHAKE_RETRIES: usize = 3;
        let read = |key: &str| std::fs::read(self.directory.path().join(key));
        let identity = ClientIdentity {
            authority: read("ca.crt")?,
            certificate: read("tls.crt")?,
            key: read("tls.key")?,
        };
        for name in [ADDRESS, "localhost"] {
            let address = Address { dial: format!("{ADDRESS}:{port}"), name: name.to_owned() };
            let mut handshake = probe(&address, &identity).await;
            // A port that is forwarded through a slow apiserver can miss the deadline.
            for _ in 0..MAX_HANDSHAKE_RETRIES {
                if !matches!(handshake, Handshake::Failed(_)) {
                    break;
                }
                handshake = probe(&address, &identity).await;
            }
            if !matches!(handshake, Handshake::WrongName(_)) {
                return Ok(name);
            }
        }
        Err(Problem::Other(format!(
            "the certificate in the Secret {server} has neither the DNS name localhost nor the address 127.0.0.1, so \
             etcdctl refuses it on a forwarded port; add localhost to the certificate"
        ))
        .into())
    }

    /// Variables that tell etcdctl where the files are.
    pub(super) fn environment(&self) -> impl Iterator<Item = (&'static str, OsString)> {
        FILES
            .iter()
            .map(|(key, variable)| (*variable, self.directory.path().join(key).into()))
            .chain(self.login.clone())
    }
}

fn write_private(path: &Path, content: &[u8]) -> std::io::Result<()> {
    let mut file = std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(content)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rustls::ServerConfig;
    use rustls::pki_types::PrivateKeyDer;
    use rustls::pki_types::pem::PemObject as _;
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    fn secret(keys: &[&str]) -> Secret {
        let data = keys.iter().map(|key| ((*key).to_owned(), ByteString(b"PEM".to_vec()))).collect();
        Secret { data: Some(data), ..Secret::default() }
    }

    #[test]
    fn files_are_private_and_go_with_the_value() {
        let credentials =
            CertificateFiles::store(&secret(&["ca.crt", "tls.crt", "tls.key"]), "main-client").unwrap();
        let directory = credentials.directory.path().to_owned();
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&directory), 0o700);
        for (_, path) in credentials.environment() {
            assert_eq!(mode(path.as_ref()), 0o600);
            assert_eq!(std::fs::read(&path).unwrap(), b"PEM");
        }
        drop(credentials);
        assert!(!directory.exists());
    }

    /// The name that is chosen for a server whose certificate has `names`.
    async fn chosen(names: &[&str]) -> anyhow::Result<&'static str> {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let made = rcgen::generate_simple_self_signed(names)?;
        let certificate = made.cert.pem();
        let key = made.signing_key.serialize_pem();
        let config =
            ServerConfig::builder_with_provider(Arc::new(quorate_client::credentials::tls_provider()))
                .with_protocol_versions(&[&rustls::version::TLS12])?
                .with_no_client_auth()
                .with_single_cert(
                    vec![made.cert.der().clone()],
                    PrivateKeyDer::from_pem_slice(key.as_bytes())?,
                )?;
        let listener = TcpListener::bind((ADDRESS, 0)).await?;
        let port = listener.local_addr()?.port();
        let server = tokio::spawn(async move {
            let acceptor = TlsAcceptor::from(Arc::new(config));
            while let Ok((socket, _)) = listener.accept().await {
                drop(acceptor.accept(socket).await);
            }
        });
        let text = |text: &str| ByteString(text.as_bytes().to_vec());
        let fields = [("ca.crt", &certificate), ("tls.crt", &certificate), ("tls.key", &key)];
        let data = fields.into_iter().map(|(name, value)| (name.to_owned(), text(value))).collect();
        let credentials =
            CertificateFiles::store(&Secret { data: Some(data), ..Secret::default() }, "own-client")?;
        let chosen = credentials.accepted_host_name(port, "own-server").await;
        server.abort();
        chosen
    }

    #[tokio::test]
    async fn the_local_port_is_dialled_by_the_name_that_the_users_certificate_has() {
        assert_eq!(chosen(&["main.test.svc", "localhost"]).await.unwrap(), "localhost");
        assert_eq!(chosen(&["localhost", "127.0.0.1"]).await.unwrap(), "127.0.0.1");
        let error = chosen(&["main.test.svc"]).await.unwrap_err().to_string();
        assert!(error.contains("own-server") && error.contains("localhost"), "{error}");
    }

    #[test]
    fn an_incomplete_secret_is_named() {
        let error = CertificateFiles::store(&secret(&["ca.crt", "tls.crt"]), "main-client").err().unwrap();
        assert!(error.to_string().contains("the Secret main-client has no tls.key"), "{error}");
    }
}
