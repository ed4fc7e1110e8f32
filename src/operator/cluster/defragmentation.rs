//! The request that defragments a member. It runs in the background, because it takes minutes.
//! `rules/maintenance/defragmentation.rs` decides when it is sent.

use std::time::Duration;

use quorate_api::cluster::DefragmentationStatus;
use quorate_plan::desired::Desired;
use quorate_plan::observed::{Inputs, Observed, Request};
use tokio::task::JoinSet;

use crate::context::Context;
use crate::state::Defragmentation;

/// Time that an observation waits for the answer. A small database is done within it.
const OBSERVATION_WAIT: Duration = Duration::from_millis(500);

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
    let sent = Defragmentation { record: record.clone(), request: Request::Running, answer };
    context.memory.change(&desired.uid, |state| state.defragmentation = Some(sent));
}

/// The state of the request for the recorded defragmentation, if this operator has sent one.
pub(crate) async fn request_state(
    context: &Context,
    desired: &Desired,
    record: Option<&DefragmentationStatus>,
) -> Option<Request> {
    let sent = context.memory.take(&desired.uid, |state| &mut state.defragmentation);
    let mut sent = sent.filter(|sent| Some(&sent.record) == record)?;
    let request = match tokio::time::timeout(OBSERVATION_WAIT, sent.answer.join_next()).await {
        Ok(Some(Ok(Ok(())))) => Request::Done,
        Ok(Some(Ok(Err(why)))) => Request::Failed(why),
        Ok(Some(Err(error))) => Request::Failed(error.to_string()),
        Ok(None) | Err(_) => sent.request,
    };
    sent.request = request.clone();
    context.memory.change(&desired.uid, |state| state.defragmentation = Some(sent));
    Some(request)
}

/// The member that is being defragmented now.
pub(crate) fn member_being_defragmented(observed: &Observed) -> Option<String> {
    let record = observed.record.defragmentation.as_ref()?;
    (observed.members.defragmentation == Some(Request::Running)).then(|| record.member.clone())
}
