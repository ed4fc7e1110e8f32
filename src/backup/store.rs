//! Where snapshots are kept: in a folder, or in a bucket of S3, Google Cloud Storage or Azure.
//!
//! **Invariants:** a name appears only when the whole file is there. A cloud's metadata service is never asked for
//! credentials.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::TryStreamExt as _;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::{GcpCredential, GoogleCloudStorageBuilder};
use object_store::path::Path as Key;
use object_store::{
    Certificate, ClientOptions, Error, ObjectStore, ObjectStoreExt as _, RetryConfig,
    StaticCredentialProvider, WriteMultipart,
};
use tempfile::{NamedTempFile, TempPath};

use crate::encryption::{InvalidKey, MAGIC, OpenError, PrivateKey, Recipient, open, seal};
use crate::manifest;

/// Begins the name of a file that is being written.
const BEGUN: &str = ".quorate-backup-";
/// After this time no command writes to such a file any more.
const ABANDONED: Duration = Duration::from_hours(24);
/// A file is sent in parts of this size. S3 takes 10,000 of them.
const PART: usize = 8 << 20;
/// So many parts are sent at the same time.
const AT_ONCE: usize = 3;
/// A store that sends nothing for this time has ended.
const SILENCE: Duration = Duration::from_mins(1);
/// So often a request is repeated, for this time at most.
const TRIES: (usize, Duration) = (5, Duration::from_mins(1));

/// A folder or bucket. What is kept there may be encrypted: with `AGE_RECIPIENTS` in its settings it is, and with `AGE_IDENTITY` it
/// can be read.
pub struct Store {
    room: Room,
    recipients: Vec<Recipient>,
    identities: Vec<PrivateKey>,
}

enum Room {
    Folder(PathBuf),
    Bucket(Bucket),
}

/// A bucket, and the part of it that is used.
struct Bucket {
    objects: Arc<dyn ObjectStore>,
    prefix: Key,
    /// Its URL, without a slash at the end.
    url: String,
}

/// Credentials, keys and other settings: the environment variables of the cloud and of `age`, in lower case. `ca.crt` has the
/// authorities of a store's own certificates.
pub type StoreSettings = BTreeMap<String, String>;

/// A file in a store.
#[derive(Clone, Debug)]
pub struct Kept {
    /// Its name.
    pub name: String,
    /// Its size.
    pub bytes: u64,
    /// When it was last written.
    pub changed: SystemTime,
}

/// A file that can be read here. One that was fetched goes when this is dropped.
pub struct Local {
    /// Its path.
    pub path: PathBuf,
    _fetched: Option<TempPath>,
}

/// The store has refused, or cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The URL or its settings are wrong.
    #[error("{0}")]
    Unusable(String),
    /// The file exists, and must not be replaced.
    #[error("{0} exists")]
    Exists(String),
    /// A file or folder cannot be used.
    #[error("{what}")]
    File {
        /// What was tried.
        what: String,
        /// Why it failed.
        source: io::Error,
    },
    /// An encrypted file cannot be read.
    #[error("{what}")]
    Sealed {
        /// What was tried.
        what: String,
        /// Why it failed.
        source: OpenError,
    },
    /// The bucket has refused.
    #[error("{what}: {words}")]
    Refused {
        /// What was tried.
        what: String,
        /// The store's own words.
        words: String,
    },
}

/// A kind of bucket: how its URLs begin, which settings hold credentials, and the first of them for the message.
struct Cloud {
    scheme: &'static str,
    credentials: &'static [&'static str],
    variables_hint: &'static str,
}

/// For a Google store that asks for no credentials.
const UNSIGNED: &str = "google_skip_signature";

/// Credentials that the libraries use only together with further settings.
const NEEDS: [(&str, &[&str]); 4] = [
    ("aws_web_identity_token_file", &["aws_role_arn"]),
    ("aws_container_credentials_full_uri", &["aws_container_authorization_token_file"]),
    ("azure_client_secret", &["azure_client_id", "azure_tenant_id"]),
    ("azure_federated_token_file", &["azure_client_id", "azure_tenant_id"]),
];

