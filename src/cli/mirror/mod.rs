//! `mirror`: copies a keyspace of one etcd exactly to another, on any host and without Kubernetes.

mod arguments;
mod cluster_access;
mod follow;
mod target;
mod unfence;

use arguments::Action;
pub(crate) use arguments::Arguments;

use crate::etcdmirror;
use crate::exit::Exit;

/// Exit codes, for the help text.
pub(crate) const EXIT_CODES: &str = "\
Exit codes: 0 done, or stopped by a signal; 1 differences found by --verify or --dry-run; 2 failed; 3 wrong usage; \
10 the target has keys of its own; 11 the source is another cluster or was restored; 12 a scan would delete too many \
keys; 13 another agent has taken over; 14 the target was promoted, or the sites do not agree; 15 another mirror has \
claimed the range, or the mirrors would form a replication loop; 16 the checkpoint is missing or invalid, or another client \
has changed it; 17 the target refuses a key or value, or there are too many leases; 18 one side refuses the user, its \
password, its permissions or a certificate, speaks another protocol, or lets nothing through (only with --once and \
--dry-run: any other mirror keeps trying).";

/// Runs a mirror, or one of the other commands.
pub(crate) async fn execute(arguments: Arguments) -> anyhow::Result<Exit> {
    match arguments.action {
        Some(Action::Promote(of)) => target::promote_target(of).await,
        Some(Action::Checkpoint(of)) => target::show_checkpoint(of).await,
        Some(Action::Lost(lost)) => target::show_lost(lost).await,
        Some(Action::Release(of)) => target::release_target(of).await,
        Some(Action::Unfence(of)) => unfence::execute(of).await,
        Some(Action::EtcdMirror(verb)) => etcdmirror::execute(verb).await,
        None => match arguments.config {
            Some(file) => follow::run_from_file(&file, &arguments.follow).await,
            None => follow::execute(arguments.follow).await,
        },
    }
}
