//! `mirror status|pause|resume|verify|resync|switch|raise-revision`: commands for an EtcdMirror.
//!
//! Each command but `raise-revision` writes at most a field or an annotation, and `--dry-run` shows which. So a user can commit
//! the same change to Git instead.

mod edit;
mod plan;
mod progress;
mod raise;
mod resync;
#[cfg(test)]
mod samples;
mod status;
mod switch;
mod verify;

use serde_json::json;

use self::edit::{EditArguments, patch_mirror};
use self::raise::RaiseArguments;
use self::resync::{ResyncArguments, request_resync};
use self::status::{StatusArguments, show_mirror};
use self::switch::{SwitchArguments, switch_over};
use self::verify::{VerifyArguments, request_verification};
use crate::exit::Exit;

/// Commands for an EtcdMirror.
#[derive(clap::Subcommand, Debug)]
pub(crate) enum Verb {
    /// Show the state of a mirror, and what to do about problems.
    Status(StatusArguments),
    /// Write nothing to the target until `resume`.
    Pause(EditArguments),
    /// Continue a paused or stopped mirror.
    Resume(EditArguments),
    /// Compare both sides now.
    Verify(VerifyArguments),
    /// Scan both sides and write the differences; or approve the changes that `status` shows.
    Resync(ResyncArguments),
    /// Make the other site the active one.
    Switch(SwitchArguments),
    /// Close a large gap of revisions: Rising, by restoring the follower from a new backup of itself.
    RaiseRevision(RaiseArguments),
}

/// Runs the command.
pub(crate) async fn execute(verb: Verb) -> anyhow::Result<Exit> {
    match verb {
        Verb::Status(status) => show_mirror(&status).await,
        Verb::Pause(change) => patch_mirror(&change, &json!({"spec": {"state": "Paused"}})).await,
        Verb::Resume(change) => patch_mirror(&change, &json!({"spec": {"state": "Running"}})).await,
        Verb::Verify(verify) => request_verification(&verify).await,
        Verb::Resync(resync) => request_resync(resync).await,
        Verb::Switch(switch) => switch_over(&switch).await,
        Verb::RaiseRevision(raise) => Box::pin(raise::execute(&raise)).await,
    }
}
