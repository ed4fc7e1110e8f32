//! Removes the writers' permissions on one site, and restores them; [`fence`](super::fence) describes the stored
//! record.
//!
//! Both operations can be repeated at any point, and the next agent does so after a crash. etcd cannot change a
//! permission and a key in one transaction. So an agent whose fence was cancelled by another one finds out afterwards,
//! because the record is gone, and restores what it removed.
//!
//! **Invariant (F5), auth comes last and goes first:** where the fence turns auth on, it does so after the record and the
//! permissions. It turns auth off before it restores them. So while that auth is on, the record exists, and says so. Other
//! auth is never turned off.
//!
//! A switchover reads all users and roles twice while writers wait, which takes seconds with a thousand of them at a distant site.
//! It also logs in about a dozen times, half of them while writers wait. With a password, each login costs etcd a bcrypt hash.

use std::collections::BTreeMap;
use std::time::Duration;

use etcd_client::{AuthClient, Client, Compare, CompareOp, Error, RoleRevokePermissionOptions, Txn, TxnOp};
use futures::{StreamExt, TryStreamExt};
use quorate_client::auth;
use quorate_client::auth::is_on;
use quorate_client::error::{EtcdError, classify};
use quorate_client::users::{grant_of, permission_of};
use quorate_etcd::credential_files;
use quorate_etcd::users::marked_names;
use quorate_report::mirror::config::FenceAuth;

use super::fence::{Book, Closure, Fenced, Grant, PermissionKind, Range, Setting, Transition};
use super::fence_records::{RecordError, Records, StoredClosure, Update};
use crate::client::connect::{Access, UserName, describe_error, reach, read_file, read_line};
use crate::client::target::with_deadline;
use crate::config::MirrorId;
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
    /// The key ranges to close.
    pub spans: Vec<Span>,
    /// Whether no user has asked for this fence.
    pub is_default: bool,
    /// Whether the fence turns auth on, for `client_role`, and off.
    pub auth: FenceAuth,
}

/// What a fence is for.
#[derive(Clone, Copy, Debug)]
pub enum Purpose<'a> {
    /// No client may write any more. The fence is refused unless it covers all writers.
    KeepsAllOut,
    /// The site is no longer active. The fence covers what it can.
    Withdraws,
    /// Like `Withdraws`, but no record is written unless the key `site` still has this value.
    Follows(&'a [u8]),
}

/// Checks whether [`fence`] would work now.
pub async fn permits(side: &Writers) -> Result<(), FenceError> {
    list_writable(side).await.map(drop)
}

/// Checks whether [`fence`] would work now, and returns the mirrored ranges that applications can write while the site is
/// active, each with its role.
pub(crate) async fn list_writable(side: &Writers) -> Result<Vec<(String, Span)>, FenceError> {
    with_step_deadline(async {
        let survey = Survey::read(side, Purpose::KeepsAllOut).await?;
        Ok(survey.original.writable(&survey.fenced(side)))
    })
    .await
}

/// Keeps writers out. If they are fenced already, only checks that the fence holds.
pub async fn fence(side: &Writers) -> Result<(), FenceError> {
    confirm_record(side, &remove_permissions(side, Purpose::KeepsAllOut).await?).await?;
    holds(side).await
}

/// Permissions that [`remove_permissions`] has removed.
pub struct Removed {
    pub closure: Closure,
    /// Whether the site was as wanted already.
    pub was_unchanged: bool,
    /// Whether auth is on for this fence.
    pub has_enabled_auth: bool,
}

/// Removes the writers' permissions, and restores those that an earlier fence has removed beyond them. The site counts as fenced
/// only after [`confirm_record`] and [`holds`].
pub(crate) async fn remove_permissions(side: &Writers, purpose: Purpose<'_>) -> Result<Removed, FenceError> {
    with_step_deadline(async {
        let mut was_unchanged = true;
        // Another mirror may fence the same roles at the same time.
        loop {
            let mut survey = Survey::read(side, purpose).await?;
            let removed = match survey.adjust(side, purpose).await {
                Ok(removed) => removed,
                Err(error) if !survey.was_interrupted(side).await => return Err(error),
                Err(_) => {
                    was_unchanged = false;
                    continue;
                }
            };
            was_unchanged &= removed.was_unchanged;
            if removed.was_unchanged || !survey.is_outdated(side).await? {
                return Ok(Removed { was_unchanged, ..removed });
            }
        }
    })
    .await
}

