//! One sync of a cluster's users: Kubernetes is read, etcd is changed, and then Secrets and statuses are written. So an application that waits
//! for its Secret finds its user. What fails for one user is in its status, and does not hold up the others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use quorate_api::condition::{READY, is_true};
use quorate_api::{EtcdCluster, EtcdUser};
use quorate_client::error::chain;
use quorate_etcd::address::ClientIdentity;
use quorate_etcd::users::Credential;
use quorate_plan::desired::Desired;
use quorate_plan::names;
use quorate_plan::tls::credentials::{CertificateAuthority, end_of};
use quorate_plan::users::changes::Wanted;
use quorate_plan::users::consent::{Verdict, judge_all};
use quorate_plan::users::secret;
use quorate_plan::users::secret::Fields;
use quorate_plan::users::status::{InEtcd, InSecret, Obstacle, status};
use rand::distr::{Alphanumeric, SampleString};
use tokio::time::Instant;

use super::etcd::{Known, Members};
use super::objects;
use crate::change::Key;
use crate::cluster::apply::issue::issue_user;
use crate::context::Context;
use crate::failure::ReconcileError;
use crate::scope::Scope;
use crate::write::{refusal, set_finalizer};

/// What is remembered of one cluster. It only saves requests.
#[derive(Default)]
pub(super) struct State {
    /// The first change that was not acted on yet.
    pub(super) collecting: Option<Instant>,
    /// Since when something fails.
    pub(super) failing: Option<Instant>,
    /// When everything is read again, even if nothing is known to have changed.
    pub(super) due: Option<Instant>,
    pub(super) known: Known,
    /// New passwords that etcd may have, and the Secret does not, by user.
    unsaved: BTreeMap<String, String>,
}

/// What a sync has left.
pub(super) enum Outcome {
    NoUsers,
    /// Nothing is to do for this time.
    Settled(Duration),
    Failed,
}

/// Users whose objects are read or written at the same time.
const TOGETHER: usize = 8;
/// Secrets are not watched, so one that was deleted or damaged is found after this time.
const RESYNC: Duration = Duration::from_hours(1);
const PASSWORD_LENGTH: usize = 32;

struct Cluster {
    object: EtcdCluster,
    desired: Desired,
    root: Option<ClientIdentity>,
    authority: Option<CertificateAuthority>,
}

struct User {
    object: EtcdUser,
    verdict: Verdict,
    /// Its own Secret, or why none can be written.
    secret: Result<Option<Secret>, InSecret>,
    credential: Option<Credential>,
}

pub(super) async fn sync(
    context: &Context,
    scopes: &[Scope],
    key: &Key,
    state: &mut State,
) -> Result<Outcome, ReconcileError> {
    let cluster = match objects::cluster(context, scopes, key).await? {
        Ok((object, desired)) => {
            let (root, authority) = objects::certificates(context, &desired).await?;
            Ok(Cluster { object, desired, root, authority })
        }
        Err(obstacle) => Err(obstacle),
    };
    let (users, unreadable) = objects::users(context, scopes, key).await?;
    let verdicts = match &cluster {
        Ok(cluster) => judge_all(
            cluster.desired.spec.access.as_ref().map_or(&[], |access| &access.namespaces),
            cluster.object.cluster_id(),
            &users,
        ),
        Err(_) => vec![Verdict::default(); users.len()],
    };
    // A finalizer that was set while nothing can be granted would only hold a deletion up.
    let may_grant =
        cluster.as_ref().is_ok_and(|cluster| Obstacle::of(&cluster.object, &cluster.desired).is_none());
    let mut users = together(
        users
            .into_iter()
            .zip(verdicts)
            .map(|(user, verdict)| prepare(context, user, verdict, may_grant))
            .collect(),
    )
    .await;
    choose_credentials(&mut users, &mut state.unsaved);

    state.known.disconnect();
    let in_etcd = match &cluster {
        Ok(cluster) => change_etcd(context, cluster, &users, &unreadable, state).await?,
        Err(obstacle) => Err(obstacle.clone()),
    };
    let (cluster, has_users) = (cluster.as_ref().ok(), !users.is_empty());
    // If the cluster is not Ready, its return wakes this controller.
    let is_ready = cluster
        .and_then(|cluster| cluster.object.status.as_ref())
        .is_some_and(|status| is_true(&status.conditions, READY));
    let mut has_failed = match &in_etcd {
        Ok(states) => states.values().any(|state| matches!(state, InEtcd::Failed(_))),
        Err(obstacle) => matches!(obstacle, Obstacle::Unreachable(_)) && (has_users || is_ready),
    };
    // No status can show this.
    if has_failed && !has_users {
        let cause = in_etcd
            .as_ref()
            .map(|states| states.iter().find(|(_, state)| matches!(state, InEtcd::Failed(_))));
        tracing::warn!(cluster = %key, ?cause, "users of deleted EtcdUsers may be left in etcd; the removal is retried");
    }
    let each = users.into_iter().map(|user| {
        let found = in_etcd
            .as_ref()
            .map(|states| states.get(&user.object.user_name()).cloned().unwrap_or(InEtcd::Absent));
        finish(context, cluster, user, found.unwrap_or_else(|obstacle| InEtcd::Unknown(obstacle.clone())))
    });
    let mut pause = RESYNC;
    for finished in together(each.collect()).await {
        match finished {
            Some(InSecret::Written(Some(ends))) => {
                pause = pause.min(until_renewal(cluster, ends, context.now()));
            }
            Some(InSecret::Written(None) | InSecret::Untouched) => {}
            Some(InSecret::Taken | InSecret::Failed(_)) | None => has_failed = true,
        }
    }
    if !has_failed && in_etcd.is_ok() {
        state.unsaved.clear();
    }
    Ok(match (has_failed, has_users) {
        (true, _) => Outcome::Failed,
        (false, true) => Outcome::Settled(pause),
        (false, false) => Outcome::NoUsers,
    })
}

