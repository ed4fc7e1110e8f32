//! Which state of which cluster a user names.

use jiff::Zoned;
use quorate_backup::choose::{Request, Target};

use super::time::{format_utc, parse_past_time};
use crate::terminal;

/// The value of `--at`.
#[derive(Clone, Debug)]
enum At {
    Latest,
    Time(Zoned),
}

/// A state in a store. Each command has its own default.
#[derive(clap::Args, Debug)]
pub(crate) struct When {
    /// The state at the end of this revision of etcd: a backup's revision, or any revision with continuous backups.
    #[arg(long, value_name = "REVISION", value_parser = parse_revision, conflicts_with = "at")]
    pub(crate) revision: Option<i64>,
    /// With continuous backups, the state at this time: 14:03 or "yesterday 14:03" in the time zone of this machine,
    /// "2026-12-24 14:03:00 UTC", or "10 minutes ago". "latest" is the last state that is kept.
    #[arg(long, value_name = "TIME", value_parser = parse_point_in_time, allow_hyphen_values = true)]
    at: Option<At>,
    /// File name of a backup, as `backups` shows it: its own state, without later changes. With --at or --revision, the backup to which the changes are applied.
    #[arg(long, value_name = "FILE", value_parser = file_name)]
    pub(crate) file: Option<String>,
    /// Name of the cluster whose backups are used, if the store holds several clusters.
    #[arg(long = "cluster", value_name = "NAME")]
    pub(crate) of_cluster: Option<String>,
    /// Cluster ID whose backups are used, if several match.
    #[arg(long, value_name = "ID")]
    pub(crate) cluster_id: Option<String>,
}

/// The cluster that gets the data. The operator sets these.
#[derive(clap::Args, Debug)]
#[expect(clippy::struct_field_names, reason = "they are the names of the flags")]
pub(crate) struct ForCluster {
    #[arg(long, env = "QUORATE_FOR_CLUSTER", hide = true)]
    pub(crate) for_cluster: Option<String>,
    #[arg(long, env = "QUORATE_FOR_CLUSTER_ID", hide = true)]
    for_cluster_id: Option<String>,
    #[arg(long, env = "QUORATE_FOR_NAMESPACE", hide = true)]
    for_namespace: Option<String>,
}

impl When {
    pub(crate) fn request(
        &self,
        ForCluster { for_cluster, for_cluster_id, for_namespace }: &ForCluster,
    ) -> Request {
        let target = match (&self.at, self.revision) {
            (Some(At::Latest), _) => Target::Latest,
            (Some(At::Time(time)), _) => Target::Time(time.timestamp().as_millisecond()),
            (None, revision) => revision.map_or(Target::Backup, Target::Revision),
        };
        Request {
            cluster: self.of_cluster.clone(),
            cluster_id: self.cluster_id.clone(),
            file: self.file.clone(),
            target,
            for_cluster: for_cluster.clone(),
            for_cluster_id: for_cluster_id.clone(),
            for_namespace: for_namespace.clone(),
        }
    }

    /// The value of `--at`, in a form that means the same on another machine.
    pub(crate) fn time(&self) -> Option<String> {
        self.at.as_ref().map(|at| match at {
            At::Latest => "latest".to_owned(),
            At::Time(time) => time.timestamp().to_string(),
        })
    }

    /// These flags as arguments of a command on another machine.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let flags = [
            ("at", self.time()),
            ("revision", self.revision.map(|revision| revision.to_string())),
            ("file", self.file.clone()),
            ("cluster", self.of_cluster.clone()),
            ("cluster-id", self.cluster_id.clone()),
        ];
        flags.into_iter().filter_map(|(flag, value)| Some(format!("--{flag}={}", value?))).collect()
    }

    /// Prints how `--at` was understood.
    pub(crate) fn echo(&self) {
        let Some(At::Time(time)) = &self.at else { return };
        let zone = time.time_zone().iana_name().map_or_default(|name| format!(" ({name})"));
        let local = if time.offset().is_zero() {
            String::new()
        } else {
            format!("{}{zone}, which is ", time.strftime("%F %T %:z"))
        };
        terminal::print_error(&format!(
            "--at is read as {local}{} UTC.",
            format_utc(time.timestamp().as_millisecond())
        ));
    }
}

fn parse_point_in_time(text: &str) -> Result<At, String> {
    match text.trim().to_lowercase().as_str() {
        "latest" | "now" => Ok(At::Latest),
        // jiff would silently use UTC instead of an unknown zone.
        _ if let Some(zone) = std::env::var_os("TZ")
            && jiff::tz::TimeZone::try_system().is_err() =>
        {
            Err(format!("TZ={} names no time zone: use one such as Europe/Berlin", zone.display()))
        }
        _ => parse_past_time(text, &Zoned::now()).map(At::Time),
    }
}

/// Reads a number, also with separators between groups of three digits.
pub(crate) fn parse_revision(text: &str) -> Result<i64, String> {
    let groups: Vec<&str> = text.trim().split([',', '.', '_', ' ', '\'', '\u{a0}', '\u{202f}']).collect();
    let is_grouped = groups.iter().skip(1).all(|group| group.len() == 3);
    let number = groups.concat().parse().ok().filter(|number| is_grouped && *number > 0);
    number.ok_or_else(|| "give a revision from 1 on, such as 48211 or 1,000,048,211".to_owned())
}

fn file_name(text: &str) -> Result<String, String> {
    if text.contains('/') || text.is_empty() {
        return Err("give a file name without a directory, as `kubectl quorate backups` shows it".to_owned());
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revision_is_read_as_it_is_printed() {
        for text in ["1000000015", "1,000,000,015", "1.000.000.015", "1 000 000 015", "1_000_000_015"] {
            assert_eq!(parse_revision(text), Ok(1_000_000_015), "{text}");
        }
        for text in ["", "0", "-5", "1,5", "1e9", "99999999999999999999"] {
            assert!(parse_revision(text).is_err(), "{text}");
        }
    }
}