const CLOUDS: [Cloud; 3] = [
    Cloud {
        scheme: "s3",
        credentials: &[
            "aws_access_key_id",
            "aws_web_identity_token_file",
            "aws_container_credentials_full_uri",
            "aws_skip_signature",
        ],
        variables_hint: "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
    },
    Cloud {
        scheme: "gs",
        credentials: &[
            "google_service_account_key",
            "google_service_account",
            "google_application_credentials",
            UNSIGNED,
        ],
        variables_hint: "GOOGLE_SERVICE_ACCOUNT_KEY",
    },
    Cloud {
        scheme: "az",
        credentials: &[
            "azure_storage_account_key",
            "azure_storage_sas_token",
            "azure_client_secret",
            "azure_federated_token_file",
            "azure_skip_signature",
        ],
        variables_hint: "AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY",
    },
];

impl Cloud {
    /// Why the settings have no whole credentials. The libraries would then ask the cloud's metadata service.
    fn lack(&self, settings: &StoreSettings) -> Option<String> {
        let mut why = format!("there are no credentials: set {}", self.variables_hint);
        for name in self.credentials {
            let Some(value) = settings.get(*name) else { continue };
            let is_on = ["1", "true", "on", "yes", "y"].contains(&value.to_lowercase().as_str());
            if name.ends_with("_skip_signature") && !is_on {
                continue;
            }
            let mut needed = NEEDS.iter().filter(|(own, _)| own == name).flat_map(|(_, more)| *more);
            let missing = needed.find(|more| !settings.contains_key(**more))?;
            why = format!("{} needs {}, too", name.to_uppercase(), missing.to_uppercase());
        }
        Some(why)
    }
}

impl Local {
    /// A file that was made here, and goes when this is dropped.
    pub fn made(file: NamedTempFile) -> Self {
        Self { path: file.path().to_owned(), _fetched: Some(file.into_temp_path()) }
    }
}

impl Store {
    /// Opens a folder, or the bucket of a URL such as `s3://bucket/folder`.
    pub fn open(place: &str, settings: &StoreSettings) -> Result<Self, StoreError> {
        let room = match place.split_once("://") {
            None => Room::Folder(PathBuf::from(place)),
            Some((scheme, rest)) => Room::Bucket(Bucket::open(scheme, rest, settings)?),
        };
        for name in ["AGE_RECIPIENTS", "AGE_IDENTITY"] {
            let setting = name.to_lowercase();
            if settings.contains_key(&setting) && words_of(settings, &setting).next().is_none() {
                return Err(StoreError::Unusable(format!("{name} has no key: set one, or remove it")));
            }
        }
        let unusable = |wrong: InvalidKey| StoreError::Unusable(wrong.to_string());
        let recipients = words_of(settings, "age_recipients").map(Recipient::parse);
        let identities = words_of(settings, "age_identity").map(PrivateKey::parse);
        Ok(Self {
            room,
            recipients: recipients.collect::<Result<_, _>>().map_err(unusable)?,
            identities: identities.collect::<Result<_, _>>().map_err(unusable)?,
        })
    }

    /// A folder whose files are not encrypted.
    pub fn folder(path: PathBuf) -> Self {
        Self { room: Room::Folder(path), recipients: Vec::new(), identities: Vec::new() }
    }

    /// The path or URL of a file in it.
    pub fn place(&self, name: &str) -> String {
        match &self.room {
            Room::Folder(folder) => folder.join(name).display().to_string(),
            Room::Bucket(bucket) => format!("{}/{name}", bucket.url),
        }
    }

    /// An empty file for what will be kept. Only this user can read it, and it goes with this process.
    pub fn begin(&self) -> Result<NamedTempFile, StoreError> {
        // What gets encrypted must not lie there before.
        self.draft(self.recipients.is_empty())
    }

    /// An empty file, in the folder or elsewhere.
    fn draft(&self, in_folder: bool) -> Result<NamedTempFile, StoreError> {
        let folder = match &self.room {
            Room::Folder(folder) if in_folder && folder.as_os_str().is_empty() => PathBuf::from("."),
            Room::Folder(folder) if in_folder => folder.clone(),
            Room::Folder(_) | Room::Bucket(_) => std::env::temp_dir(),
        };
        let made = tempfile::Builder::new().prefix(BEGUN).tempfile_in(&folder);
        made.map_err(|source| file(format!("no file can be made in {}", folder.display()), source))
    }

