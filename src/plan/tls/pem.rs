//! Certificates and keys in the PEM files of Secrets.
//!
//! **Invariant: no private key is published, whatever its label and position are.** Text is only passed on if it decodes to
//! X.509 certificates and nothing more.

use k8s_openapi::api::core::v1::Secret;
use pem::{EncodeConfig, LineEnding, Pem};
use quorate_etcd::credential_files;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::prelude::{FromDer, X509Certificate};

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";
const BEGIN_CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----";
const END_CERTIFICATE: &str = "-----END CERTIFICATE-----";

/// The program that reads a PEM file. The programs differ in which blocks they skip without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reader {
    /// rustls, which also accepts the line ends CR, and text after an END marker.
    Operator,
    /// Go's `encoding/pem`, as in etcd and etcdctl, which skips a block unless both markers are alone on their lines.
    Etcd,
}

impl Reader {
    /// The blocks of the type CERTIFICATE; `None` if one of them is not Base64 or was cut off.
    pub(super) fn certificates(self, file: &str) -> Option<Vec<CertificateDer<'static>>> {
        match self {
            Self::Operator => CertificateDer::pem_slice_iter(file.as_bytes()).collect::<Result<_, _>>().ok(),
            Self::Etcd => blocks_read_by_etcd(file)
                .filter(|block| block.starts_with(BEGIN_CERTIFICATE))
                .map(|block| first_certificate(&block))
                .collect(),
        }
    }

    /// The key in PKCS#8, PKCS#1 or SEC1. Go tries only the first block of a key (`X509KeyPair` in crypto/tls).
    pub(super) fn private_key(self, file: &str) -> Option<PrivateKeyDer<'static>> {
        let text = match self {
            Self::Operator => file,
            Self::Etcd => &blocks_read_by_etcd(file).find(|block| block.ends_with("PRIVATE KEY-----\n"))?,
        };
        PrivateKeyDer::from_pem_slice(text.as_bytes()).ok()
    }
}

/// Cuts a file before each BEGIN marker that starts a line, and drops the text before the first. The blocks are decoded one by one,
/// because rustls prepends the body of a block without an END marker to the next block.
fn split_before_blocks<'a>(file: &'a str, line_ends: &[char]) -> Vec<&'a str> {
    let starts = file.match_indices(BEGIN).map(|(start, _)| start);
    let starts: Vec<usize> =
        starts.filter(|&start| start == 0 || file.split_at(start).0.ends_with(line_ends)).collect();
    let ends = starts.iter().copied().skip(1).chain([file.len()]);
    starts.iter().zip(ends).filter_map(|(&start, end)| file.get(start..end)).collect()
}

/// The blocks that etcd does not skip, each up to its END marker, with LF line ends and without empty lines.
pub(super) fn blocks_read_by_etcd(file: &str) -> impl Iterator<Item = String> {
    split_before_blocks(file, &['\n']).into_iter().filter_map(|text| {
        let mut block = String::new();
        for line in text.lines().filter(|line| !line.trim_ascii().is_empty()) {
            if has_misplaced_marker(line) {
                return None;
            }
            block.extend([line.trim_ascii_end(), "\n"]);
            if line.starts_with(END) {
                break;
            }
        }
        Some(block)
    })
}

/// Whether a line, without its LF or CRLF, looks like a marker in an editor but is none for etcd. Only spaces and tabs may follow a
/// marker. A block that is commented out and prose that mentions a marker do not count.
fn has_misplaced_marker(line: &str) -> bool {
    let shown = line.replace('\0', "");
    let looks_like_marker = shown.starts_with(BEGIN)
        || shown.starts_with(END)
        || shown.contains(BEGIN) && !shown.starts_with('#') && shown.trim_ascii_end().ends_with(DASHES);
    let after_label =
        [BEGIN, END].iter().find_map(|marker| Some(line.strip_prefix(marker)?.split_once(DASHES)?.1));
    looks_like_marker && !after_label.is_some_and(|rest| rest.trim_matches([' ', '\t']).is_empty())
}

/// Describes the first of these fields with a PEM block that looks right in an editor, but that etcd skips without an error. The
/// block may be needless.
pub(super) fn describe_skipped_block(secret: &Secret, fields: &[&str]) -> Option<String> {
    fields.iter().find_map(|&name| {
        let file = String::from_utf8_lossy(&secret.data.as_ref()?.get(name)?.0);
        let line = file.lines().position(has_misplaced_marker)? + 1;
        Some(format!(
            "{name} has other characters beside the PEM marker in line {line}, which may be invisible. Put each -----BEGIN and -----END marker alone on its line, and save the file as ASCII with LF or CRLF line ends and no byte-order mark"
        ))
    })
}

