//! Mistakes with certificates, keys and passwords: the message names the cause, and shows no secret.

use std::fs;

use tempfile::TempDir;

use crate::program::quorate;

/// Nothing listens there, and no test gets as far as a connection.
const URL: &str = "https://127.0.0.1:1";

struct Files {
    directory: TempDir,
    certificate: String,
    key: String,
}

impl Files {
    fn new() -> Self {
        let issued = rcgen::generate_simple_self_signed(["client".to_owned()]).unwrap();
        let directory = tempfile::tempdir().unwrap();
        Self { directory, certificate: issued.cert.pem(), key: issued.signing_key.serialize_pem() }
    }

    /// Writes a file, and returns its path.
    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        let file = self.directory.path().join(name);
        fs::write(&file, content).unwrap();
        file.to_str().unwrap().to_owned()
    }

    fn assert_no_key_in(&self, output: &str) {
        let mut base64 = self.key.lines().filter(|line| !line.starts_with("-----"));
        assert!(!base64.any(|line| output.contains(line)), "{output}");
    }
}

/// What `health` and `mirror` print with these values of the flags for the CA, the certificate and the key.
fn outputs([ca, certificate, key]: [&str; 3]) -> [String; 2] {
    let flags = |prefix: &str| {
        [("cacert", ca), ("cert", certificate), ("key", key)]
            .map(|(flag, value)| format!("--{prefix}{flag}={value}"))
    };
    let health = [&["health".to_owned(), format!("--endpoints={URL}")][..], &flags("")].concat();
    let mirror =
        ["mirror", "--dry-run", "--source", URL, "--target", "https://127.0.0.1:2"].map(str::to_owned);
    let mirror = [&mirror[..], &flags("source-"), &flags("target-")].concat();
    [health, mirror].map(|arguments| {
        let (code, output) = quorate(&arguments.iter().map(String::as_str).collect::<Vec<_>>());
        assert_ne!(code, Some(0), "{output}");
        output
    })
}

#[test]
fn a_key_in_place_of_a_file_name_is_not_printed() {
    let files = Files::new();
    let certificate = files.write("client.crt", &files.certificate);
    let key = files.write("client.key", &files.key);
    for values in [
        [&*certificate, &certificate, &files.key],
        [&certificate, &files.key, &certificate],
        [&files.key, &certificate, &key],
    ] {
        for output in outputs(values) {
            assert!(output.contains("in place of a file's name"), "{output}");
            files.assert_no_key_in(&output);
        }
    }
}

#[test]
fn a_mirrors_file_is_not_quoted() {
    let files = Files::new();
    let ca = files.write("ca.crt", &files.certificate);
    let config = |credentials: &str| {
        format!(
            "active: a\nsites:\n- {{name: a, endpoints: [{URL:?}], credentials: {{authorityFile: {ca:?}, {credentials}}}}}\n\
             - {{name: b, endpoints: [\"https://127.0.0.1:2\"], credentials: {{authorityFile: {ca:?}}}}}\n"
        )
    };
    for (text, cause) in [
        (config("password: hunter2"), "unknown field `password`"),
        (config(&format!("certificateFile: {ca:?}, keyFile: {:?}", files.key)), "in place of a file's name"),
        (files.key.clone(), "line 1"),
        ("hunter2\n".to_owned(), "line 1"),
    ] {
        let (code, output) = quorate(&["mirror", "--dry-run", "--config", &files.write("mirror.yaml", text)]);
        assert!(code != Some(0) && output.contains(cause) && !output.contains("hunter2"), "{output}");
        files.assert_no_key_in(&output);
    }
}

#[test]
fn a_damaged_file_is_named() {
    let files = Files::new();
    let certificate = files.write("client.crt", &files.certificate);
    let key = files.write("client.key", &files.key);
    let cut = files.write("cut.crt", &files.certificate[..200]);
    let other_key = files.write("other.key", Files::new().key);
    for (values, file, cause) in [
        ([&*certificate, &certificate, &other_key], "other.key", "does not belong"),
        ([&certificate, &cut, &key], "cut.crt", "damaged"),
        ([&cut, &certificate, &key], "cut.crt", "damaged"),
    ] {
        for output in outputs(values) {
            assert!(output.contains(file) && output.contains(cause), "{output}");
        }
    }
}