    /// Puts a file into the store under this name. `progress` hears how many bytes of all are there.
    pub async fn keep(
        &self,
        part: NamedTempFile,
        name: &str,
        replaces: bool,
        progress: impl Fn(u64, u64),
    ) -> Result<(), StoreError> {
        // What a snapshot holds in numbers must be known without the key.
        let part = if self.recipients.is_empty() {
            part
        } else {
            self.copied(&part, !name.ends_with(manifest::END))?
        };
        match &self.room {
            Room::Folder(folder) => {
                let path = folder.join(name);
                // Otherwise a power failure could leave the name and not the content.
                part.as_file()
                    .sync_all()
                    .map_err(|source| file(format!("could not write {}", path.display()), source))?;
                let done = if replaces { part.persist(&path) } else { part.persist_noclobber(&path) };
                match done {
                    Ok(_) => Ok(()),
                    Err(refused) if !replaces && refused.error.kind() == ErrorKind::AlreadyExists => {
                        Err(StoreError::Exists(self.place(name)))
                    }
                    Err(refused) => Err(file(format!("could not name {}", path.display()), refused.error)),
                }
            }
            Room::Bucket(bucket) => {
                let failed = |error| refused(format!("could not write {}", self.place(name)), &error);
                // Credentials that may only write do not tell.
                if !replaces && bucket.has(name).await.unwrap_or(false) {
                    return Err(StoreError::Exists(self.place(name)));
                }
                bucket.send(part.path(), name, progress).await.map_err(failed)
            }
        }
    }

    /// All files in it, but none in folders below.
    pub async fn list(&self) -> Result<Vec<Kept>, StoreError> {
        match &self.room {
            Room::Folder(folder) => files(folder),
            Room::Bucket(bucket) => {
                bucket.list().await.map_err(|error| refused(format!("could not list {}", bucket.url), &error))
            }
        }
    }

    /// Makes a file readable here.
    pub async fn fetch(&self, name: &str, progress: impl Fn(u64, u64)) -> Result<Local, StoreError> {
        let mut into = match &self.room {
            Room::Folder(folder) if !is_sealed(&folder.join(name)) => {
                return Ok(Local { path: folder.join(name), _fetched: None });
            }
            // The folder may be read-only.
            Room::Folder(_) => NamedTempFile::new()
                .map_err(|source| file(format!("there is no place to decrypt {name}"), source))?,
            Room::Bucket(_) => self.draft(false)?,
        };
        self.copy(name, into.as_file_mut(), progress).await?;
        Ok(Local::made(into))
    }

    /// Copies a file of the store into another one.
    pub async fn copy(
        &self,
        name: &str,
        into: &mut File,
        progress: impl Fn(u64, u64),
    ) -> Result<(), StoreError> {
        match &self.room {
            Room::Folder(folder) => self.unseal(&folder.join(name), name, into),
            Room::Bucket(bucket) => {
                let failed = |error| refused(format!("could not copy {}", self.place(name)), &error);
                if self.identities.is_empty() {
                    bucket.receive(name, into, progress).await.map_err(failed)?;
                    let mut begin = [0; MAGIC.len()];
                    let is_sealed = into.read_exact_at(&mut begin, 0).is_ok() && begin == MAGIC;
                    return if is_sealed { Err(self.sealed(name, OpenError::NoKey)) } else { Ok(()) };
                }
                let mut sealed = self.draft(false)?;
                bucket.receive(name, sealed.as_file_mut(), progress).await.map_err(failed)?;
                self.unseal(sealed.path(), name, into)
            }
        }
    }

    /// Copies a file to where it can get its name, and encrypts it.
    fn copied(&self, part: &NamedTempFile, encrypts: bool) -> Result<NamedTempFile, StoreError> {
        let mut copy = self.draft(true)?;
        let done = File::open(part.path()).and_then(|plain| {
            let (mut plain, mut into) = (BufReader::new(plain), BufWriter::new(copy.as_file_mut()));
            if encrypts {
                seal(&self.recipients, &mut plain, &mut into)?;
            } else {
                io::copy(&mut plain, &mut into)?;
            }
            into.flush()
        });
        done.map_err(|source| file("could not encrypt the file".to_owned(), source))?;
        Ok(copy)
    }