/// Checks that the fence is still as [`fence`] left it.
pub async fn holds(side: &Writers) -> Result<(), FenceError> {
    with_step_deadline(async {
        let client = connect_as_root(&side.root).await?;
        let (has_auth, stored, is_closed) = tokio::join!(
            with_deadline(is_on(&client)),
            StoredClosure::read(&client, side.id.clone()),
            check_fence_is_closed(&client, side)
        );
        if stored.map_err(of_records(&side.root))?.modified == 0
            || !has_auth.map_err(to_fence_error(&side.root))?
        {
            return Err(FenceError::Failed(format!("the fence of {} was lifted meanwhile", side.site)));
        }
        is_closed
    })
    .await
}

/// Restores all permissions that were removed on a site, and returns whether there were any. The record is deleted last. Auth that the
/// fence has turned on stays, unless `turns_auth_off`.
pub async fn give_back(root: &Access, id: &MirrorId, turns_auth_off: bool) -> Result<bool, FenceError> {
    with_step_deadline(async {
        let client = connect_as_root(root).await?;
        // Any user of a mirror may read this much.
        if StoredClosure::read(&client, id.clone()).await.map_err(of_records(root))?.modified == 0 {
            return Ok(false);
        }
        let mut records = Records::read(&client, id).await.map_err(of_records(root))?;
        let mut closure = records.own.closure.clone();
        let is_shared = records.others().iter().any(|other| other.shares_permission(&closure));
        let roles: Vec<String> = closure.record.taken.iter().map(|taken| taken.role.clone()).collect();
        let book =
            if is_shared { read_users_and_roles(&client, root, &roles).await? } else { Book::default() };
        let Transition { handed_over, closing, lifting } =
            without_fences(book, &records).transition(&closure, &Closure::default(), &records.others());
        if !handed_over.is_empty() {
            closure.grants.rests.extend(handed_over.iter().cloned());
            let update = Update { closure, handed_over: &handed_over, auth_user: None, site: None };
            records.write(&client, update).await.map_err(of_records(root))?;
        }
        let turns_auth_off = turns_auth_off && records.has_enabled_auth;
        lift(&client, [closing, lifting].concat(), turns_auth_off).await.map_err(to_fence_error(root))?;
        // Connect again for a new token: etcd refuses a JWT that is older than the last change of permissions.
        records.delete(&connect_as_root(root).await?).await.map_err(of_records(root))?;
        Ok(true)
    })
    .await
}

async fn lift(client: &Client, settings: Vec<Setting>, turns_auth_off: bool) -> Result<(), Error> {
    if turns_auth_off {
        with_deadline(client.auth_client().auth_disable()).await?;
    }
    set_all(client, settings).await
}

/// The users and roles as they are without any fence.
fn without_fences(mut book: Book, records: &Records) -> Book {
    book.apply(
        records.others().into_iter().chain([&records.own.closure]).flat_map(Closure::lifting).collect(),
    );
    book
}

/// Checks, after the last change, that the record is still there.
pub(crate) async fn confirm_record(side: &Writers, removed: &Removed) -> Result<(), FenceError> {
    with_step_deadline(async {
        let client = connect_as_root(&side.root).await?;
        // The record is written again, so that an agent which has restored permissions before their removal cannot delete it.
        let key = side.id.key("fence");
        let value = removed.closure.record.text();
        let unchanged = Compare::value(key.clone(), CompareOp::Equal, value.clone());
        let again = Txn::new().when([unchanged]).and_then([TxnOp::put(key, value, None)]);
        if with_deadline(client.kv_client().txn(again)).await.map_err(to_fence_error(&side.root))?.succeeded()
        {
            return Ok(());
        }
        // A new record also names everything that was removed here, or its author has fenced the site itself.
        let records = Records::read(&client, &side.id).await.map_err(of_records(&side.root))?;
        if records.own.modified != 0 {
            return Err(FenceError::Failed("another agent fences the same side".to_owned()));
        }
        let undone = Book::default().transition(&removed.closure, &Closure::default(), &records.others());
        lift(&client, undone.lifting, removed.has_enabled_auth).await.map_err(to_fence_error(&side.root))?;
        Err(FenceError::Failed(format!("the fence of {} was lifted meanwhile", side.site)))
    })
    .await
}