async fn together<T>(each: Vec<impl Future<Output = T>>) -> Vec<T> {
    futures::stream::iter(each).buffer_unordered(TOGETHER).collect().await
}

/// A certificate that ends with its CA is not renewed; the rotation of that is watched.
fn until_renewal(cluster: Option<&Cluster>, ends: Timestamp, now: Timestamp) -> Duration {
    let renewable =
        cluster.filter(|cluster| cluster.authority.as_ref().is_some_and(|authority| ends < authority.ends));
    renewable.map_or(RESYNC, |cluster| {
        (ends.duration_since(now) - cluster.desired.lives.renew_before).try_into().unwrap_or_default()
    })
}

/// Sets the finalizer of a user that gets access, and reads its Secret.
async fn prepare(context: &Context, mut object: EtcdUser, verdict: Verdict, may_grant: bool) -> User {
    let secret = async {
        if verdict.grants.is_empty() {
            return Err(InSecret::Untouched);
        }
        if may_grant {
            set_finalizer(context, &mut object, names::USER, true)
                .await
                .map_err(|error| InSecret::Failed(refusal(&error)))?;
        }
        match objects::secret(context, &object.namespace().unwrap_or_default(), &object.secret_name()).await {
            Ok(Some(found)) if !secret::is_of(&object, &found) => Err(InSecret::Taken),
            found => found.map_err(|error| InSecret::Failed(chain(&error))),
        }
    };
    let secret = secret.await;
    User { object, verdict, secret, credential: None }
}

fn choose_credentials(users: &mut [User], unsaved: &mut BTreeMap<String, String>) {
    let mut before = std::mem::take(unsaved);
    for User { object, secret, credential, .. } in users {
        let Ok(secret) = secret else { continue };
        *credential = Some(match secret.as_ref().and_then(secret::password) {
            _ if !object.spec.password => Credential::Certificate,
            Some(password) => Credential::Password(password),
            None => {
                let new = before
                    .remove(&object.user_name())
                    .unwrap_or_else(|| Alphanumeric.sample_string(&mut rand::rng(), PASSWORD_LENGTH));
                unsaved.insert(object.user_name(), new.clone());
                Credential::Password(new)
            }
        });
    }
}