    fn sealed(&self, name: &str, source: OpenError) -> StoreError {
        StoreError::Sealed { what: format!("could not decrypt {}", self.place(name)), source }
    }

    /// Copies a file, and decrypts it if it is encrypted.
    fn unseal(&self, path: &Path, name: &str, into: &mut File) -> Result<(), StoreError> {
        let unread = |source| file(format!("could not read {}", self.place(name)), source);
        let mut from = File::open(path).map_err(unread)?;
        if is_sealed(path) {
            let mut into = BufWriter::new(into);
            let opened = open(&self.identities, &mut BufReader::new(from), &mut into);
            let opened = opened.and_then(|()| Ok(into.flush()?));
            return opened.map_err(|source| self.sealed(name, source));
        }
        let copied = io::copy(&mut from, into).map(drop);
        copied.map_err(|source| file(format!("could not copy {}", self.place(name)), source))
    }

    /// Deletes a file. It is no error if it is gone.
    pub async fn delete(&self, name: &str) -> Result<(), StoreError> {
        let what = || format!("could not delete {}", self.place(name));
        match &self.room {
            Room::Folder(folder) => match std::fs::remove_file(folder.join(name)) {
                Err(error) if error.kind() != ErrorKind::NotFound => Err(file(what(), error)),
                Ok(()) | Err(_) => Ok(()),
            },
            Room::Bucket(bucket) => match bucket.objects.delete(&bucket.key(name)).await {
                Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
                Err(error) => Err(refused(what(), &error)),
            },
        }
    }

    /// The names of files in a folder that commands have begun and left more than a day ago.
    pub fn abandoned(files: &[Kept]) -> impl Iterator<Item = &str> {
        let old = |file: &&Kept| file.changed.elapsed().is_ok_and(|age| age > ABANDONED);
        files.iter().filter(|file| file.name.starts_with(BEGUN)).filter(old).map(|file| file.name.as_str())
    }
}

/// The words of a setting. Lines that begin with # are comments, as in the files of `age-keygen`.
fn words_of<'a>(settings: &'a StoreSettings, name: &str) -> impl Iterator<Item = &'a str> {
    let lines = settings.get(name).map_or("", String::as_str).split(['\n', '\r']);
    lines
        .filter(|line| !line.starts_with('#'))
        .flat_map(|line| line.split([' ', ',']))
        .filter(|word| !word.is_empty())
}

fn is_sealed(path: &Path) -> bool {
    let mut begin = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAGIC.len() as u64).read_to_end(&mut begin));
    read.is_ok() && begin == MAGIC
}

/// The settings that one cloud's library knows, by its own keys.
fn known<K: FromStr>(settings: &StoreSettings) -> impl Iterator<Item = (K, &String)> {
    settings.iter().filter_map(|(name, value)| Some((name.parse().ok()?, value)))
}