/// A site's users and roles, and its fence.
struct Survey {
    client: Client,
    has_auth: bool,
    records: Records,
    current: Book,
    /// The users and roles as they are without the fence.
    original: Book,
    /// The roles that the fence covers.
    roles: Vec<String>,
    own: Option<String>,
}

impl Survey {
    /// Fails if the fence would not serve its purpose.
    async fn read(side: &Writers, purpose: Purpose<'_>) -> Result<Self, FenceError> {
        let client = connect_as_root(&side.root).await?;
        let (has_auth, read) =
            tokio::join!(with_deadline(is_on(&client)), read_records_and_roles(&client, side));
        let has_auth = has_auth.map_err(to_fence_error(&side.root))?;
        if !has_auth && side.auth != FenceAuth::OnAndOff {
            return Err(FenceError::Refused(format!(
                "auth is off at {}, so any client can write there",
                side.site
            )));
        }
        let (records, current) = read?;
        let mut original = without_fences(current.clone(), &records);
        if let (false, Some(user)) = (has_auth, &side.client_role) {
            original.add_client(user);
        }
        let own = own_user(&side.own).await;
        let roles = original.covered(&side.roles, side.client_role.as_ref(), own.as_deref());
        let survey = Self { client, has_auth, records, current, original, roles, own };
        match survey.refusal(side, purpose) {
            None => Ok(survey),
            Some(why) => {
                Err(FenceError::Refused(format!("writers cannot be kept out of {}: {why}", side.site)))
            }
        }
    }

    /// Brings the records, the permissions and auth to what `side` asks for.
    async fn adjust(&mut self, side: &Writers, purpose: Purpose<'_>) -> Result<Removed, FenceError> {
        let stored = self.records.own.closure.clone();
        let wanted = self.original.closure(&self.fenced(side), &self.records.others());
        let Transition { handed_over, closing, lifting } =
            self.original.transition(&stored, &wanted, &self.records.others());
        let has_enabled_auth =
            side.auth != FenceAuth::LeftAlone && (!self.has_auth || self.records.has_enabled_auth);
        let is_needless = self.records.own.modified == 0 && side.is_default && wanted.record.taken.is_empty();
        let is_recorded = stored == wanted && has_enabled_auth == self.records.has_enabled_auth;
        if is_needless
            || (self.has_auth && is_recorded && self.current.has(&closing) && self.current.has(&lifting))
        {
            return Ok(Removed { closure: wanted, was_unchanged: true, has_enabled_auth });
        }

        let failed = to_fence_error(&side.root);
        let auth_user = if has_enabled_auth { side.client_role.as_deref() } else { None };
        let site = if let Purpose::Follows(site) = purpose { Some(site) } else { None };
        let update = |closure| Update { closure, handed_over: &handed_over, auth_user, site };
        let mut both = stored.with(&wanted);
        both.grants.rests.extend(handed_over.iter().cloned());
        self.records.write(&self.client, update(both.clone())).await.map_err(of_records(&side.root))?;
        if let (false, Some(user)) = (self.has_auth, auth_user) {
            auth::add_users(&mut self.client, user)
                .await
                .map_err(|error| FenceError::Failed(error.to_string()))?;
        }
        set_all(&self.client, [closing, lifting].concat()).await.map_err(&failed)?;
        if !self.has_auth {
            with_deadline(self.client.auth_client().auth_enable()).await.map_err(&failed)?;
        }
        if both != wanted {
            let client = connect_as_root(&side.root).await?;
            self.records.write(&client, update(wanted.clone())).await.map_err(of_records(&side.root))?;
        }
        Ok(Removed { closure: wanted, was_unchanged: false, has_enabled_auth })
    }

    /// Whether the fence of another mirror has changed since this survey.
    async fn is_outdated(&self, side: &Writers) -> Result<bool, FenceError> {
        if !self.records.has_other_mirrors {
            return Ok(false);
        }
        self.records.are_outdated(&connect_as_root(&side.root).await?).await.map_err(of_records(&side.root))
    }

    /// Whether another mirror has written its fence since this survey, which explains a failed write.
    async fn was_interrupted(&self, side: &Writers) -> bool {
        if !self.records.has_other_mirrors {
            return false;
        }
        let Ok(client) = connect_as_root(&side.root).await else { return false };
        self.records.were_rewritten(&client).await.unwrap_or(false)
    }