/// Whether a key has a passphrase. PKCS#8 shows that in the label, the older formats in a header.
pub(super) fn is_encrypted(key: &str) -> bool {
    key.contains("-----BEGIN ENCRYPTED") || key.contains(",ENCRYPTED")
}

/// A field of a Secret as text.
pub(crate) fn text_field(secret: &Secret, name: &str) -> Result<String, String> {
    let bytes =
        secret.data.as_ref().and_then(|data| data.get(name)).ok_or_else(|| format!("{name} is missing"))?;
    String::from_utf8(bytes.0.clone()).map_err(|_| format!("{name} is not text"))
}

/// The valid certificates in a PEM file, each in the user's own spelling: issued chains are compared with this text, so another
/// spelling would renew them.
pub(super) fn each_certificate(file: &str) -> impl Iterator<Item = String> {
    file.split(BEGIN_CERTIFICATE).skip(1).filter_map(|rest| {
        let (body, _) = rest.split_once(END_CERTIFICATE)?;
        let block = format!("{BEGIN_CERTIFICATE}{body}{END_CERTIFICATE}\n");
        let is_valid = !body.contains(DASHES) && is_plain_certificate(&first_certificate(&block)?);
        is_valid.then_some(block)
    })
}

/// The DER of the first certificate in a PEM file.
pub(super) fn first_certificate(file: &str) -> Option<CertificateDer<'static>> {
    CertificateDer::from_pem_slice(file.as_bytes()).ok()
}

/// Calls `read` with the first certificate in a PEM file.
pub(super) fn with_certificate<T>(
    file: &str,
    read: impl FnOnce(&X509Certificate) -> Result<T, String>,
) -> Result<T, String> {
    let der = first_certificate(file).ok_or("is not PEM")?;
    let (_, certificate) = X509Certificate::from_der(&der).map_err(|_| "is not a certificate".to_owned())?;
    read(&certificate)
}

/// The CAs that a Secret trusts, as they may be published.
pub fn trust(secret: &Secret) -> Option<String> {
    Some(only_certificates(&String::from_utf8_lossy(&secret.data.as_ref()?.get("ca.crt")?.0)))
}

/// The CAs that a mirror's agent reads in a `ca.crt`, as they may be published. The agent also reads files with a byte-order mark, in
/// UTF-16 or with indented lines.
pub(crate) fn trust_of_agent(file: &[u8]) -> String {
    let read = credential_files::certificates(file).unwrap_or_default();
    keep_if_same(&String::from_utf8_lossy(file), only_certificates(&read))
}

/// Whether clients can load a file with CAs. One damaged certificate stops both etcdctl and the operator.
pub fn is_loadable(file: &[u8]) -> bool {
    Reader::Operator
        .certificates(&String::from_utf8_lossy(file))
        .is_some_and(|all| !all.is_empty() && all.iter().all(|der| is_plain_certificate(der)))
}

/// Whether the bytes are a certificate and nothing more.
pub(super) fn is_plain_certificate(der: &[u8]) -> bool {
    X509Certificate::from_der(der).is_ok_and(|(rest, _)| rest.is_empty())
}

/// The certificates that the operator reads in a user's `ca.crt`, as they may be published. The file often has the key of the CA, too.
/// A damaged certificate becomes an empty block, so that the result is not loadable either.
pub(crate) fn only_certificates(file: &str) -> String {
    // `pem::encode_many` would put an empty line between the blocks, and so change every published bundle.
    let encode = |block: &str| {
        let der = first_certificate(block).filter(|der| is_plain_certificate(der));
        let block = Pem::new("CERTIFICATE", der.as_deref().unwrap_or_default());
        pem::encode_config(&block, EncodeConfig::new().set_line_ending(LineEnding::LF))
    };
    let blocks = split_before_blocks(file, &['\n', '\r']).into_iter();
    keep_if_same(file, blocks.filter(|block| block.starts_with(BEGIN_CERTIFICATE)).map(encode).collect())
}

/// Returns `file` if it differs from `filtered` only in its line breaks. Release 0.2.0 (format 3) still copied the file as it was, and
/// such a copy is not written again for its line ends or the width of its lines.
fn keep_if_same(file: &str, filtered: String) -> String {
    let is_same = file.lines().flat_map(str::bytes).eq(filtered.lines().flat_map(str::bytes));
    if is_same { file.to_owned() } else { filtered }
}

#[cfg(test)]
mod tests {
    use super::{Reader, each_certificate, is_loadable, only_certificates};

