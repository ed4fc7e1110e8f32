//! Where the backup of a restore is.

use std::path::Path;

use kube::ResourceExt as _;
use quorate_api::EtcdCluster;
use quorate_api::backup::BackupStore;
use quorate_api::reference::SecretRef;
use quorate_api::restore::{RestoreFrom, SourceRef};

use super::upload::{Uploaded, upload_file};
use crate::backup::schedule::ScheduleChoice;
use crate::connect::Host;
use crate::output::Output;
use crate::problem::Problem;
use crate::status::backups::{list_schedules, single_backups};
use crate::terminal::quoted_flags;

/// Without these flags it is the store of the cluster's schedule, or else of its newest EtcdBackup.
#[derive(clap::Args, Debug)]
pub(super) struct Source {
    #[command(flatten)]
    choice: ScheduleChoice,
    /// Name of an EtcdBackup.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["schedule", "from", "claim"])]
    backup: Option<String>,
    /// The URL of a bucket, or a file on this machine, which is copied to a new volume: a snapshot of any tool, also compressed.
    #[arg(long, value_name = "URL|FILE", conflicts_with_all = ["schedule", "claim"], group = "store")]
    from: Option<String>,
    /// Name of a PersistentVolumeClaim with backups.
    #[arg(long, value_name = "NAME", conflicts_with = "schedule", group = "store")]
    claim: Option<String>,
    /// With --from or --claim: name of the Secret with the bucket's credentials, or with AGE_IDENTITY.
    #[arg(long, value_name = "NAME", requires = "store")]
    secret: Option<String>,
}

impl Source {
    pub(super) fn names_a_backup(&self) -> bool {
        self.backup.is_some()
    }

    pub(super) async fn find(
        &self,
        host: &Host,
        cluster: &EtcdCluster,
        output: Output,
    ) -> anyhow::Result<RestoreFrom> {
        let named = |name: String| Some(SourceRef { name });
        let mut from = RestoreFrom::default();
        let mut store = BackupStore {
            secret_ref: self.secret.clone().map(|name| SecretRef { name }),
            ..BackupStore::default()
        };
        match (&self.backup, &self.from, &self.claim) {
            (Some(backup), ..) => return Ok(RestoreFrom { backup_ref: named(backup.clone()), ..from }),
            (_, Some(url), _) if url.contains("://") => {
                if self.secret.is_none() {
                    return Err(Problem::Usage(
                        "a bucket needs credentials: name their Secret with --secret".to_owned(),
                    )
                    .into());
                }
                let file = url.rsplit_once('/').filter(|(bucket, file)| {
                    !bucket.ends_with('/') && quorate_backup::catalog::looks_like_snapshot(file)
                });
                store.url = Some(file.map_or(url.as_str(), |(bucket, _)| bucket).to_owned());
                from.file = file.map(|(_, file)| file.to_owned());
            }
            (_, Some(file), _) => {
                let Uploaded { claim, file } = upload_file(host, cluster, Path::new(file), output).await?;
                store.claim_name = Some(claim);
                from.file = Some(file);
            }
            (_, _, Some(claim)) => store.claim_name = Some(claim.clone()),
            (None, None, None) => {
                let name = cluster.name_any();
                let all = list_schedules(host, &name).await?;
                if all.is_empty()
                    && let Some(newest) = single_backups(host, &name).await?.pop()
                {
                    return Ok(RestoreFrom { backup_ref: named(newest.name_any()), ..from });
                }
                if all.is_empty() {
                    let what = format!(
                        "{name} has no EtcdBackupSchedule and no finished EtcdBackup: name a file or a bucket with --from, or a volume with --claim"
                    );
                    return Err(Problem::Usage(what).into());
                }
                return Ok(RestoreFrom {
                    schedule_ref: named(self.choice.among(&all, host, &name)?.name_any()),
                    ..from
                });
            }
        }
        Ok(RestoreFrom { store: Some(store), ..from })
    }
}

/// The flags that name this source again.
pub(super) fn source_flags(from: &RestoreFrom) -> Vec<String> {
    let BackupStore { url, secret_ref, claim_name, .. } = from.store.clone().unwrap_or_default();
    let name = |source: &Option<SourceRef>| source.clone().map(|source| source.name);
    quoted_flags([
        ("schedule", name(&from.schedule_ref)),
        ("backup", name(&from.backup_ref)),
        ("from", url),
        ("claim", claim_name),
        ("secret", secret_ref.map(|secret| secret.name)),
    ])
}
