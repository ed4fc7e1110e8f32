//! `restore-keys`: shows how keys differ from those in a snapshot, and writes them back when asked to.

mod arguments;
mod report;
mod sides;
mod undo;

use quorate_backup::contents::value_of;

pub(crate) use self::arguments::Arguments;
pub(crate) use self::report::Counts;
use self::report::Report;
use self::sides::KeyComparison;
pub(crate) use self::sides::Sides;
use crate::exit::Exit;
use crate::output::Output;
use crate::problem::Problem;
use crate::terminal;

/// Compares, and writes with `--yes`.
pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    if arguments.undo {
        return undo::execute(&arguments).await;
    }
    let sides = &arguments.sides;
    let Some(from) = &sides.from else {
        if let Some((name, _, schedules)) = arguments.schedules().await?
            && schedules.is_empty()
        {
            let what = format!(
                "{name} has no EtcdBackupSchedule. To restore deleted keys from etcd's own history, add --undo"
            );
            return Err(Problem::Usage(what).into());
        }
        return sides.run_in_pod("restore-keys", arguments.switches()).await;
    };
    let mut keys = sides.compare(from, Output::default()).await?;
    let mut report = Report::new(arguments.yes, arguments.overwrite);
    while let Some(states) = keys.next().await? {
        report.add(states, &mut keys.client, |record| value_of(&keys.snapshot.database, record)).await?;
    }
    let KeyComparison { snapshot, counts, members, later_than_newest, .. } = keys;
    let revision = snapshot.contents.revision;
    drop(snapshot);
    terminal::print(&report.describe(&counts, revision))?;
    if counts.is_empty() {
        terminal::print(
            "No key has this prefix, then or now. To find keys that were deleted, use --undo.\n",
        )?;
    }
    terminal::print(sides.hint(&counts))?;
    if let Some(later) = later_than_newest
        && counts.deleted > 0
    {
        let has_written = arguments.yes;
        terminal::print(
            &undo::warn_of_outdated_values(&members, sides.prefix(), revision, later, has_written).await,
        )?;
    }
    report.finish()
}
