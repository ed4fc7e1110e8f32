//! A bucket of S3, Google Cloud Storage or Azure.
//!
//! **Invariant:** a cloud's metadata service is asked for credentials only where [`WORKLOAD_IDENTITY`] says so.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::{GcpCredential, GoogleCloudStorageBuilder};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path as Key;
use object_store::{
    Certificate, ClientOptions, Error, GetOptions, ObjectStore, ObjectStoreExt as _, RetryConfig,
    StaticCredentialProvider, WriteMultipart,
};

use super::error::StoreError;
use super::settings::{StoreSettings, WORKLOAD_IDENTITY, clean_cloud_settings};

/// A file is sent and received in parts of this size. S3 takes 10,000 of them.
const PART_BYTES: usize = 8 << 20;
/// The most parts that are transferred at the same time.
const MAX_CONCURRENT_PARTS: usize = 3;
/// A store that sends nothing for this time counts as failed.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);
/// The timeout while parts are sent, whose answers come only at their end. It is enough for 0.4 Mbit/s.
const UPLOAD_IDLE_TIMEOUT: Duration = Duration::from_mins(10);
/// How often a request is repeated, and for how long beyond one timeout. S3's signatures end after 15 minutes.
const MAX_RETRIES: usize = 5;
const RETRY_TIMEOUT: Duration = Duration::from_mins(3);

/// A file in a store.
#[derive(Clone, Debug)]
pub struct StoredFile {
    pub name: String,
    pub bytes: u64,
    /// When the file was last written.
    pub changed: SystemTime,
}

/// The client of any cloud.
trait Objects: ObjectStore + PaginatedListStore {}

impl<T: ObjectStore + PaginatedListStore> Objects for T {}

/// A bucket, and the part of it that is used.
#[derive(Clone)]
pub(super) struct Bucket {
    objects: Arc<dyn Objects>,
    /// A second client, with [`UPLOAD_IDLE_TIMEOUT`].
    uploads: Arc<dyn Objects>,
    prefix: Key,
    /// The bucket's URL, without a slash at the end.
    pub(super) url: String,
}

/// A kind of bucket: how its URLs begin, which settings hold credentials, and which variables a message recommends.
struct Cloud {
    scheme: &'static str,
    /// The prefix of the names of the cloud's settings.
    prefix: &'static str,
    credentials: &'static [&'static str],
    variables_hint: &'static str,
}

/// The setting for a Google store that needs no credentials.
const UNSIGNED: &str = "google_skip_signature";

/// Credentials that the libraries use only together with further settings.
const REQUIRED_TOGETHER: [(&str, &[&str]); 4] = [
    ("aws_web_identity_token_file", &["aws_role_arn"]),
    ("aws_container_credentials_full_uri", &["aws_container_authorization_token_file"]),
    ("azure_client_secret", &["azure_client_id", "azure_tenant_id"]),
    ("azure_federated_token_file", &["azure_client_id", "azure_tenant_id"]),
];

