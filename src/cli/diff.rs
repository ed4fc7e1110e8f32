//! `diff`: shows which keys have changed since a snapshot, or since a moment.

use quorate_backup::restore::{KeyDifferences, Wanted};

use crate::restore_keys::{KeyComparison, Sides, readable};
use crate::style::grouped;
use crate::{Exit, terminal};

/// Shows every key that differs.
pub(crate) async fn execute(sides: Sides) -> anyhow::Result<Exit> {
    let Some(from) = &sides.from else { return sides.in_a_pod("diff", Vec::new()).await };
    let KeyComparison { snapshot, difference, .. } = sides.compare(from).await?;
    terminal::print(&report(&difference, snapshot.contents.revision))?;
    let KeyDifferences { gone, changed, only_now, leased, .. } = &difference;
    let is_same = gone.is_empty() && changed.is_empty() && only_now.is_empty() && *leased == 0;
    Ok(if is_same { Exit::Done } else { Exit::Degraded })
}

/// One line for each key, in their order, and a sum.
fn report(difference: &KeyDifferences, revision: i64) -> String {
    let KeyDifferences { gone, changed, only_now, same, leased } = difference;
    let signed = |sign: char, keys: &[Wanted]| -> Vec<(Vec<u8>, char)> {
        keys.iter().map(|one| (one.key.clone(), sign)).collect()
    };
    let mut all = signed('-', gone);
    all.extend(signed('~', changed));
    all.extend(only_now.iter().map(|key| (key.clone(), '+')));
    all.sort_unstable();
    let lines = all.iter().map(|(key, sign)| format!("{sign} {}\n", readable(key)));
    let count = |number: usize| grouped(i64::try_from(number).unwrap_or(i64::MAX));
    let with_leases = if *leased > 0 {
        format!(" {} more had leases, and are gone.", count(*leased))
    } else {
        String::new()
    };
    format!(
        "{}Since revision {revision}: {} deleted (-), {} changed (~), {} new (+), {} as they were.{with_leases}\n",
        lines.collect::<String>(),
        count(gone.len()),
        count(changed.len()),
        count(only_now.len()),
        count(*same),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_stand_in_their_order_with_what_has_become_of_them() {
        let wanted = |key: &str| Wanted { key: key.into(), record: Vec::new(), seen: 0 };
        let difference = KeyDifferences {
            gone: vec![wanted("/a/2"), wanted("/a/4\n")],
            changed: vec![wanted("/a/1")],
            only_now: vec![b"/a/3".to_vec()],
            same: 1200,
            leased: 1,
        };
        assert_eq!(
            report(&difference, 7),
            "~ /a/1\n- /a/2\n+ /a/3\n- /a/4\\n\nSince revision 7: 2 deleted (-), 1 changed (~), 1 new (+), 1,200 as they were. 1 more had leases, and are gone.\n"
        );
    }
}
