//! Removes the writers' permissions on one site, and restores them; [`fence`](super::fence) describes the stored
//! record.
//!
//! Both operations can be repeated at any point, and the next agent does so after a crash. etcd cannot change a
//! permission and a key in one transaction. So an agent whose fence was cancelled by another one finds out afterwards,
//! because the record is gone, and restores what it removed.

use std::collections::BTreeMap;
use std::time::Duration;

use etcd_client::{AuthClient, Client, Compare, CompareOp, Error, RoleRevokePermissionOptions, Txn, TxnOp};
use futures::{StreamExt, TryStreamExt};
use quorate_client::auth::is_on;
use quorate_client::error::{EtcdError, classify};
use quorate_client::users::{grant_of, permission_of};
use quorate_etcd::credential_files;
use quorate_etcd::users::marked_names;

use super::fence::{Book, FenceRecord, Fenced, Grant, PermissionKind, Range, RevokedPermission};
use crate::client::connect::{Access, UserName, describe_error, reach, read_file, read_line};
use crate::client::target::with_deadline;
use crate::config::MirrorId;
use crate::engine::transaction::OwnKey;
use crate::keyspace::Span;

/// How long all requests may take together.
const DEADLINE: Duration = Duration::from_secs(30);
/// Limit of the users and roles that are requested at the same time.
const MAX_CONCURRENT_REQUESTS: usize = 32;
/// Limit of the users that are checked, with one request each. A higher number is taken for a mistake.
const MAX_USERS: usize = 10_000;

/// A site could not be fenced, or its permissions not restored.
#[derive(Debug, thiserror::Error)]
pub enum FenceError {
    /// The fence cannot work with this configuration: a user must change something.
    #[error("{0}")]
    Refused(String),
    /// A request failed, or its outcome is unknown.
    #[error("{0}")]
    Failed(String),
}

/// One site and its writers.
#[derive(Clone, Debug)]
pub struct Writers {
    /// The mirror's ID.
    pub id: MirrorId,
    /// Name of the site.
    pub site: String,
    /// Access as etcd's user root.
    pub root: Access,
    /// Access as the mirror's own user.
    pub own: Access,
    /// Roles of the writers.
    pub roles: Vec<String>,
    /// The role of an EtcdCluster's client Secret, which is fenced if it exists.
    pub client_role: Option<String>,
    /// Mirrored key ranges of the site.
    pub spans: Vec<Span>,
}

/// Checks whether [`fence`] would work now.
pub async fn permits(side: &Writers) -> Result<(), FenceError> {
    list_writable(side).await.map(drop)
}

/// Checks whether [`fence`] would work now, and returns the mirrored ranges that applications can write while the site is
/// active, each with its role.
pub(crate) async fn list_writable(side: &Writers) -> Result<Vec<(String, Span)>, FenceError> {
    with_step_deadline(async {
        let client = connect_with_auth(side).await?;
        let record =
            read_record(&client, &side.root, &side.id).await?.as_ref().map(parse_record).transpose()?;
        with_fence(&client, side, |book, fenced| book.writable(fenced, &record.unwrap_or_default())).await
    })
    .await
}

/// Keeps writers out. If they are fenced already, only checks that the fence holds.
pub async fn fence(side: &Writers) -> Result<(), FenceError> {
    confirm_record(side, &remove_permissions(side).await?).await
}

/// Permissions that [`remove_permissions`] has removed.
pub struct Removed {
    pub record: FenceRecord,
    /// The record as it is stored.
    pub value: Vec<u8>,
}

/// Removes the writers' permissions. The site counts as fenced only after [`confirm_record`].
pub(crate) async fn remove_permissions(side: &Writers) -> Result<Removed, FenceError> {
    with_step_deadline(async {
        let client = connect_with_auth(side).await?;
        let (more, before) = tokio::join!(
            with_fence(&client, side, Book::to_take),
            read_record(&client, &side.root, &side.id)
        );
        let more = more?;
        let (record, value) = write_record(&client, side, before?, more).await?;
        set_all(&client, &record, RevokedPermission::rest).await.map_err(to_fence_error(&side.root))?;
        Ok(Removed { record, value })
    })
    .await
}

