//! PEM files in Secrets: what the operator reads in them, and where Go, and thus etcd and etcdctl, reads them differently.

use k8s_openapi::api::core::v1::Secret;
use quorate_etcd::credential_files;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, X509Certificate};

/// A field of a Secret as text.
pub(crate) fn field(secret: &Secret, name: &str) -> Result<String, String> {
    let bytes =
        secret.data.as_ref().and_then(|data| data.get(name)).ok_or_else(|| format!("{name} is missing"))?;
    String::from_utf8(bytes.0.clone()).map_err(|_| format!("{name} is not text"))
}

/// The text of a field without the blocks that rustls reads, but etcd does not: those with text after their first or last line.
pub(super) fn field_as_etcd_reads_it(secret: &Secret, name: &str) -> Result<String, String> {
    let (mut read, mut block) = (String::new(), 0);
    for line in field(secret, name)?.lines() {
        if text_after_marker(line).is_some() {
            read.truncate(block);
            continue;
        }
        read.extend([line, "\n"]);
        if line.starts_with("-----END ") {
            block = read.len();
        }
    }
    Ok(read)
}

/// The certificates of a PEM file, each as PEM.
pub(super) fn each_certificate(pem: &str) -> impl Iterator<Item = String> {
    const END: &str = "-----END CERTIFICATE-----";
    pem.split_inclusive(END).filter(|one| one.ends_with(END)).map(|one| format!("{}\n", one.trim_start()))
}

pub(super) fn with_certificate<T>(
    pem: &str,
    read: impl FnOnce(&X509Certificate) -> Result<T, String>,
) -> Result<T, String> {
    let (_, pem) = x509_parser::pem::parse_x509_pem(pem.as_bytes()).map_err(|_| "is not PEM".to_owned())?;
    let (_, certificate) =
        X509Certificate::from_der(&pem.contents).map_err(|_| "is not a certificate".to_owned())?;
    read(&certificate)
}

/// Whether a PEM file has a block of another type than a certificate, such as a key.
pub(super) fn has_other_blocks(pem: &str) -> bool {
    let mut labels =
        pem.split("-----BEGIN ").skip(1).filter_map(|block| block.lines().next()?.split_once("-----"));
    labels.any(|(label, _)| !label.ends_with("CERTIFICATE"))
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
    certificates(pem).is_some_and(|all| !all.is_empty() && all.iter().all(is_plain))
}

/// Whether a block is a certificate and nothing more.
pub(super) fn is_plain(block: &CertificateDer) -> bool {
    X509Certificate::from_der(block).is_ok_and(|(rest, _)| rest.is_empty())
}

/// The blocks of the type CERTIFICATE in a file; `None` if it is not PEM.
pub(super) fn certificates(pem: &[u8]) -> Option<Vec<CertificateDer<'static>>> {
    CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().ok()
}

/// A user's `ca.crt` as it may be published: only the certificates that the operator reads in it. Such a file often has the key
/// of the CA too, and what looks like a comment may be a key whose first line is damaged.
pub(crate) fn only_certificates(pem: &str) -> String {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    // A block that does not begin a line is ignored, such as one that is commented out.
    let lines = format!("\n{}", pem.replace("\r\n", "\n").replace('\r', "\n"));
    let begin = format!("\n{BEGIN}");
    // A block without an end stays as an empty one, so that a file that was cut off is not loadable.
    let bodies =
        lines.split(&begin).skip(1).map(|block| block.split_once("-----").map_or("\n", |(body, _)| body));
    keep_if_same(pem, bodies.map(|body| [BEGIN, body, "-----END CERTIFICATE-----\n"].concat()).collect())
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
        text.lines().zip(1_usize..).find_map(|(line, number)| {
            let (what, advice) = skipped_line(line)?;
            Some(format!("{name} {what} in line {number}. {advice}"))
        })
    })
}

/// What is wrong with a line that is meant to begin or end a block, and the advice.
fn skipped_line(line: &str) -> Option<(&'static str, &'static str)> {
    if let Some(after) = text_after_marker(line) {
        return Some(if after.contains('\r') {
            ("has the line ends CR", "Convert them to LF")
        } else if after.contains("-----BEGIN ") {
            ("joins two blocks", "Add a line break between them")
        } else {
            ("has text after the dashes", "Add a line break there")
        });
    }
    // Prose may mention the marker.
    match line.split_once("-----BEGIN ").filter(|_| line.trim_ascii_end().ends_with("-----"))?.0 {
        "" => None,
        before if before.starts_with('#') => None,
        "\u{feff}" => Some(("has a byte-order mark", "Save each file as ASCII before you join them")),
        _ => Some(("has characters before -----BEGIN", "Remove them")),
    }
}

fn text_after_marker(line: &str) -> Option<&str> {
    let label = line.strip_prefix("-----BEGIN ").or_else(|| line.strip_prefix("-----END "))?;
    Some(label.split_once("-----")?.1.trim_matches([' ', '\t'])).filter(|after| !after.is_empty())
}
