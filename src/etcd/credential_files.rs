//! Certificates and passwords in files as editors save them.

use std::path::Path;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidCredentialFile {
    #[error("it is not a text file")]
    NoText,
    #[error(
        "it is binary (DER), not PEM; convert a certificate with `openssl x509 -inform der`, a key with `openssl pkey -inform der`, and a bundle with `openssl pkcs12`"
    )]
    Binary,
    #[error("it has no certificate in PEM, which begins with -----BEGIN CERTIFICATE-----")]
    NoCertificate,
    #[error(
        "it has no private key in PEM for the certificate, which begins with -----BEGIN PRIVATE KEY-----"
    )]
    NoKey,
    #[error("the key of the certificate has a passphrase; remove it with `openssl pkey`")]
    Encrypted,
}

/// A file's content stands where its name belongs. The message must not repeat the content, which may be a private key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a certificate or key is given in place of a file's name; write it into a file, and give the path of that"
)]
pub struct ContentAsName;

/// Checks that a path may be shown in a message: it is not PEM, neither plain nor in Base64 as in a Secret.
pub fn check_name(file: &Path) -> Result<(), ContentAsName> {
    let name = file.to_string_lossy();
    if name.contains("-----BEGIN") || name.contains("LS0tLS1CRUdJT") { Err(ContentAsName) } else { Ok(()) }
}

/// The text of a file in UTF-8, or in UTF-16 with a byte-order mark, without the mark.
pub fn text(bytes: &[u8]) -> Result<String, InvalidCredentialFile> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if is_malformed { Err(InvalidCredentialFile::NoText) } else { Ok(text.into_owned()) }
}

/// The password in a file: the text without the line breaks at its end. Spaces and tabs are part of the password.
pub fn password(bytes: &[u8]) -> Result<String, InvalidCredentialFile> {
    let text = text(bytes)?;
    // No command line or variable can set a password with NUL, so the file is binary or has an unknown encoding.
    if text.contains('\0') {
        return Err(InvalidCredentialFile::NoText);
    }
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

/// The text of a PEM file that has a certificate, with LF line ends and no indentation.
pub fn certificates(bytes: &[u8]) -> Result<String, InvalidCredentialFile> {
    let text = normalize_pem(bytes)?;
    if text.contains("-----BEGIN CERTIFICATE-----") {
        Ok(text)
    } else {
        Err(InvalidCredentialFile::NoCertificate)
    }
}

/// The text of a PEM file that has a private key without a passphrase, with LF line ends and no indentation.
pub fn key(bytes: &[u8]) -> Result<String, InvalidCredentialFile> {
    let text = normalize_pem(bytes)?;
    if text.contains("ENCRYPTED") {
        return Err(InvalidCredentialFile::Encrypted);
    }
    if text.contains("PRIVATE KEY-----") { Ok(text) } else { Err(InvalidCredentialFile::NoKey) }
}

fn normalize_pem(bytes: &[u8]) -> Result<String, InvalidCredentialFile> {
    // DER begins with a sequence whose length takes one or two bytes.
    if matches!(bytes, [0x30, 0x81 | 0x82, ..]) {
        return Err(InvalidCredentialFile::Binary);
    }
    // Text around the blocks may be in any encoding.
    let (text, ..) = encoding_rs::UTF_8.decode(bytes);
    // A copy from YAML is indented.
    Ok(text
        .split(['\n', '\r'])
        .map(str::trim)
        .filter(|line| !line.is_empty())
        .flat_map(|line| [line, "\n"])
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_the_same_however_an_editor_has_saved_it() {
        let wide = |read: fn(u16) -> [u8; 2]| "\u{feff}gehäuse".encode_utf16().flat_map(read).collect();
        let files: [Vec<u8>; 4] =
            ["gehäuse".into(), "\u{feff}gehäuse".into(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)];
        assert_eq!(files.map(|file| text(&file)), [const { "gehäuse" }; 4].map(|text| Ok(text.to_owned())));
        assert_eq!(text(b"geh\xe4use"), Err(InvalidCredentialFile::NoText), "Latin-1 is not guessed");
    }

    #[test]
    fn a_password_keeps_everything_but_its_final_line_breaks() {
        for wanted in
            ["secret", "gehäuse", " two words ", "tab\t", "\"quoted\"", "# no comment", "two\nlines"]
        {
            for line_end in ["", "\n", "\r\n", "\r", "\n\n", "\r\n\r\n"] {
                let marked = format!("\u{feff}{wanted}{line_end}");
                let files: [Vec<u8>; 4] = [
                    format!("{wanted}{line_end}").into(),
                    marked.clone().into(),
                    marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                    marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
                ];
                for file in files {
                    assert_eq!(password(&file).as_deref(), Ok(wanted), "{file:?}");
                }
            }
        }
    }

    #[test]
    fn a_password_in_an_unknown_encoding_is_refused() {
        let without_mark: Vec<u8> = "secret".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for file in [&without_mark[..], b"geh\xe4use", b"\xff\xfes\0e"] {
            assert_eq!(password(file), Err(InvalidCredentialFile::NoText), "{file:?}");
        }
    }

    #[test]
    fn what_is_no_certificate_or_key_is_named() {
        let pem = |name: &str| format!("\u{feff}text before\r\n-----BEGIN {name}-----\r\n").into_bytes();
        assert!(certificates(&pem("CERTIFICATE")).is_ok());
        for name in ["PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY"] {
            assert!(key(&pem(name)).is_ok(), "{name}");
        }
        assert!(certificates(b"# Z\xfcrich\n-----BEGIN CERTIFICATE-----\n").is_ok(), "a comment in Latin-1");
        assert_eq!(certificates(&pem("PRIVATE KEY")), Err(InvalidCredentialFile::NoCertificate));
        assert_eq!(certificates(&[0x30, 0x82, 1, 2]), Err(InvalidCredentialFile::Binary));
        assert_eq!(key(&pem("CERTIFICATE")), Err(InvalidCredentialFile::NoKey));
        assert_eq!(key(&pem("ENCRYPTED PRIVATE KEY")), Err(InvalidCredentialFile::Encrypted));
        assert_eq!(key(b""), Err(InvalidCredentialFile::NoKey));
    }
}