async fn change_etcd(
    context: &Context,
    cluster: &Cluster,
    users: &[User],
    unreadable: &BTreeSet<String>,
    state: &mut State,
) -> Result<Result<BTreeMap<String, InEtcd>, Obstacle>, ReconcileError> {
    if let Some(obstacle) = Obstacle::of(&cluster.object, &cluster.desired) {
        return Ok(Err(obstacle));
    }
    let Some((cluster_id, identity)) =
        cluster.object.cluster_id().and_then(|id| id.parse().ok()).zip(cluster.root.clone())
    else {
        return Ok(Err(Obstacle::Unreachable("the operator's certificate is missing".to_owned())));
    };
    let members =
        Members { cluster_id, identity, addresses: objects::addresses(context, &cluster.desired).await? };
    let wanted: BTreeMap<String, Wanted> = users
        .iter()
        .filter(|user| !user.verdict.grants.is_empty())
        .map(|user| {
            (
                user.object.user_name(),
                Wanted { grants: user.verdict.grants.clone(), credential: user.credential.clone() },
            )
        })
        .collect();
    Ok(state.known.sync(context, members, &wanted, unreadable).await.map_err(Obstacle::Unreachable))
}

/// Writes the Secret and the status of a user, and lets it go if it has no access. `None` if one of the last two has failed.
async fn finish(
    context: &Context,
    cluster: Option<&Cluster>,
    mut user: User,
    in_etcd: InEtcd,
) -> Option<InSecret> {
    let in_secret = match (cluster, &user.secret) {
        (_, Err(state)) => state.clone(),
        (Some(cluster), Ok(found)) if may_issue(cluster, &user, &in_etcd) => {
            write_secret(context, cluster, &user, found.as_ref()).await.unwrap_or_else(InSecret::Failed)
        }
        _ => InSecret::Untouched,
    };
    let is_deleted = user.object.metadata.deletion_timestamp.is_some();
    let is_free = match &in_etcd {
        InEtcd::Absent => user.verdict.grants.is_empty(),
        InEtcd::Unknown(obstacle) => is_deleted && obstacle.ends_access(),
        InEtcd::Present { .. } | InEtcd::Taken | InEtcd::Failed(_) => false,
    };
    let written = async {
        if !(is_free && is_deleted) {
            let status =
                status(&user.object, user.verdict.refusal.as_ref(), &in_etcd, &in_secret, context.now());
            objects::report(context, &mut user.object, status).await?;
        }
        if is_free { set_finalizer(context, &mut user.object, names::USER, false).await } else { Ok(()) }
    };
    let written = written.await;
    written
        .inspect_err(|error| {
            tracing::warn!(
                user = user.object.user_name(),
                error = refusal(error),
                "an EtcdUser is not updated"
            );
        })
        .ok()?;
    Some(in_secret)
}

/// U-3. While etcd cannot be asked, certificates are still renewed, but nothing changes that etcd would have to know.
fn may_issue(cluster: &Cluster, user: &User, in_etcd: &InEtcd) -> bool {
    let InEtcd::Unknown(obstacle) = in_etcd else { return matches!(in_etcd, InEtcd::Present { .. }) };
    let seen_in = user.object.status.as_ref().and_then(|status| status.cluster_id.as_deref());
    let found = user.secret.as_ref().ok().and_then(Option::as_ref);
    !matches!(obstacle, Obstacle::Paused | Obstacle::NoTls)
        && seen_in.is_some()
        && seen_in == cluster.object.cluster_id()
        && found.is_some_and(|found| secret::password(found).is_some() == user.object.spec.password)
}

async fn write_secret(
    context: &Context,
    cluster: &Cluster,
    user: &User,
    found: Option<&Secret>,
) -> Result<InSecret, String> {
    let (Cluster { desired, root, authority, .. }, object, now) = (cluster, &user.object, context.now());
    let certificate: Fields = match (authority, root) {
        (Some(authority), _) => {
            match found.and_then(|found| secret::valid_certificate(object, found, desired, authority, now)) {
                Some(valid) => valid,
                None => issue_user(desired, object, authority, now).map_err(|error| chain(&error))?,
            }
        }
        (None, Some(root)) if desired.secrets().is_some() => {
            [("ca.crt".to_owned(), String::from_utf8_lossy(&root.authority).into_owned())].into()
        }
        (None, _) => return Err("the cluster's CA is missing or damaged".to_owned()),
    };
    let ends = certificate.get("tls.crt").and_then(|certificate| end_of(certificate).ok());
    let password = match &user.credential {
        Some(Credential::Password(password)) => Some(password.as_str()),
        Some(Credential::Certificate) | None => None,
    };
    if let Some(manifest) =
        secret::manifest(object, found, &secret::fields(object, desired, certificate, password))
    {
        objects::put_secret(context, object, &manifest).await.map_err(|error| refusal(&error))?;
    }
    Ok(InSecret::Written(ends))
}