/// Checks that the fence is still as [`fence`] left it.
pub async fn holds(side: &Writers) -> Result<(), FenceError> {
    with_step_deadline(async {
        let client = connect_with_auth(side).await?;
        let (record, is_closed) =
            tokio::join!(read_record(&client, &side.root, &side.id), check_fence_is_closed(&client, side));
        if record?.is_none() {
            return Err(FenceError::Failed(format!("the fence of {} was lifted meanwhile", side.site)));
        }
        is_closed
    })
    .await
}

/// Restores all permissions that were removed on a site, and returns whether there were any. The record is deleted
/// last.
pub async fn give_back(root: &Access, id: &MirrorId) -> Result<bool, FenceError> {
    with_step_deadline(async {
        let client = connect_as_root(root).await?;
        let Some(stored) = read_record(&client, root, id).await? else { return Ok(false) };
        let record = parse_record(&stored)?;
        set_all(&client, &record, |taken| Some(taken.kind)).await.map_err(to_fence_error(root))?;
        // Connect again for a new token: etcd refuses a JWT that is older than the last change of permissions.
        let client = connect_as_root(root).await?;
        let key = id.key("fence");
        let unchanged = Compare::mod_revision(key.clone(), CompareOp::Equal, stored.modified);
        let delete = Txn::new().when([unchanged]).and_then([TxnOp::delete(key, None)]);
        let answer = with_deadline(client.kv_client().txn(delete)).await.map_err(to_fence_error(root))?;
        if answer.succeeded() {
            return Ok(true);
        }
        Err(FenceError::Failed("the record of removed permissions has changed meanwhile".to_owned()))
    })
    .await
}

/// Checks, after the last change, that the record is still there and no writer is left.
pub(crate) async fn confirm_record(side: &Writers, removed: &Removed) -> Result<(), FenceError> {
    let Removed { record, value } = removed;
    with_step_deadline(async {
        let client = connect_as_root(&side.root).await?;
        // The record is written again, so that an agent which has restored permissions before their removal cannot delete it.
        let key = side.id.key("fence");
        let unchanged = Compare::value(key.clone(), CompareOp::Equal, value.clone());
        let again = Txn::new().when([unchanged]).and_then([TxnOp::put(key, value.clone(), None)]);
        if with_deadline(client.kv_client().txn(again)).await.map_err(to_fence_error(&side.root))?.succeeded()
        {
            return check_fence_is_closed(&client, side).await;
        }
        // A new record also names everything that was removed here, or its author has fenced the site itself.
        if read_record(&client, &side.root, &side.id).await?.is_some() {
            return Err(FenceError::Failed("another agent fences the same side".to_owned()));
        }
        set_all(&client, record, |taken| Some(taken.kind)).await.map_err(to_fence_error(&side.root))?;
        Err(FenceError::Failed(format!("the fence of {} was lifted meanwhile", side.site)))
    })
    .await
}

/// Reads users and roles, and evaluates them for the fence. Fails if the fence would not hold.
async fn with_fence<T>(
    client: &Client,
    side: &Writers,
    evaluate: impl FnOnce(&Book, &Fenced) -> T,
) -> Result<T, FenceError> {
    let book = read_users_and_roles(client, side).await?;
    let own = own_user(&side.own).await;
    let roles = book.covered(&side.roles, side.client_role.as_ref(), own.as_deref());
    let fenced = Fenced { roles: &roles, own: own.as_deref(), spans: &side.spans };
    match book.refusal(&fenced) {
        None => Ok(evaluate(&book, &fenced)),
        Some(why) => Err(FenceError::Refused(format!("writers cannot be kept out of {}: {why}", side.site))),
    }
}

async fn check_fence_is_closed(client: &Client, side: &Writers) -> Result<(), FenceError> {
    let own = own_user(&side.own).await;
    let fenced = Fenced { roles: &side.roles, own: own.as_deref(), spans: &side.spans };
    match read_users_and_roles(client, side).await?.writer(&fenced, &[]) {
        None => Ok(()),
        Some((user, role)) => Err(FenceError::Refused(format!(
            "the user {user} can still write mirrored keys at {} by the role {role}",
            side.site
        ))),
    }
}