impl Bucket {
    fn open(scheme: &str, rest: &str, settings: &StoreSettings) -> Result<Self, StoreError> {
        let url = format!("{scheme}://{}", rest.trim_end_matches('/'));
        let unusable = |why: &str| StoreError::Unusable(format!("{url}: {why}"));
        let cloud = CLOUDS.iter().find(|cloud| cloud.scheme == scheme).ok_or_else(|| {
            unusable("backups are kept in a folder, or in s3://BUCKET/…, gs://BUCKET/… or az://CONTAINER/…")
        })?;
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if bucket.is_empty() {
            return Err(unusable("it names no bucket"));
        }
        if let Some(why) = cloud.lack(settings) {
            return Err(unusable(&why));
        }
        let prefix =
            Key::parse(prefix.trim_end_matches('/')).map_err(|error| unusable(&error.to_string()))?;
        let options = options(settings).map_err(|error| unusable(&store_message(&error)))?;
        let retry = RetryConfig { max_retries: TRIES.0, retry_timeout: TRIES.1, ..RetryConfig::default() };
        let wrong = |error: Error| unusable(&store_message(&error));
        let objects: Arc<dyn ObjectStore> = match scheme {
            "s3" => {
                let builder = AmazonS3Builder::new().with_client_options(options).with_retry(retry);
                let builder =
                    known(settings).fold(builder, |all, (name, value)| all.with_config(name, value));
                Arc::new(builder.with_bucket_name(bucket).build().map_err(wrong)?)
            }
            "gs" => {
                let builder = GoogleCloudStorageBuilder::new().with_client_options(options).with_retry(retry);
                // Without signatures the library would still ask the metadata service before it writes.
                let unsigned =
                    cloud.credentials.iter().filter(|name| settings.contains_key(**name)).eq([&UNSIGNED]);
                let nothing =
                    || Arc::new(StaticCredentialProvider::new(GcpCredential { bearer: String::new() }));
                let builder = if unsigned { builder.with_credentials(nothing()) } else { builder };
                let builder =
                    known(settings).fold(builder, |all, (name, value)| all.with_config(name, value));
                Arc::new(builder.with_bucket_name(bucket).build().map_err(wrong)?)
            }
            _ => {
                let builder = MicrosoftAzureBuilder::new().with_client_options(options).with_retry(retry);
                let builder =
                    known(settings).fold(builder, |all, (name, value)| all.with_config(name, value));
                Arc::new(builder.with_container_name(bucket).build().map_err(wrong)?)
            }
        };
        Ok(Self { objects, prefix, url })
    }

    fn key(&self, name: &str) -> Key {
        self.prefix.clone().join(name)
    }