    /// A certificate and its key.
    fn pair() -> (String, String) {
        let made = rcgen::generate_simple_self_signed(["ca".to_owned()]).unwrap();
        (made.cert.pem(), made.signing_key.serialize_pem())
    }

    #[test]
    fn a_key_is_not_passed_on_whatever_its_label_and_position_are() {
        let (good, key) = pair();
        let key_lines: Vec<&str> = key.lines().collect();
        let secret = key_lines[1];
        let mislabelled = key.replace("PRIVATE KEY", "CERTIFICATE");
        let forms =
            [key.clone(), mislabelled, key_lines[..3].join("\n") + "\n", key_lines[1..].join("\n") + "\n"];
        let lines: Vec<&str> = good.split_inclusive('\n').collect();
        for form in &forms {
            for at in 0..=lines.len() {
                let (before, after) = lines.split_at(at);
                for rest in [after.concat(), String::new()] {
                    let file = format!("{good}{}{form}{rest}{good}", before.concat());
                    let passed_on = only_certificates(&file) + &each_certificate(&file).collect::<String>();
                    assert!(!passed_on.contains(secret), "{file}");
                    let published = only_certificates(&file).replace(&good, "");
                    assert!(published.lines().all(|line| line.starts_with("-----")), "{file}");
                    assert!(each_certificate(&file).all(|one| one == good), "{file}");
                }
            }
        }
    }

    #[test]
    fn a_key_inside_a_certificates_block_or_after_the_last_one_is_not_passed_on() {
        let made = rcgen::generate_simple_self_signed(["ca".to_owned()]).unwrap();
        let good = made.cert.pem();
        let both = [made.cert.der().to_vec(), made.signing_key.serialize_der()].concat();
        let joined = pem::encode(&pem::Pem::new("CERTIFICATE", both));
        assert_eq!(each_certificate(&joined).count(), 0);
        assert!(only_certificates(&joined).lines().all(|line| line.starts_with("-----")));
        assert_eq!(only_certificates(&(good.clone() + &made.signing_key.serialize_pem())), good);
    }

    #[test]
    fn a_key_that_was_cut_off_does_not_damage_the_certificate_after_it() {
        let (good, key) = pair();
        let cut = key.replace("-----END PRIVATE KEY-----\n", "");
        assert_eq!(only_certificates(&format!("{cut}{good}")), good);
    }

    #[test]
    fn a_certificate_that_was_cut_off_makes_the_published_file_unloadable() {
        let (good, key) = pair();
        let cut = good.replace("-----END CERTIFICATE-----\n", "");
        for file in [format!("{good}{cut}"), format!("{cut}{good}"), format!("{cut}{key}{good}")] {
            assert!(!is_loadable(only_certificates(&file).as_bytes()), "{file}");
        }
    }

    #[test]
    fn the_certificates_of_a_chain_keep_their_spelling() {
        let good = pair().0.replace('\n', "\r\n");
        let wanted = format!("{}\n", good.trim_end());
        let file = format!("\u{feff}{}{good}", good.trim_end());
        assert_eq!(each_certificate(&file).collect::<Vec<_>>(), [wanted.as_str(); 2]);
    }

    #[test]
    fn an_encrypted_key_hides_the_one_after_it() {
        let key = |header: &str| {
            format!("-----BEGIN EC PRIVATE KEY-----\n{header}AAAA\n-----END EC PRIVATE KEY-----\n")
        };
        let both = key("Proc-Type: 4,ENCRYPTED\n\n") + &key("");
        for reader in [Reader::Operator, Reader::Etcd] {
            assert!(reader.private_key(&key("")).is_some());
            assert!(reader.private_key(&both).is_none());
        }
    }

    #[test]
    fn etcd_skips_blocks_that_the_operator_reads() {
        let (good, _) = pair();
        for file in [good.replace('\n', "\r"), format!("{} # the root\n", good.trim_end())] {
            let count = |reader: Reader| reader.certificates(&file).map(|all| all.len());
            assert_eq!((count(Reader::Operator), count(Reader::Etcd)), (Some(1), Some(0)), "{file:?}");
        }
    }

    #[test]
    fn markers_that_overlap_are_no_certificate() {
        for file in ["-----BEGIN -----END -----", "-----END X-----BEGIN X-----END X-----", "-----BEGIN é"] {
            for reader in [Reader::Operator, Reader::Etcd] {
                assert!(reader.certificates(file).is_none_or(|all| all.is_empty()));
            }
            assert_eq!(only_certificates(file), "");
        }
    }
}
