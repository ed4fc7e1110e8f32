//! Certificates of one cluster: a CA, a certificate for its members, and one for their clients.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, SanType};

/// The files in one directory. etcd reads its certificate at every handshake, but the CA only once.
pub struct Certificates {
    folder: PathBuf,
    addresses: Vec<IpAddr>,
    authority: Issuer<'static, KeyPair>,
}

/// Value of `--auth-token` for tokens that are signed with a new key.
pub(crate) fn signed_tokens(folder: &Path, seconds: u32) -> String {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let (private, public) = (folder.join("token.key"), folder.join("token.pem"));
    fs::write(&private, key.serialize_pem()).unwrap();
    fs::write(&public, key.public_key_pem()).unwrap();
    let (private, public) = (private.display(), public.display());
    format!("jwt,priv-key={private},pub-key={public},sign-method=ES256,ttl={seconds}s")
}

impl Certificates {
    pub fn new(folder: &Path, addresses: &[IpAddr]) -> Self {
        fs::create_dir_all(folder).unwrap();
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name.push(DnType::CommonName, "authority");
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        fs::write(folder.join("ca.pem"), parameters.self_signed(&key).unwrap().pem()).unwrap();
        let authority = Issuer::new(parameters, key);
        let certificates = Self { folder: folder.to_owned(), addresses: addresses.to_vec(), authority };
        certificates.renew();
        certificates
    }

    /// Replaces the certificates of members and clients.
    pub fn renew(&self) {
        self.renew_for(Duration::from_hours(365 * 24));
    }

    /// The same with this life.
    pub fn renew_for(&self, life: Duration) {
        self.leaf("server", self.addresses.iter().copied().map(SanType::IpAddress).collect(), life);
        self.leaf("client", Vec::new(), life);
    }

    fn leaf(&self, name: &str, names: Vec<SanType>, life: Duration) {
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters.subject_alt_names = names;
        parameters.not_after = (SystemTime::now() + life).into();
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        self.write(&format!("{name}.pem"), &parameters.signed_by(&key, &self.authority).unwrap().pem());
        self.write(&format!("{name}.key"), &key.serialize_pem());
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.folder.join(name), text).unwrap();
    }

    /// Files for a client: CA, certificate and key.
    pub fn client(&self) -> [PathBuf; 3] {
        ["ca.pem", "client.pem", "client.key"].map(|name| self.folder.join(name))
    }

    /// The same files for a new certificate with this common name.
    pub fn issue(&self, user: &str) -> [PathBuf; 3] {
        self.leaf(user, Vec::new(), Duration::from_hours(24));
        ["ca.pem", &format!("{user}.pem"), &format!("{user}.key")].map(|name| self.folder.join(name))
    }

    pub fn server_flags(&self) -> [(&'static str, String); 4] {
        let file = |name: &str| self.folder.join(name).display().to_string();
        [
            ("cert-file", file("server.pem")),
            ("key-file", file("server.key")),
            ("trusted-ca-file", file("ca.pem")),
            ("client-cert-auth", "true".to_owned()),
        ]
    }
}
