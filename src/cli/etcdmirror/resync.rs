//! `mirror resync`: requests a scan, or approves a plan or the deletion of leftover copies.

use jiff::Timestamp;
use quorate_api::EtcdMirror;
use quorate_plan::names::RESYNC;

use super::edit::{EditArguments, annotate_for_agent};
use super::plan::{describe_approval, describe_leftovers, format_changes, format_keys, target};
use super::status::escape_unprintable;
use crate::exit::Exit;
use crate::terminal;

/// Arguments of `resync`.
#[derive(clap::Args, Debug)]
pub(crate) struct ResyncArguments {
    #[command(flatten)]
    change: EditArguments,
    /// Hash that `status` shows: approves exactly that plan, or deletes the leftovers. A hash that begins with backed-up-
    /// confirms that you have a backup of the target, because the discarded values are too large to be saved.
    #[arg(long, value_name = "HASH")]
    approve: Option<String>,
}

pub(super) async fn request_resync(
    ResyncArguments { change, approve }: ResyncArguments,
) -> anyhow::Result<Exit> {
    let annotation_value = approve.clone().unwrap_or_else(|| Timestamp::now().to_string());
    let (_, before) = annotate_for_agent(&change, RESYNC, &annotation_value).await?;
    let description = describe_request(&before, approve.as_deref());
    // The output of a dry run stays YAML.
    let lead = if change.dry_run { "# " } else { "" };
    for line in description.lines() {
        terminal::print(&format!("{lead}{line}\n"))?;
    }
    Ok(Exit::Done)
}

/// What the hash approves, or else the plan that still waits.
fn describe_request(object: &EtcdMirror, hash: Option<&str>) -> String {
    let status = object.status.clone().unwrap_or_default();
    let target = target(&status);
    let keys = status.plan.as_ref().and_then(format_keys).map(|keys| format!("Keys: {keys}"));
    let mut lines = Vec::new();
    if let Some(leftovers) = status.leftovers.as_ref().filter(|leftovers| hash == Some(&leftovers.hash)) {
        lines.push(format!("This deletes {}.", describe_leftovers(leftovers, &status)));
    } else if let Some(plan) = status.plan.as_ref().filter(|plan| hash == Some(&plan.hash)) {
        lines.push(format!("This approves: {}.", format_changes(plan)));
        lines.extend(keys);
        lines.push(if plan.needs_backup() {
            format!("The values that it discards are not saved: only your backup of {target} has them.")
        } else {
            format!("The values that it discards are saved at {target}.")
        });
    } else {
        if hash.is_some() {
            lines.push("Warning: the status does not show this hash, so it may approve nothing.".to_owned());
        }
        if let Some(plan) = &status.plan {
            lines.push(format!("A plan waits for approval: {}.", format_changes(plan)));
            lines.extend(keys);
            lines.push(describe_approval(plan, &status, Some(object)));
        }
    }
    lines.iter().map(|line| escape_unprintable(line) + "\n").collect()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::json;

    use super::super::samples::mirror;
    use super::*;

    #[test]
    fn the_command_says_what_it_approves_and_what_still_waits() {
        let waiting = |hash: &str| {
            let plan =
                json!({"hash": hash, "adds": 0, "overwrites": 1, "deletes": 1, "keys": ["/a/...", "/b/..."]});
            let leftovers = json!({"keys": 7, "hash": "ba9876543210"});
            mirror(&json!({}), json!({"target": "north", "plan": plan, "leftovers": leftovers}))
        };
        let small = waiting("0123456789ab");
        let large = waiting("backed-up-0123456789ab");
        let texts = [
            describe_request(&small, None),
            describe_request(&small, Some("0123456789ab")),
            describe_request(&large, Some("backed-up-0123456789ab")),
            describe_request(&large, Some("0123456789ab")),
            describe_request(&small, Some("ba9876543210")),
        ];
        expect![[r#"
            A plan waits for approval: 0 keys to add, 1 to overwrite, 1 to delete.
            Keys: /a/..., /b/... (the agent's log has names)
            The values that it discards are saved at north. To approve it: kubectl quorate mirror resync dc --approve 0123456789ab

            This approves: 0 keys to add, 1 to overwrite, 1 to delete.
            Keys: /a/..., /b/... (the agent's log has names)
            The values that it discards are saved at north.

            This approves: 0 keys to add, 1 to overwrite, 1 to delete.
            Keys: /a/..., /b/... (the agent's log has names)
            The values that it discards are not saved: only your backup of north has them.

            Warning: the status does not show this hash, so it may approve nothing.
            A plan waits for approval: 0 keys to add, 1 to overwrite, 1 to delete.
            Keys: /a/..., /b/... (the agent's log has names)
            The values that it discards are too large to be saved. Take a backup of north first, then: kubectl quorate mirror resync dc --approve backed-up-0123456789ab

            This deletes 7 keys at north that an ignore pattern has left behind.
        "#]]
        .assert_eq(&texts.join("\n"));
        assert_eq!(describe_request(&mirror(&json!({}), json!({})), None), "");
    }
}
