//! Certificates in the fields of Secrets.

use k8s_openapi::api::core::v1::Secret;
use quorate_etcd::credential_files;
use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::pem_file::{Block, PemFile, Reader};

/// A field of a Secret as text.
pub(crate) fn text_field(secret: &Secret, name: &str) -> Result<String, String> {
    let bytes =
        secret.data.as_ref().and_then(|data| data.get(name)).ok_or_else(|| format!("{name} is missing"))?;
    String::from_utf8(bytes.0.clone()).map_err(|_| format!("{name} is not text"))
}

/// The certificates of a PEM file, each as PEM.
pub(super) fn each_certificate(pem: &str) -> impl Iterator<Item = String> {
    PemFile::parse(pem)
        .all_blocks()
        .into_iter()
        .filter(Block::is_certificate)
        .filter_map(|block| block.source())
}

/// The bytes of the first block of a PEM file.
pub(super) fn first_block(pem: &str) -> Option<CertificateDer<'static>> {
    PemFile::parse(pem).blocks(Reader::Operator).first()?.decode()
}

pub(super) fn with_certificate<T>(
    pem: &str,
    read: impl FnOnce(&X509Certificate) -> Result<T, String>,
) -> Result<T, String> {
    let der = first_block(pem).ok_or("is not PEM")?;
    let (_, certificate) = X509Certificate::from_der(&der).map_err(|_| "is not a certificate".to_owned())?;
    read(&certificate)
}

/// The CAs that a Secret trusts, as they may be published.
pub fn trust(secret: &Secret) -> Option<String> {
    Some(only_certificates(&String::from_utf8_lossy(&secret.data.as_ref()?.get("ca.crt")?.0)))
}

/// The CAs that a mirror's agent reads in a `ca.crt`, as they may be published. It also reads files with a byte-order mark, in UTF-16
/// or with indented lines.
pub(crate) fn trust_of_agent(file: &[u8]) -> String {
    let read = credential_files::certificates(file).unwrap_or_default();
    keep_if_same(&String::from_utf8_lossy(file), only_certificates(&read))
}

/// Whether clients can load a file with CAs. One damaged certificate stops both etcdctl and the operator.
pub fn is_loadable(pem: &[u8]) -> bool {
    let text = String::from_utf8_lossy(pem);
    PemFile::parse(&text)
        .certificates(Reader::Operator)
        .is_some_and(|all| !all.is_empty() && all.iter().all(is_plain))
}

/// Whether a block is a certificate and nothing more.
pub(super) fn is_plain(block: &CertificateDer) -> bool {
    X509Certificate::from_der(block).is_ok_and(|(rest, _)| rest.is_empty())
}

/// A user's `ca.crt` as it may be published. Such a file often has the key of the CA too.
pub(crate) fn only_certificates(pem: &str) -> String {
    keep_if_same(pem, PemFile::parse(pem).publishable_certificates())
}

/// Copies that earlier releases have made are not written again for their line ends.
fn keep_if_same(file: &str, filtered: String) -> String {
    if file.lines().filter(|line| !line.is_empty()).eq(filtered.lines()) { file.to_owned() } else { filtered }
}

/// Names a field that looks right in an editor, but has a PEM block that Go (`encoding/pem`) skips without an error. The block
/// may be needless.
pub(super) fn wrong_encoding(secret: &Secret, fields: &[&str]) -> Option<String> {
    fields.iter().find_map(|&name| {
        let text = String::from_utf8_lossy(&secret.data.as_ref()?.get(name)?.0);
        if text.contains("B\0E\0G\0I\0N") {
            return Some(format!("{name} is in UTF-16, which etcd cannot read. Save the file as ASCII"));
        }
        let (defect, line) = PemFile::parse(&text).first_defect()?;
        let (description, advice) = defect.description_and_advice();
        Some(format!("{name} {description} in line {line}. {advice}"))
    })
}