/// Writes the record of all permissions to remove, before the first one is removed.
async fn write_record(
    client: &Client,
    side: &Writers,
    before: Option<OwnKey>,
    more: Vec<RevokedPermission>,
) -> Result<(FenceRecord, Vec<u8>), FenceError> {
    let record = before.as_ref().map(parse_record).transpose()?.unwrap_or_default().with(more);
    let value = record.text();
    if before.as_ref().is_some_and(|before| before.value == value) {
        return Ok((record, value));
    }
    let key = side.id.key("fence");
    let modified = before.map_or(0, |before| before.modified);
    let unchanged = Compare::mod_revision(key.clone(), CompareOp::Equal, modified);
    let put = Txn::new().when([unchanged]).and_then([TxnOp::put(key, value.clone(), None)]);
    let answer = with_deadline(client.kv_client().txn(put)).await.map_err(to_fence_error(&side.root))?;
    if answer.succeeded() {
        return Ok((record, value));
    }
    Err(FenceError::Failed("another agent fences the same side".to_owned()))
}

async fn read_record(client: &Client, root: &Access, id: &MirrorId) -> Result<Option<OwnKey>, FenceError> {
    let answer =
        with_deadline(client.kv_client().get(id.key("fence"), None)).await.map_err(to_fence_error(root))?;
    let of = |kv: &etcd_client::KeyValue| OwnKey { value: kv.value().to_vec(), modified: kv.mod_revision() };
    Ok(answer.kvs().first().map(of))
}

fn parse_record(stored: &OwnKey) -> Result<FenceRecord, FenceError> {
    FenceRecord::parse(&stored.value)
        .map_err(|error| FenceError::Refused(format!("the record of removed permissions: {error}")))
}

/// Reads users with their roles, and the roles that the fence names.
async fn read_users_and_roles(client: &Client, side: &Writers) -> Result<Book, FenceError> {
    let mut auth = client.auth_client();
    let mut other_auth = client.auth_client();
    let failed = to_fence_error(&side.root);
    let (users, all) =
        tokio::try_join!(with_deadline(auth.user_list()), with_deadline(other_auth.role_list()))
            .map_err(&failed)?;
    let mut book = Book { marked: marked_names(all.roles()).map(str::to_owned).collect(), ..Book::default() };
    if users.users().len() > MAX_USERS {
        let text =
            format!("{} has {} users; at most {MAX_USERS} are supported", side.site, users.users().len());
        return Err(FenceError::Refused(text));
    }
    let asked = futures::stream::iter(users.users()).map(|user| {
        let mut auth = client.auth_client();
        async move {
            with_deadline(auth.user_get(user.as_str()))
                .await
                .map(|roles| (user.clone(), roles.roles().to_vec()))
        }
    });
    book.users = asked.buffer_unordered(MAX_CONCURRENT_REQUESTS).try_collect().await.map_err(&failed)?;
    let mut roles: Vec<String> = book.users.values().flatten().chain(&side.roles).cloned().collect();
    roles.sort();
    roles.dedup();
    let asked = futures::stream::iter(roles).map(|role| {
        let mut auth = client.auth_client();
        async move { read_grants(&mut auth, &role).await.map(|grants| Some((role, grants?))) }
    });
    let known: Vec<_> =
        asked.buffer_unordered(MAX_CONCURRENT_REQUESTS).try_collect().await.map_err(&failed)?;
    book.roles = known.into_iter().flatten().collect();
    Ok(book)
}

/// Permissions of a role; `None` if the role does not exist.
async fn read_grants(auth: &mut AuthClient, role: &str) -> Result<Option<Vec<Grant>>, Error> {
    match with_deadline(auth.role_get(role)).await {
        Err(error) if classify(&error) == Some(EtcdError::RoleNotFound) => Ok(None),
        Err(error) => Err(error),
        Ok(answer) => Ok(Some(answer.permissions().iter().map(grant_of).collect())),
    }
}

/// Sets all permissions of a record. Roles are changed at the same time, because writers wait and there may be a thousand.
async fn set_all(
    client: &Client,
    record: &FenceRecord,
    to: fn(&RevokedPermission) -> Option<PermissionKind>,
) -> Result<(), Error> {
    let mut roles = BTreeMap::<&str, Vec<&RevokedPermission>>::new();
    for taken in &record.taken {
        roles.entry(&taken.role).or_default().push(taken);
    }
    let changes = roles.into_values().map(|permissions| {
        let mut auth = client.auth_client();
        async move {
            for taken in permissions {
                set_permission(&mut auth, taken, to(taken)).await?;
            }
            Ok(())
        }
    });
    futures::stream::iter(changes.collect::<Vec<_>>())
        .buffer_unordered(MAX_CONCURRENT_REQUESTS)
        .try_collect()
        .await
}

