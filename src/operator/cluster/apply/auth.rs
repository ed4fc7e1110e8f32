//! Turns etcd's auth on or off.

use quorate_api::reason::Reason;
use quorate_client::error::chain;
use quorate_plan::actions::finding::Finding;
use quorate_plan::actions::reason::ClusterReason;
use quorate_plan::names;
use quorate_plan::observed::Inputs;
use quorate_plan::tls::credentials::Auth;

use crate::auth_store::RootAccess;
use crate::context::Context;
use crate::failure::ApplyError;

/// Turns auth on or off through any member that serves. Returns the event, or the finding about a refusal, which is retried later.
pub(super) async fn set_auth(
    context: &Context,
    inputs: Inputs<'_>,
    on: bool,
) -> Result<Result<(Reason, String), Finding>, ApplyError> {
    let Inputs { desired, observed } = inputs;
    context.may_write()?;
    let serves = |name: &String| {
        let answer = observed.survey.get(name).and_then(|answer| answer.as_ref().ok());
        answer.is_some_and(|answer| answer.quorum.is_some())
    };
    let address = observed.addresses.iter().find(|(name, _)| serves(name)).map(|(_, address)| address);
    let pending = |message: String| Finding::waiting(ClusterReason::AuthPending, message);
    let (Some(address), Some(identity)) = (address, &observed.credentials.operator) else {
        return Ok(Err(pending("spec.auth cannot be applied yet, because no member serves.".to_owned())));
    };
    let user = names::client_certificate(&desired.name);
    let member = RootAccess { address, identity };
    let (result, note) = if on {
        let note = if observed.credentials.auth == Some(Auth::Unfinished) {
            format!(
                "the user {user} was added, and may use every key; clients with signed tokens must log in again"
            )
        } else {
            format!(
                "auth is on: a client's user is the common name of its certificate; {user} may use every key; clients of the HTTP gateway need an EtcdUser with a password"
            )
        };
        (context.auth_store.enable_auth(member, &user).await, (Reason::AuthEnabled, note))
    } else {
        let note = "auth is off: every client with a certificate may do everything".to_owned();
        (context.auth_store.disable_auth(member).await, (Reason::AuthDisabled, note))
    };
    Ok(match result {
        Ok(()) => Ok(note),
        Err(error) => Err(pending(format!(
            "etcd's auth could not be turned {}: {}. The operator retries.",
            if on { "on" } else { "off" },
            chain(&error)
        ))),
    })
}
