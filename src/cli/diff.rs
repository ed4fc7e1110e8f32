//! `diff`: shows which keys have changed since a snapshot or a point in time.

use quorate_backup::restore::KeyState;
use quorate_etcd::key::escaped;
use quorate_report::grouped;
use serde_json::{Value, json};

use crate::diff_members::BetweenMembers;
use crate::exit::Exit;
use crate::output::Output;
use crate::restore_keys::{Counts, Sides};
use crate::terminal;

#[derive(clap::Args, Debug)]
#[command(mut_arg("prefix", |flag| flag.required_unless_present("members")))]
pub(crate) struct Arguments {
    #[command(flatten)]
    sides: Sides,
    #[command(flatten)]
    between: BetweenMembers,
    #[command(flatten)]
    output: Output,
}

/// Shows every key that differs. JSON is written page by page, too, so that memory does not grow with the number of keys.
pub(crate) async fn execute(Arguments { sides, between, output }: Arguments) -> anyhow::Result<Exit> {
    if between.members {
        return between.execute(&sides, output).await;
    }
    let Some(from) = &sides.from else { return sides.run_in_pod("diff", output.arguments()).await };
    let mut keys = sides.compare(from, output).await?;
    let revision = keys.snapshot.contents.revision;
    let mut separator = "";
    if output.is_json() {
        terminal::print(&format!(r#"{{"revision":{revision},"keys":["#))?;
    }
    while let Some(states) = keys.next().await? {
        let page: String = if output.is_json() {
            let separated =
                |item: Value| [std::mem::replace(&mut separator, ","), "\n", &item.to_string()].concat();
            states.iter().filter_map(to_json_item).map(separated).collect()
        } else {
            states.iter().filter_map(format_line).collect()
        };
        terminal::print(&page)?;
    }
    let Counts { deleted, changed, new, expired, same } = keys.counts;
    let counts =
        json!({"deleted": deleted, "changed": changed, "new": new, "expired": expired, "unchanged": same});
    terminal::print(&if output.is_json() {
        format!("\n],\"counts\":{counts}}}\n")
    } else {
        format_summary(&keys.counts, revision) + sides.hint(&keys.counts)
    })?;
    Ok(if deleted + changed + new + expired == 0 { Exit::Done } else { Exit::Degraded })
}

/// The sign and the name of a key's change, and the key.
fn classify_change(state: &KeyState) -> Option<(char, &'static str, &[u8])> {
    match state {
        KeyState::Deleted(one) => Some(('-', "deleted", &one.key)),
        KeyState::Changed(one) => Some(('~', "changed", &one.key)),
        KeyState::New(key) => Some(('+', "new", key)),
        KeyState::Same | KeyState::Expired => None,
    }
}

fn format_line(state: &KeyState) -> Option<String> {
    classify_change(state).map(|(sign, _, key)| format!("{sign} {}\n", escaped(key)))
}

/// JSON has no strings that are not UTF-8, so such a key is an array of its bytes.
fn to_json_item(state: &KeyState) -> Option<Value> {
    let (_, change, key) = classify_change(state)?;
    Some(json!({"change": change, "key": str::from_utf8(key).map_or_else(|_| json!(key), Value::from)}))
}

fn format_summary(counts: &Counts, revision: i64) -> String {
    let [deleted, changed, new, same] =
        [counts.deleted, counts.changed, counts.new, counts.same].map(grouped);
    let with_leases = if counts.expired > 0 {
        format!(" {} more had leases, and are gone.", grouped(counts.expired))
    } else {
        String::new()
    };
    format!(
        "Since revision {revision}: {deleted} deleted (-), {changed} changed (~), {new} new (+), {same} unchanged.{with_leases}\n"
    )
}

#[cfg(test)]
mod tests {
    use quorate_backup::restore::Wanted;

    use super::*;

    #[test]
    fn json_has_every_key_exactly() {
        let key = |key: &[u8]| to_json_item(&KeyState::New(key.to_vec())).unwrap()["key"].clone();
        assert_eq!([key(b"/a\n"), key(b"/\xff")], [json!("/a\n"), json!([47, 255])]);
        assert_eq!(to_json_item(&KeyState::Same), None);
    }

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
            states.iter().filter_map(format_line).collect::<String>() + &format_summary(&counts, 7),
            "~ /a/1\n- /a/2\n+ /a/3\n- /a/4\\x0a\nSince revision 7: 2 deleted (-), 1 changed (~), 1 new (+), 1,200 unchanged. 1 more had leases, and are gone.\n"
        );
    }
}
