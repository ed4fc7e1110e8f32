//! The request that defragments a member. It runs in the background, because it takes minutes; `rules/maintenance/defragmentation.rs` decides.

use std::time::Duration;

use quorate_api::cluster::DefragmentationStatus;
use quorate_etcd::survey::NoAnswer;
use quorate_plan::desired::Desired;
use quorate_plan::observed::{Inputs, Observed, Request};
use tokio::task::JoinSet;

use crate::context::Context;

/// Time that an observation waits for the answer. A small database is done within it.
const OBSERVATION_WAIT: Duration = Duration::from_millis(500);

/// The last request for one cluster. It is kept in memory only: a new operator waits until the member answers again.
#[derive(Debug, Default)]
pub(crate) struct Defragmentation {
    /// The record for which it was sent, and its state.
    sent: Option<(DefragmentationStatus, Request)>,
    answer: JoinSet<Result<(), NoAnswer>>,
}

pub(crate) fn start_request(context: &Context, Inputs { desired, observed }: Inputs<'_>, member: &str) {
    let (Some(record), Some(address)) = (&observed.record.defragmentation, observed.addresses.get(member))
    else {
        return;
    };
    let etcd = context.etcd.clone();
    let address = address.clone();
    let identity = observed.credentials.operator.clone();
    let mut answer = JoinSet::new();
    answer.spawn(async move { etcd.defragment(address, identity).await });
    context
        .memory
        .keep(&desired.uid, Defragmentation { sent: Some((record.clone(), Request::Running)), answer });
}

/// The state of the request for the recorded defragmentation, if this operator has sent one.
pub(crate) async fn request_state(
    context: &Context,
    desired: &Desired,
    record: Option<&DefragmentationStatus>,
) -> Option<Request> {
    let Defragmentation { sent, mut answer } = context.memory.take(&desired.uid);
    let (record, before) = sent.filter(|(sent, _)| Some(sent) == record)?;
    let state = match tokio::time::timeout(OBSERVATION_WAIT, answer.join_next()).await {
        Ok(Some(Ok(Ok(())))) => Request::Done,
        Ok(Some(Ok(Err(why)))) => Request::Failed(why),
        Ok(Some(Err(error))) => Request::Failed(error.to_string()),
        Ok(None) | Err(_) => before,
    };
    context.memory.keep(&desired.uid, Defragmentation { sent: Some((record, state.clone())), answer });
    Some(state)
}

/// The member that is being defragmented now.
pub(crate) fn member_being_defragmented(observed: &Observed) -> Option<String> {
    let record = observed.record.defragmentation.as_ref()?;
    (observed.defragmentation == Some(Request::Running)).then(|| record.member.clone())
}
