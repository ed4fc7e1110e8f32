//! The arguments of `restore-keys`.

use quorate_api::EtcdBackupSchedule;
use quorate_backup::choose::Target;

use super::sides::Sides;
use crate::backup::schedule::Schedule;
use crate::backup::when::parse_revision;
use crate::connect::Host;
use crate::exit::Exit;
use crate::problem::Problem;
use crate::status;
use crate::terminal::quoted_flags;

/// Tells the command in a Pod how the user has called it, without the prefix and the state.
const CALLER_VARIABLE: &str = "QUORATE_CALLED_AS";

#[derive(clap::Args, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub(super) sides: Sides,
    /// Undo the last deletion below the prefix: its keys get their last values. This is the default if no state of a backup is named.
    /// With --revision or --at, every key that existed then and was deleted since gets the value that it had before its first deletion.
    /// It reads etcd's own history, which needs the role root, and a continuous backup for what etcd has compacted.
    #[arg(long, conflicts_with_all = ["file", "cluster_id"])]
    pub(super) undo: bool,
    /// Like --undo, but read only what etcd itself keeps.
    #[arg(long, conflicts_with_all = ["from", "schedule", "at", "file", "cluster_id"])]
    pub(super) no_backup: bool,
    /// Ignore deletions after this revision, and leave alone the keys that have changed after it. A listing ends with a command that has
    /// this flag, and so writes only what was listed.
    #[arg(long, value_name = "REVISION", value_parser = parse_revision)]
    until: Option<i64>,
    /// Write the keys that are gone. Without this, the command only lists them.
    #[arg(long)]
    pub(super) yes: bool,
    /// Also give keys that have changed since the snapshot, or that were written again after the deletion, their old values.
    #[arg(long)]
    pub(super) overwrite: bool,
    #[arg(long, env = CALLER_VARIABLE, hide = true)]
    called_as: Option<String>,
}

impl Arguments {
    /// Sets `undo` unless a state of a backup is named.
    pub(super) fn with_default_state(mut self) -> anyhow::Result<Self> {
        self.undo = self.undo || self.no_backup || !self.sides.names_a_state()?;
        let names_no_beginning = self.sides.when.request(&self.sides.for_cluster).target == Target::Backup;
        if self.undo && self.until.is_some() && names_no_beginning {
            let what =
                "--until ends the deletions that are undone: name the revision before them with --revision";
            return Err(Problem::Usage(what.to_owned()).into());
        }
        Ok(self)
    }

    pub(super) fn has_until(&self) -> bool {
        self.until.is_some()
    }

    /// The revision at which etcd's keys are judged: that of `--until`, or else etcd's own.
    pub(super) fn until(&self, head: i64) -> Result<i64, Problem> {
        match self.until {
            Some(until) if until > head => Err(Problem::Usage(format!(
                "etcd is only at revision {head}, so nothing was written: leave --until and --yes out to list the keys"
            ))),
            until => Ok(until.unwrap_or(head)),
        }
    }

    /// Runs the same command in a Pod of the schedule.
    pub(super) async fn run_in_pod(&self, schedule: Schedule) -> anyhow::Result<Exit> {
        let switches = [("--undo", self.undo), ("--yes", self.yes), ("--overwrite", self.overwrite)];
        let switches = switches.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.to_owned());
        let flags = switches.chain(self.until.map(|until| format!("--until={until}"))).collect();
        let schedule = schedule.with_variable(CALLER_VARIABLE, &self.called_as().await?);
        schedule.run_with_etcd(&["restore-keys", "--from"], self.sides.flags(flags)).await
    }

    /// The command that writes what was listed. `state` has the flags that name where the values are from.
    pub(super) async fn approving_command(&self, state: Vec<String>, until: i64) -> anyhow::Result<String> {
        let mut words = vec![self.called_as().await?];
        words.extend(quoted_flags([
            ("prefix", self.sides.prefix.clone()),
            ("escaped-prefix", self.sides.escaped_prefix.as_ref().map(ToString::to_string)),
        ]));
        words.extend(state);
        words.push(format!("--until={until}"));
        words.extend(self.overwrite.then(|| "--overwrite".to_owned()));
        words.push("--yes".to_owned());
        Ok(words.join(" "))
    }

    /// The command, with the flags that lead it to the same etcd and store.
    async fn called_as(&self) -> anyhow::Result<String> {
        if let Some(command) = &self.called_as {
            return Ok(command.clone());
        }
        let Sides { name, from, choice, when, access, target, .. } = &self.sides;
        let mut words = match name {
            Some(name) => {
                let scope_flags = target.connection.arguments(&target.connection.open().await?);
                vec![format!("kubectl quorate restore-keys {name} {scope_flags}")]
            }
            None => [vec!["quorate restore-keys".to_owned()], target.endpoint_flags()].concat(),
        };
        words.extend(quoted_flags([
            ("from", from.as_ref().map(|from| from.display().to_string())),
            ("schedule", choice.schedule.clone()),
            ("cluster", when.of_cluster.clone()),
        ]));
        words.extend(access.flags());
        words.extend(self.no_backup.then(|| "--no-backup".to_owned()));
        Ok(words.join(" "))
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