    fn fenced<'a>(&'a self, side: &'a Writers) -> Fenced<'a> {
        Fenced { roles: &self.roles, own: self.own.as_deref(), spans: &side.spans }
    }

    fn refusal(&self, side: &Writers, purpose: Purpose<'_>) -> Option<String> {
        let fenced = self.fenced(side);
        if !matches!(purpose, Purpose::KeepsAllOut) {
            return self.original.objection(&fenced);
        }
        let has_no_writers = || side.is_default && self.original.writable(&fenced).is_empty();
        self.original.refusal(&fenced).or_else(|| {
            has_no_writers()
                .then(|| "no role writes the mirrored keys, so the applications may be root".to_owned())
        })
    }
}

async fn check_fence_is_closed(client: &Client, side: &Writers) -> Result<(), FenceError> {
    let own = own_user(&side.own).await;
    let fenced = Fenced { roles: &side.roles, own: own.as_deref(), spans: &side.spans };
    match read_users_and_roles(client, &side.root, &side.roles).await?.writer(&fenced, &[]) {
        None => Ok(()),
        Some((user, role)) => Err(FenceError::Refused(format!(
            "the user {user} can still write mirrored keys at {} by the role {role}",
            side.site
        ))),
    }
}

/// Reads both at a time when no other mirror changes its fence, so that the records explain the roles.
async fn read_records_and_roles(client: &Client, side: &Writers) -> Result<(Records, Book), FenceError> {
    loop {
        let records = Records::read(client, &side.id).await.map_err(of_records(&side.root))?;
        let book = read_users_and_roles(client, &side.root, &side.roles).await?;
        if !records.are_outdated(client).await.map_err(of_records(&side.root))? {
            return Ok((records, book));
        }
    }
}

/// Reads users with their roles, and the `named` roles.
async fn read_users_and_roles(client: &Client, root: &Access, named: &[String]) -> Result<Book, FenceError> {
    let mut auth = client.auth_client();
    let mut other_auth = client.auth_client();
    let failed = to_fence_error(root);
    let (users, all) =
        tokio::try_join!(with_deadline(auth.user_list()), with_deadline(other_auth.role_list()))
            .map_err(&failed)?;
    let mut book = Book { marked: marked_names(all.roles()).map(str::to_owned).collect(), ..Book::default() };
    if users.users().len() > MAX_USERS {
        let text = format!("the site has {} users; at most {MAX_USERS} are supported", users.users().len());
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
    let mut roles: Vec<String> = book.users.values().flatten().chain(named).cloned().collect();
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

/// Makes the settings of each role in their order. Roles are changed at the same time, because writers wait and there may be a thousand.
async fn set_all(client: &Client, settings: Vec<Setting>) -> Result<(), Error> {
    let mut roles = BTreeMap::<&str, Vec<&Setting>>::new();
    for setting in &settings {
        roles.entry(&setting.role).or_default().push(setting);
    }
    let changes = roles.into_values().map(|settings| {
        let mut auth = client.auth_client();
        async move {
            for setting in settings {
                set_permission(&mut auth, setting).await?;
            }
            Ok(())
        }
    });
    futures::stream::iter(changes.collect::<Vec<_>>())
        .buffer_unordered(MAX_CONCURRENT_REQUESTS)
        .try_collect()
        .await
}

/// Nothing is done if the role no longer exists.
async fn set_permission(auth: &mut AuthClient, setting: &Setting) -> Result<(), Error> {
    let Setting { role, range, kind: to } = setting.clone();
    let role = role.as_str();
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

fn of_records(root: &Access) -> impl Fn(RecordError) -> FenceError {
    |error| match error {
        RecordError::Request(error) => to_fence_error(root)(error),
        RecordError::Unreadable(_) => FenceError::Refused(error.to_string()),
        RecordError::Changed => FenceError::Failed(error.to_string()),
    }
}

/// Classifies an error of etcd, which answers `permission denied` to users without the role root.
fn to_fence_error(root: &Access) -> impl Fn(Error) -> FenceError {
    |error| {
        let text = describe_error(root, &error);
        if classify(&error) == Some(EtcdError::PermissionDenied) {
            return FenceError::Refused(format!("{text}: the fence needs a user with the role root"));
        }
        FenceError::Failed(text)
    }
}