const CLOUDS: [Cloud; 3] = [
    Cloud {
        scheme: "s3",
        prefix: "aws_",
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
        prefix: "google_",
        credentials: &[
            "google_service_account_key",
            "google_service_account",
            "google_application_credentials",
            UNSIGNED,
            WORKLOAD_IDENTITY,
        ],
        variables_hint: "GOOGLE_SERVICE_ACCOUNT_KEY",
    },
    Cloud {
        scheme: "az",
        prefix: "azure_",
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
    /// Why the settings have no complete credentials; `None` if they have. Without them the libraries would ask the cloud's
    /// metadata service.
    fn missing_credentials(&self, settings: &StoreSettings) -> Option<String> {
        let mut why = if settings.contains_key(WORKLOAD_IDENTITY) {
            "the Pod was given no workload identity: check its service account and labels in store.podTemplate".to_owned()
        } else {
            format!("there are no credentials: set {}", self.variables_hint)
        };
        for name in self.credentials {
            let Some(value) = settings.get(*name) else { continue };
            let is_on = ["1", "true", "on", "yes", "y"].contains(&value.to_lowercase().as_str());
            if name.ends_with("_skip_signature") && !is_on {
                continue;
            }
            let mut needed =
                REQUIRED_TOGETHER.iter().filter(|(own, _)| own == name).flat_map(|(_, more)| *more);
            let missing = needed.find(|more| !settings.contains_key(**more))?;
            why = format!("{} needs {}, too", name.to_uppercase(), missing.to_uppercase());
        }
        Some(why)
    }
}

/// The settings that one cloud's library knows, by its own keys.
fn known_settings<K: FromStr>(settings: &StoreSettings) -> impl Iterator<Item = (K, &String)> {
    settings.iter().filter_map(|(name, value)| Some((name.parse().ok()?, value)))
}

impl Cloud {
    fn client(
        &self,
        bucket: &str,
        settings: &StoreSettings,
        idle_timeout: Duration,
    ) -> Result<Arc<dyn Objects>, Error> {
        let options = client_options(settings)?.with_read_timeout(idle_timeout);
        let retry = RetryConfig {
            max_retries: MAX_RETRIES,
            retry_timeout: idle_timeout + RETRY_TIMEOUT,
            ..RetryConfig::default()
        };
        Ok(match self.scheme {
            "s3" => {
                let builder = AmazonS3Builder::new().with_client_options(options).with_retry(retry);
                // The library would send even one delete as DeleteObjects, which some stores lack.
                let builder = builder.with_config(AmazonS3ConfigKey::DisableBulkDelete, "true");
                let builder =
                    known_settings(settings).fold(builder, |all, (name, value)| all.with_config(name, value));
                Arc::new(builder.with_bucket_name(bucket).build()?)
            }
            "gs" => {
                let builder = GoogleCloudStorageBuilder::new().with_client_options(options).with_retry(retry);
                // The library would send even one delete as a batch of the JSON API, which some stores lack.
                let builder = builder.with_disable_bulk_delete(true);
                // Without signatures the library would still ask the metadata service before it writes.
                let unsigned =
                    self.credentials.iter().filter(|name| settings.contains_key(**name)).eq([&UNSIGNED]);
                let nothing =
                    || Arc::new(StaticCredentialProvider::new(GcpCredential { bearer: String::new() }));
                let builder = if unsigned { builder.with_credentials(nothing()) } else { builder };
                let builder =
                    known_settings(settings).fold(builder, |all, (name, value)| all.with_config(name, value));
                Arc::new(builder.with_bucket_name(bucket).build()?)
            }
            _ => {
                let builder = MicrosoftAzureBuilder::new().with_client_options(options).with_retry(retry);
                let builder =
                    known_settings(settings).fold(builder, |all, (name, value)| all.with_config(name, value));
                Arc::new(builder.with_container_name(bucket).build()?)
            }
        })
    }
}

impl Bucket {
    pub(super) fn open(scheme: &str, rest: &str, settings: &StoreSettings) -> Result<Self, StoreError> {
        let url = format!("{scheme}://{}", rest.trim_end_matches('/'));
        let unusable = |why: &str| StoreError::Unusable(format!("{url}: {why}"));
        let cloud = CLOUDS.iter().find(|cloud| cloud.scheme == scheme).ok_or_else(|| {
            unusable(
                "backups are kept in a directory, or in s3://BUCKET/…, gs://BUCKET/… or az://CONTAINER/…",
            )
        })?;
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if bucket.is_empty() {
            return Err(unusable("it names no bucket"));
        }
        let settings = clean_cloud_settings(settings, cloud.prefix).map_err(|why| unusable(&why))?;
        if let Some(why) = cloud.missing_credentials(&settings) {
            return Err(unusable(&why));
        }
        let prefix =
            Key::parse(prefix.trim_end_matches('/')).map_err(|error| unusable(&error.to_string()))?;
        let client = |idle_timeout| {
            cloud.client(bucket, &settings, idle_timeout).map_err(|error| unusable(&store_message(&error)))
        };
        let objects = client(IDLE_TIMEOUT)?;
        let uploads = client(UPLOAD_IDLE_TIMEOUT)?;
        Ok(Self { objects, uploads, prefix, url })
    }

    fn key(&self, name: &str) -> Key {
        self.prefix.clone().join(name)
    }

    pub(super) async fn size_of(&self, name: &str) -> Result<Option<u64>, Error> {
        match self.objects.head(&self.key(name)).await {
            Ok(object) => Ok(Some(object.size)),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn send(
        &self,
        file: &Path,
        name: &str,
        progress: impl Fn(u64, u64),
    ) -> Result<(), Error> {
        let mut file = File::open(file).map_err(to_io_error)?;
        let total_bytes = file.metadata().map_err(to_io_error)?.len();
        let mut sent = 0;
        let key = self.key(name);
        if total_bytes <= PART_BYTES as u64 {
            let mut bytes = Vec::new();
            file.read_to_end(&mut bytes).map_err(to_io_error)?;
            self.uploads.put(&key, bytes.into()).await?;
            progress(total_bytes, total_bytes);
            return Ok(());
        }
        let mut upload =
            WriteMultipart::new_with_chunk_size(self.uploads.put_multipart(&key).await?, PART_BYTES);
        let mut buffer = vec![0; PART_BYTES];
        loop {
            let read = file.read(&mut buffer).map_err(to_io_error)?;
            if read == 0 {
                break;
            }
            if let Err(error) = upload.wait_for_capacity(MAX_CONCURRENT_PARTS).await {
                // The remaining parts cost space until the bucket's own rule deletes them.
                drop(upload.abort().await);
                return Err(error);
            }
            upload.write(buffer.get(..read).unwrap_or_default());
            sent += read as u64;
            progress(sent, total_bytes);
        }
        upload.finish().await?;
        let stored_bytes = match self.objects.head(&key).await {
            // Credentials that may only write cannot read the size.
            Err(error) if is_denied(&error) => total_bytes,
            found => found?.size,
        };
        if stored_bytes == total_bytes {
            return Ok(());
        }
        let why = format!("it has {stored_bytes} of {total_bytes} bytes");
        Err(Error::Generic { store: "bucket", source: why.into() })
    }

    /// Copies an object in ranges. Each has its own retries, so a download goes on after a break however long it has run.
    pub(super) async fn receive(
        &self,
        name: &str,
        into: &mut File,
        progress: impl Fn(u64, u64),
    ) -> Result<(), Error> {
        let key = self.key(name);
        let part = PART_BYTES as u64;
        let object = self.objects.head(&key).await?;
        let parts = stream::iter((0..object.size).step_by(PART_BYTES)).map(async |begin| {
            let range = Some((begin..object.size.min(begin + part)).into());
            let options = GetOptions { range, ..GetOptions::default() };
            self.objects.get_opts(&key, options).await?.bytes().await
        });
        let mut parts = std::pin::pin!(parts.buffered(MAX_CONCURRENT_PARTS));
        let mut got = 0;
        while let Some(part) = parts.try_next().await? {
            into.write_all(&part).map_err(to_io_error)?;
            got += part.len() as u64;
            progress(got, object.size);
        }
        Ok(())
    }

    /// The first bytes of an object.
    pub(super) async fn first_bytes(&self, name: &str, bytes: u64) -> Result<Vec<u8>, Error> {
        Ok(self.objects.get_range(&self.key(name), 0..bytes).await?.into())
    }

    /// The content of an object that has at most `max_bytes` bytes, with one request.
    pub(super) async fn read(&self, name: &str, max_bytes: u64) -> Result<Vec<u8>, Error> {
        let answer = self.objects.get(&self.key(name)).await?;
        if answer.meta.size > max_bytes {
            return Err(to_io_error(io::ErrorKind::FileTooLarge.into()));
        }
        Ok(answer.bytes().await?.into())
    }

    pub(super) async fn delete(&self, name: &str) -> Result<(), Error> {
        match self.objects.delete(&self.key(name)).await {
            Err(Error::NotFound { .. }) => Ok(()),
            done => done,
        }
    }

    pub(super) async fn list(&self) -> Result<Vec<StoredFile>, Error> {
        let found = self.objects.list_with_delimiter(Some(&self.prefix)).await?;
        Ok(found.objects.iter().filter_map(to_stored_file).collect())
    }

    /// The page of a token, or else the first page after a name, and the token of the next page.
    pub(super) async fn page(
        &self,
        after: &str,
        page_token: Option<String>,
    ) -> Result<(Vec<StoredFile>, Option<String>), Error> {
        let prefix = Some(self.prefix.as_ref()).filter(|own| !own.is_empty()).map(|own| format!("{own}/"));
        let offset = (page_token.is_none() && !after.is_empty())
            .then(|| format!("{}{after}", prefix.as_deref().unwrap_or_default()));
        let options =
            PaginatedListOptions { offset, page_token, delimiter: Some("/".into()), ..Default::default() };
        let page = self.objects.list_paginated(prefix.as_deref(), options).await?;
        let token = page.page_token.filter(|token| !token.is_empty());
        Ok((page.result.objects.iter().filter_map(to_stored_file).collect(), token))
    }
}

fn to_stored_file(object: &object_store::ObjectMeta) -> Option<StoredFile> {
    let name = object.location.filename()?.to_owned();
    Some(StoredFile { name, bytes: object.size, changed: object.last_modified.into() })
}

/// The image has no certificates of CAs, so the well-known ones are always trusted, beside those of the machine.
fn client_options(settings: &StoreSettings) -> Result<ClientOptions, Error> {
    let plain = settings.values().any(|value| value.contains("http://"));
    let mut options = ClientOptions::new().with_timeout_disabled().with_allow_http(plain);
    for root in webpki_root_certs::TLS_SERVER_ROOT_CERTS {
        options = options.with_root_certificate(Certificate::from_der(root)?);
    }
    for own in Certificate::from_pem_bundle(settings.get("ca.crt").map_or(&[], |pem| pem.as_bytes()))? {
        options = options.with_root_certificate(own);
    }
    Ok(options)
}

fn to_io_error(error: io::Error) -> Error {
    Error::Generic { store: "file", source: Box::new(error) }
}

/// Whether the credentials lack the permission. object_store reports a refused listing as `Generic`, and the type that has the
/// HTTP status is private, so its text is classified here.
fn is_denied(error: &Error) -> bool {
    matches!(error, Error::PermissionDenied { .. }) || error.to_string().contains("403 Forbidden")
}

pub(super) fn to_store_error(what: String, error: &Error) -> StoreError {
    let message = store_message(error);
    if matches!(error, Error::NotFound { .. }) {
        return StoreError::NotFound { what, message };
    }
    if is_denied(error) {
        StoreError::Denied { what, message }
    } else {
        StoreError::Refused { what, message }
    }
}

/// The store's own sentence, if its answer has one.
fn store_message(error: &Error) -> String {
    let mut root_cause = error.to_string();
    let mut cause = std::error::Error::source(error);
    while let Some(source) = cause {
        root_cause = source.to_string();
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
    let message = message.find(|message| !message.is_empty()).unwrap_or(root_cause);
    message.lines().next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Store;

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
            Store::open(place, &settings.collect()).err().map_or_default(|error| error.to_string())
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
