//! Reads the objects that a Pod refers to.

use futures::{StreamExt, stream};
use quorate_plan::desired::Desired;
use quorate_plan::facts::next_pod::needs::{Needs, find_missing};
use quorate_plan::observed::next_pod::Missing;

use super::unknown::{Unreadable, unless_forbidden};
use crate::context::Context;
use crate::failure::ObserveError;
use crate::needs::read_object;

const MAX_CONCURRENT_READS: usize = 4;

pub(super) async fn list_missing(
    context: &Context,
    desired: &Desired,
    needs: &Needs,
    unreadable: &mut Unreadable,
) -> Result<Vec<Missing>, ObserveError> {
    let reads: Vec<_> =
        needs.0.keys().map(|(kind, name)| read_object(context, &desired.namespace, *kind, name)).collect();
    let answers: Vec<_> = stream::iter(reads).buffered(MAX_CONCURRENT_READS).collect().await;
    let mut missing = Vec::new();
    for (((kind, name), keys), answer) in needs.0.iter().zip(answers) {
        if let Some(object) = unless_forbidden(answer, *kind, unreadable)? {
            missing.extend(find_missing(*kind, name, keys, object.as_ref()));
        }
    }
    Ok(missing)
}