    async fn has(&self, name: &str) -> Result<bool, Error> {
        match self.objects.head(&self.key(name)).await {
            Ok(_) => Ok(true),
            Err(Error::NotFound { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn send(&self, file: &Path, name: &str, progress: impl Fn(u64, u64)) -> Result<(), Error> {
        let failed = |error: io::Error| Error::Generic { store: "file", source: Box::new(error) };
        let mut file = File::open(file).map_err(failed)?;
        let (all, mut sent) = (file.metadata().map_err(failed)?.len(), 0);
        let key = self.key(name);
        if all <= PART as u64 {
            let mut bytes = Vec::new();
            file.read_to_end(&mut bytes).map_err(failed)?;
            self.objects.put(&key, bytes.into()).await?;
            progress(all, all);
            return Ok(());
        }
        let mut upload = WriteMultipart::new_with_chunk_size(self.objects.put_multipart(&key).await?, PART);
        let mut buffer = vec![0; PART];
        loop {
            let read = file.read(&mut buffer).map_err(failed)?;
            if read == 0 {
                break;
            }
            if let Err(error) = upload.wait_for_capacity(AT_ONCE).await {
                // What remains costs room until the bucket's own rule deletes it.
                drop(upload.abort().await);
                return Err(error);
            }
            upload.write(buffer.get(..read).unwrap_or_default());
            sent += read as u64;
            progress(sent, all);
        }
        upload.finish().await?;
        let kept = self.objects.head(&key).await?.size;
        if kept == all {
            return Ok(());
        }
        let why = format!("it has {kept} of {all} bytes");
        Err(Error::Generic { store: "bucket", source: why.into() })
    }

    async fn receive(&self, name: &str, into: &mut File, progress: impl Fn(u64, u64)) -> Result<(), Error> {
        let answer = self.objects.get(&self.key(name)).await?;
        let (all, mut got) = (answer.meta.size, 0);
        let mut parts = answer.into_stream();
        while let Some(part) = parts.try_next().await? {
            let written = into.write_all(&part);
            written.map_err(|error| Error::Generic { store: "file", source: Box::new(error) })?;
            got += part.len() as u64;
            progress(got, all);
        }
        Ok(())
    }

    async fn list(&self) -> Result<Vec<Kept>, Error> {
        let found = self.objects.list_with_delimiter(Some(&self.prefix)).await?;
        let kept = |object: object_store::ObjectMeta| {
            Some(Kept {
                name: object.location.filename()?.to_owned(),
                bytes: object.size,
                changed: object.last_modified.into(),
            })
        };
        Ok(found.objects.into_iter().filter_map(kept).collect())
    }
}

/// The image has no certificates of authorities, so the known ones are always trusted, beside those of the machine.
fn options(settings: &StoreSettings) -> Result<ClientOptions, Error> {
    let plain = settings.values().any(|value| value.contains("http://"));
    let mut options =
        ClientOptions::new().with_timeout_disabled().with_read_timeout(SILENCE).with_allow_http(plain);
    for root in webpki_root_certs::TLS_SERVER_ROOT_CERTS {
        options = options.with_root_certificate(Certificate::from_der(root)?);
    }
    for own in Certificate::from_pem_bundle(settings.get("ca.crt").map_or(&[], |pem| pem.as_bytes()))? {
        options = options.with_root_certificate(own);
    }
    Ok(options)
}

fn files(folder: &Path) -> Result<Vec<Kept>, StoreError> {
    let read = |source| file(format!("could not read the folder {}", folder.display()), source);
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(read)? {
        let entry = entry.map_err(read)?;
        // Another command may have deleted it meanwhile.
        let Ok(metadata) = entry.metadata() else { continue };
        let Ok(name) = entry.file_name().into_string() else { continue };
        if metadata.is_file() {
            found.push(Kept { name, bytes: metadata.len(), changed: metadata.modified().map_err(read)? });
        }
    }
    Ok(found)
}

fn file(what: String, source: io::Error) -> StoreError {
    StoreError::File { what, source }
}

fn refused(what: String, error: &Error) -> StoreError {
    StoreError::Refused { what, words: store_message(error) }
}

/// The store's own sentence, if its answer has one.
fn store_message(error: &Error) -> String {
    let mut all = error.to_string();
    let mut cause = std::error::Error::source(error);
    while let Some(source) = cause {
        all = source.to_string();
        cause = source.source();
    }
    let whole = error.to_string();
    let between = |begin: &str, end: &str| {
        let (_, rest) = whole.split_once(begin)?;
        Some(rest.split_once(end)?.0.trim().to_owned())
    };
    let message = [
        ("<Message>", "</Message>"),
        ("\"message\": \"", "\""),
        ("\"message\":\"", "\""),
        ("<Code>", "</Code>"),
    ];
    let mut message = message.into_iter().filter_map(|(begin, end)| between(begin, end));
    let message = message.find(|message| !message.is_empty()).unwrap_or(all);
    message.lines().next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stores_sentence_is_found_in_json_with_and_without_spaces() {
        for answer in [r#"400: {"error": {"message": "No."}}"#, r#"400: {"error":{"message":"No."}}"#] {
            assert_eq!(store_message(&Error::Generic { store: "GCS", source: answer.into() }), "No.");
        }
    }

    #[test]
    fn a_bucket_without_credentials_is_refused_before_any_request() {
        let why = |place: &str, settings: &[(&str, &str)]| {
            let settings = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            Store::open(place, &settings.collect()).err().map(|error| error.to_string()).unwrap_or_default()
        };
        assert_eq!(
            why("s3://b/etcd/", &[("aws_region", "eu-central-1")]),
            "s3://b/etcd: there are no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        );
        assert!(why("gs://b", &[]).contains("GOOGLE_SERVICE_ACCOUNT_KEY"));
        assert!(why("az://b", &[]).contains("AZURE_STORAGE_ACCOUNT_NAME"));
        assert!(why("s3://b", &[("aws_skip_signature", "false")]).contains("there are no credentials"));
        assert!(why("s3://b", &[("aws_web_identity_token_file", "token")]).contains("needs AWS_ROLE_ARN"));
        let half = [("azure_client_secret", "s"), ("azure_client_id", "i")];
        assert_eq!(why("az://b", &half), "az://b: AZURE_CLIENT_SECRET needs AZURE_TENANT_ID, too");
        assert!(why("ftp://b", &[]).contains("or in s3://BUCKET/"));
        assert!(why("s3:///x", &[("aws_access_key_id", "a")]).contains("names no bucket"));
        assert_eq!(why("/backups", &[]), "");
        assert!(why("/backups", &[("age_recipients", "age1x")]).contains("is no public key of age"));
        assert!(why("/backups", &[("age_recipients", " ")]).contains("AGE_RECIPIENTS has no key"));
    }
}
