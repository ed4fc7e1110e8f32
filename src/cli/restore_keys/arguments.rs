//! The arguments of `restore-keys`.

use quorate_api::EtcdBackupSchedule;

use super::sides::Sides;
use crate::connect::Host;
use crate::problem::Problem;
use crate::status;

#[derive(clap::Args, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub(super) sides: Sides,
    /// Undo the last deletion below the prefix: its keys get their last values. With --revision or --at, every key that existed then
    /// and was deleted since gets the value that it had before its first deletion.
    /// It reads etcd's own history, which needs the role root, and a continuous backup for what etcd has compacted.
    #[arg(long, conflicts_with_all = ["file", "cluster_id"])]
    pub(super) undo: bool,
    /// With --undo, read only what etcd itself keeps.
    #[arg(long, requires = "undo", conflicts_with_all = ["from", "schedule", "at"])]
    pub(super) no_backup: bool,
    /// Write the keys that are gone. Without this, the command only shows what it would write.
    #[arg(long)]
    pub(super) yes: bool,
    /// Also give keys that have changed since the snapshot, or that were written again after the deletion, their old values.
    #[arg(long)]
    pub(super) overwrite: bool,
}

impl Arguments {
    /// The flags that the same command gets in a Pod.
    pub(super) fn switches(&self) -> Vec<String> {
        let all = [("--undo", self.undo), ("--yes", self.yes), ("--overwrite", self.overwrite)];
        all.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.to_owned()).collect()
    }

    /// The schedules of the EtcdCluster, unless the command is about another etcd or store.
    pub(super) async fn schedules(&self) -> anyhow::Result<Option<(&String, Host, Vec<EtcdBackupSchedule>)>> {
        let Sides { name: Some(name), from: None, target, .. } = &self.sides else { return Ok(None) };
        if target.is_foreign() {
            return Ok(None);
        }
        let host = target.connection.open().await?;
        let schedules = match status::backups::list_schedules(&host, name).await {
            // `--undo` can still read etcd's own history.
            Err(Problem::Forbidden(_)) if self.undo => Vec::new(),
            schedules => schedules?,
        };
        Ok(Some((name, host, schedules)))
    }
}
