//! Commands that need only the target: show its checkpoint or its list of lost changes, promote it, or remove a claim.

use quorate_mirror::client::connect::{Access, reach};
use quorate_mirror::client::target::read_own;
use quorate_mirror::config::MirrorId;
use quorate_mirror::discarded::{self, SavedValue};
use quorate_mirror::release;
use quorate_mirror::store::checkpoint::{Checkpoint, Position};
use quorate_mirror::store::saved;
use quorate_mirror::switchover::lost_writes::Lost;
use quorate_mirror::switchover::promote;
use quorate_mirror::text::shown;

use super::arguments::{self, OfTarget, mirror_id};
use super::cluster_access::ClusterAccess;
use crate::exit::Exit;
use crate::problem::Problem;
use crate::terminal;

pub(super) async fn promote_target(
    arguments::Promote { of, clients_restart }: arguments::Promote,
) -> anyhow::Result<Exit> {
    if !clients_restart {
        return Err(Problem::Usage("this command does not raise the target's revision, so a resumed watch would silently miss changes; add --clients-restart, and restart all clients afterwards. An agent with sites raises it in a failover by givesUp".to_owned()).into());
    }
    let id = mirror_id(&of.id)?;
    let access = of.target.access()?;
    let promotion = promote::promote(&access, &id).await?;
    let source_position =
        promotion.checkpoint.as_ref().map_or("an unknown revision".to_owned(), |checkpoint| {
            format!(
                "revision {} of the cluster {}",
                checkpoint.position.revision(),
                checkpoint.source.cluster
            )
        });
    terminal::print(&format!(
        "promoted in term {} at revision {} of the target, which has the source's data up to {source_position}\n",
        promotion.term, promotion.revision
    ))?;
    let was_scan_complete =
        promotion.checkpoint.is_some_and(|checkpoint| matches!(checkpoint.position, Position::Stream { .. }));
    if !was_scan_complete {
        terminal::print_error("a scan was not complete: the target has a mix of old and new keys");
    }
    match &promotion.leased {
        Ok(0) => {}
        Ok(leased) => terminal::print(&format!(
            "{leased} keys that had a lease in the source expire after their TTL, and in a minute at the earliest\n"
        ))?,
        Err(why) => terminal::print_error(&format!(
            "keys that had a lease in the source may stay for ever: {why}; repeat the command"
        )),
    }
    match &promotion.let_in {
        Ok(false) => {}
        Ok(true) => {
            terminal::print("writers that an earlier switch kept out have their permissions again\n")?;
        }
        Err(why) => terminal::print_error(&format!(
            "writers may still be kept out by an earlier switch: {why}; repeat the command with --target-user root"
        )),
    }
    Ok(if was_scan_complete && promotion.let_in.is_ok() && promotion.leased.is_ok() {
        Exit::Done
    } else {
        Exit::Degraded
    })
}

pub(super) async fn release_target(of: OfTarget) -> anyhow::Result<Exit> {
    let id = mirror_id(&of.id)?;
    let access = of.target.access()?;
    let text = match release::release(&access, &id).await? {
        Some(claim) => format!(
            "the claim of the mirror {:?} from {} on {:?} was removed, and its agent no longer writes there\n",
            id.as_str(),
            claim.source,
            claim.prefixes
        ),
        None => format!("the mirror {:?} has no claim in this target\n", id.as_str()),
    };
    terminal::print(&text)?;
    expire_copies(&access, &id).await
}

/// Lets a deleted mirror's copies of leased keys expire, and prints their number.
pub(super) async fn expire_copies(target: &Access, id: &MirrorId) -> anyhow::Result<Exit> {
    match release::expire_copies(target, id).await {
        Ok(0) => {}
        Ok(keys) => terminal::print(&format!(
            "keys that had a lease in the source, and expire after their TTL, in a minute at the earliest: {keys}\n"
        ))?,
        Err(why) => {
            terminal::print_error(&format!("copies of keys with a lease: {why}"));
            return Ok(Exit::Degraded);
        }
    }
    Ok(Exit::Done)
}

/// Prints the list of a returned site's changes, and the values that approved scans have discarded.
pub(super) async fn show_lost(arguments: arguments::Lost) -> anyhow::Result<Exit> {
    let id = mirror_id(&arguments.of.id)?;
    match &arguments.cluster {
        Some(cluster) => {
            print_lost(&ClusterAccess::open(&arguments.connection, cluster).await?.root, &id).await
        }
        None => print_lost(&arguments.of.target.access()?, &id).await,
    }
}

async fn print_lost(access: &Access, id: &MirrorId) -> anyhow::Result<Exit> {
    let (list, saved) = discarded::read(access, id).await?;
    match &list {
        Some(lost) => terminal::print(&format_keys(lost))?,
        None if saved.is_empty() => {
            terminal::print("there is no list: no site has come back since this one was promoted\n")?;
        }
        None => {}
    }
    for SavedValue { key, revision, value } in &saved {
        terminal::print(&format!("saved {} (revision {revision}) = {}\n", shown(key), shown(value)))?;
    }
    if !saved.is_empty() {
        terminal::print(&format!(
            "Special bytes are written as %XX. The values stay until you delete them: etcdctl del --prefix {}\n",
            shown(&saved::prefix(id))
        ))?;
    }
    Ok(Exit::Done)
}

/// One line per key.
fn format_keys(lost: &Lost) -> String {
    let mut text = format!(
        "{} at revision {}, compared in term {}: {} keys put and {} deleted there that this side never got\n",
        lost.site, lost.revision, lost.term, lost.put_count, lost.delete_count
    );
    for put in &lost.puts {
        text.push_str(&format!("put {} (revision {})\n", put.key, put.revision));
    }
    for key in &lost.deletes {
        text.push_str(&format!("deleted {key}\n"));
    }
    if !lost.whole {
        text.push_str("the list has only the first keys\n");
    }
    text
}

pub(super) async fn show_checkpoint(of: OfTarget) -> anyhow::Result<Exit> {
    let id = mirror_id(&of.id)?;
    let access = of.target.access()?;
    let client = reach(&access).await?;
    let own = read_own(&client, &id).await.map_err(|error| {
        Problem::Other(format!(
            "the target does not answer: {}",
            quorate_client::error::error_message(&error)
        ))
    })?;
    let Some(stored) = own.checkpoint else {
        return Err(
            Problem::Other(format!("the target has no checkpoint of the mirror {:?}", id.as_str())).into()
        );
    };
    let checkpoint = Checkpoint::parse(&stored.value).map_err(|problem| {
        Problem::Other(format!("the checkpoint in the target has an invalid value: {problem}"))
    })?;
    terminal::print(&format!("{}\n", serde_json::to_string_pretty(&checkpoint)?))?;
    Ok(Exit::Done)
}
