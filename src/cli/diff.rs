//! `diff`: shows which keys have changed since a snapshot, or since a moment.

use quorate_backup::restore::KeyState;

use crate::restore_keys::{Counts, Sides, readable};
use crate::style::grouped;
use crate::{Exit, terminal};

/// Shows every key that differs.
pub(crate) async fn execute(sides: Sides) -> anyhow::Result<Exit> {
    let Some(from) = &sides.from else { return sides.in_a_pod("diff", Vec::new()).await };
    let mut keys = sides.compare(from).await?;
    while let Some(states) = keys.next().await? {
        terminal::print(&states.iter().filter_map(line).collect::<String>())?;
    }
    terminal::print(&sum(&keys.counts, keys.snapshot.contents.revision))?;
    let Counts { deleted, changed, new, expired, .. } = keys.counts;
    Ok(if deleted + changed + new + expired == 0 { Exit::Done } else { Exit::Degraded })
}

fn line(state: &KeyState) -> Option<String> {
    let (sign, key) = match state {
        KeyState::Deleted(one) => ('-', &one.key),
        KeyState::Changed(one) => ('~', &one.key),
        KeyState::New(key) => ('+', key),
        KeyState::Same | KeyState::Expired => return None,
    };
    Some(format!("{sign} {}\n", readable(key)))
}

fn sum(counts: &Counts, revision: i64) -> String {
    let count = |number: usize| grouped(i64::try_from(number).unwrap_or(i64::MAX));
    let [deleted, changed, new, same] = [counts.deleted, counts.changed, counts.new, counts.same].map(count);
    let with_leases = if counts.expired > 0 {
        format!(" {} more had leases, and are gone.", count(counts.expired))
    } else {
        String::new()
    };
    format!(
        "Since revision {revision}: {deleted} deleted (-), {changed} changed (~), {new} new (+), {same} as they were.{with_leases}\n"
    )
}

#[cfg(test)]
mod tests {
    use quorate_backup::restore::Wanted;

    use super::*;

    #[test]
    fn keys_stand_with_what_has_become_of_them() {
        let wanted = |key: &str| Wanted { key: key.into(), record: Vec::new(), seen: 0 };
        let states = [
            KeyState::Changed(wanted("/a/1")),
            KeyState::Deleted(wanted("/a/2")),
            KeyState::Same,
            KeyState::New(b"/a/3".to_vec()),
            KeyState::Deleted(wanted("/a/4\n")),
        ];
        let counts = Counts { same: 1200, deleted: 2, changed: 1, new: 1, expired: 1 };
        assert_eq!(
            states.iter().filter_map(line).collect::<String>() + &sum(&counts, 7),
            "~ /a/1\n- /a/2\n+ /a/3\n- /a/4\\n\nSince revision 7: 2 deleted (-), 1 changed (~), 1 new (+), 1,200 as they were. 1 more had leases, and are gone.\n"
        );
    }
}