/// Sets a permission; `None` removes it. Nothing is done if the role no longer exists.
async fn set_permission(
    auth: &mut AuthClient,
    taken: &RevokedPermission,
    to: Option<PermissionKind>,
) -> Result<(), Error> {
    let role = taken.role.as_str();
    let Some(range) = taken.range() else { return Ok(()) };
    let Some(found) = read_permissions_at(auth, role, &range).await? else { return Ok(()) };
    if found.iter().copied().eq(to) {
        return Ok(());
    }
    let Some(kind) = to else { return revoke_permission(auth, role, &range).await };
    grant_permission(auth, role, &range, kind).await?;
    // etcd finds the permission to replace by the first key of its range only. If a role has two that begin with the
    // same key, etcd adds a third one, and the old one stays in force.
    if read_permissions_at(auth, role, &range).await?.is_some_and(|found| !found.iter().copied().eq(to)) {
        revoke_permission(auth, role, &range).await?;
        grant_permission(auth, role, &range, kind).await?;
    }
    Ok(())
}

/// The role's permissions for exactly this range.
async fn read_permissions_at(
    auth: &mut AuthClient,
    role: &str,
    range: &Range,
) -> Result<Option<Vec<PermissionKind>>, Error> {
    let found = read_grants(auth, role).await?;
    let same = |grants: Vec<Grant>| {
        grants.into_iter().filter(|grant| grant.range == *range).map(|grant| grant.kind).collect()
    };
    Ok(found.map(same))
}

async fn grant_permission(
    auth: &mut AuthClient,
    role: &str,
    range: &Range,
    kind: PermissionKind,
) -> Result<(), Error> {
    let grant = Grant { kind, range: range.clone() };
    with_deadline(auth.role_grant_permission(role, permission_of(&grant))).await.map(drop)
}

async fn revoke_permission(auth: &mut AuthClient, role: &str, range: &Range) -> Result<(), Error> {
    let options = RoleRevokePermissionOptions::new().with_range_end(range.end.clone());
    with_deadline(auth.role_revoke_permission(role, range.key.clone(), Some(options))).await.map(drop)
}

/// Connects as root, and fails if auth is off.
async fn connect_with_auth(side: &Writers) -> Result<Client, FenceError> {
    let off = || FenceError::Refused(format!("auth is off at {}, so any client can write there", side.site));
    let client = connect_as_root(&side.root).await?;
    if with_deadline(is_on(&client)).await.map_err(to_fence_error(&side.root))? {
        Ok(client)
    } else {
        Err(off())
    }
}

async fn connect_as_root(root: &Access) -> Result<Client, FenceError> {
    reach(root).await.map_err(|error| FenceError::Failed(error.to_string()))
}

/// The user name by which etcd knows the mirror: that of its password, or of its certificate.
async fn own_user(access: &Access) -> Option<String> {
    match (&access.user, &access.certificate) {
        (Some((UserName::Literal(name), _)), _) => Some(name.clone()),
        (Some((UserName::File(file), _)), _) => read_line(file).await.ok(),
        (None, Some((certificate, _))) => {
            common_name(&read_file(certificate, credential_files::certificates).await.ok()?)
        }
        (None, None) => None,
    }
}

fn common_name(pem: &str) -> Option<String> {
    let (_, pem) = x509_parser::pem::parse_x509_pem(pem.as_bytes()).ok()?;
    let certificate = pem.parse_x509().ok()?;
    let name = certificate.subject().iter_common_name().next()?.as_str().ok()?;
    Some(name.to_owned())
}

/// Limits the time of a step. The step is boxed, because the futures of its callers would otherwise outgrow the stack.
fn with_step_deadline<T>(
    step: impl Future<Output = Result<T, FenceError>>,
) -> impl Future<Output = Result<T, FenceError>> {
    let late = || FenceError::Failed(format!("no answer within {} s", DEADLINE.as_secs()));
    let step = Box::pin(step);
    async move { tokio::time::timeout(DEADLINE, step).await.map_err(|_| late())? }
}

/// Classifies an error of etcd, which answers `permission denied` to users without the role root.
fn to_fence_error(root: &Access) -> impl Fn(Error) -> FenceError {
    |error| {
        let text = describe_error(root, &error);
        if classify(&error) == Some(EtcdError::PermissionDenied) {
            return FenceError::Refused(format!("{text}: the user in fence.root lacks the role root"));
        }
        FenceError::Failed(text)
    }
}
