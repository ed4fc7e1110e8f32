//! The inputs of the diagnostic commands: a member's answers, its metrics, its snapshot, or a backup.

use std::fs::File;
use std::io::Seek as _;
use std::time::Duration;

use anyhow::Context as _;
use etcd_client::{Client, GetOptions};
use futures::future::join_all;
use quorate_backup::inspect::{Snapshot, Sum, examine};
use quorate_backup::jobs::location::Location;
use quorate_backup::save::{SaveError, save};
use quorate_client::error::{EtcdError, classify, error_message};
use quorate_client::http::read_from;
use quorate_diagnosis::DatabaseFile;
use quorate_etcd::address::Address;
use quorate_etcd::bolt::Damage;
use quorate_etcd::error::MemberError;
use quorate_etcd::metrics::Metrics;
use quorate_etcd::survey::{NoAnswer, Survey};

use crate::problem::Problem;
use crate::reach::Members;
use crate::style::strip_control_characters;
use crate::terminal::Progress;

/// How long a member may take for one small request.
const REQUEST_DEADLINE: Duration = Duration::from_secs(5);
/// The count that is reported if the list of leases exceeds the client's limit of 4 MiB. The real count is higher.
const MAX_COUNTED_LEASES: u64 = 300_000;

/// Why a request to a member has failed.
pub(super) enum Failure {
    /// This member has failed, and another one may succeed.
    Member(NoAnswer),
    Denied(NoAnswer),
    /// A failure on this machine, such as a full disk.
    Local(anyhow::Error),
}

impl Failure {
    pub(super) fn of(message: &str) -> Self {
        Self::from(&MemberError::classify(message.to_owned()))
    }
}

impl From<&MemberError> for Failure {
    fn from(error: &MemberError) -> Self {
        let message = strip_control_characters(&error.message);
        match error.kind {
            Some(EtcdError::PermissionDenied | EtcdError::Unauthenticated) => Self::Denied(message),
            _ => Self::Member(message),
        }
    }
}

impl From<etcd_client::Error> for Failure {
    fn from(error: etcd_client::Error) -> Self {
        Self::of(&error_message(&error))
    }
}

/// Waits for an answer. `None` if the revision that was asked for is compacted.
pub(super) async fn wait_for_answer<T>(
    request: impl Future<Output = Result<T, etcd_client::Error>>,
) -> Result<Option<T>, Failure> {
    match tokio::time::timeout(REQUEST_DEADLINE, request).await {
        Err(_) => Err(Failure::Member(format!("no answer within {}s", REQUEST_DEADLINE.as_secs()))),
        Ok(Err(error)) if classify(&error) == Some(EtcdError::Compacted) => Ok(None),
        Ok(answer) => Ok(Some(answer?)),
    }
}

/// Tries one member after the other, followers first. Returns the name of the first that succeeds, and its result.
/// `permission_hint` is the sentence that follows a refusal by etcd's auth.
pub(super) async fn try_each_member<T>(
    members: &Members,
    permission_hint: &str,
    mut request: impl AsyncFnMut(Client) -> Result<T, Failure>,
) -> anyhow::Result<(String, T)> {
    let mut order: Vec<_> = members.addresses.iter().collect();
    order.sort_by_key(|(name, _)| {
        let answer = members.survey.get(*name).and_then(|answer| answer.as_ref().ok());
        answer.map_or((true, true, true), |answer| {
            (answer.learner, answer.quorum.is_none(), answer.leader == Some(answer.member_id))
        })
    });
    let mut failures = Vec::new();
    for (name, address) in order {
        let result = match members.dialer.connect(address).await {
            Ok(client) => request(client).await,
            Err(error) => Err(Failure::of(&quorate_client::error::chain(&error))),
        };
        match result {
            Ok(result) => return Ok((name.clone(), result)),
            Err(Failure::Member(why)) => failures.push(format!("{name}: {why}")),
            Err(Failure::Denied(why)) => {
                return Err(Problem::Forbidden(format!(
                    "etcd refuses the request ({why}). {permission_hint}"
                ))
                .into());
            }
            Err(Failure::Local(error)) => return Err(error),
        }
    }
    let causes = if failures.is_empty() {
        "the cluster has no running member".to_owned()
    } else {
        failures.join("; ")
    };
    Err(Problem::Other(format!("no member serves the request ({causes}); `doctor` shows what is wrong"))
        .into())
}

/// Fails if etcd refuses this user the members' status. In a survey, a refusal looks like a member that is down.
pub(super) fn require_status(survey: &Survey) -> Result<(), Problem> {
    check_refusals(
        "to tell its status",
        survey.values().filter_map(|answer| Some(Failure::from(answer.as_ref().err()?))),
    )
}

/// Fails if etcd refuses this user the status or a read with quorum. A refused read looks like a member with a leader but no quorum.
pub(crate) async fn require_permission(members: &Members, survey: &Survey) -> Result<(), Problem> {
    require_status(survey)?;
    let read = async |address| {
        let connected = members.dialer.connect(address).await;
        let mut client = connected.map_err(|error| Failure::of(&quorate_client::error::chain(&error)))?;
        wait_for_answer(client.get("\0", Some(GetOptions::new().with_count_only()))).await
    };
    let has_leader = |name: &String| {
        survey.get(name).is_some_and(|seen| seen.as_ref().is_ok_and(|seen| seen.leader.is_some()))
    };
    let asked = members.addresses.iter().filter(|(name, _)| has_leader(name));
    let reads =
        join_all(asked.map(|(_, address)| tokio::time::timeout(REQUEST_DEADLINE, read(address)))).await;
    check_refusals("the check of the quorum", reads.into_iter().filter_map(|read| read.ok()?.err()))
}

fn check_refusals(what: &str, failures: impl Iterator<Item = Failure>) -> Result<(), Problem> {
    for failure in failures {
        if let Failure::Denied(why) = failure {
            return Err(Problem::Forbidden(format!("etcd refuses {what} ({why}). Log in as root")));
        }
    }
    Ok(())
}

pub(super) async fn metrics_of(members: &Members, member: &str) -> Result<String, NoAnswer> {
    let url = members.metrics.get(member);
    let address = url
        .map_or_else(|| members.addresses.get(member).cloned(), |url| Address::of_url(url))
        .ok_or("its address is not known")?;
    let may_use_tls = url.is_none_or(|url| url.starts_with("https://"));
    let identity = if may_use_tls { members.dialer.identity.as_ref() } else { None };
    let page =
        read_from(&address, identity, "/metrics").await.map_err(|why| strip_control_characters(&why))?;
    Ok(String::from_utf8_lossy(&page).into_owned())
}

/// The metrics of all members, in the order of their addresses.
pub(super) async fn read_metrics(members: &Members) -> Vec<Result<String, NoAnswer>> {
    join_all(members.addresses.keys().map(|member| metrics_of(members, member))).await
}

/// The quota in a member's status, where etcd reports it from 3.6 on.
pub(super) async fn quota_in_status(members: &Members, member: &str) -> Option<u64> {
    let mut client = members.dialer.connect(members.addresses.get(member)?).await.ok()?;
    u64::try_from(wait_for_answer(client.status()).await.ok()??.db_size_quota())
        .ok()
        .filter(|quota| *quota > 0)
}

/// The number of leases. etcd has no count of them, and no pages for their list.
pub(super) async fn count_leases(members: &Members) -> Result<u64, NoAnswer> {
    let (_, address) = members.best().map_err(|_| "no member serves")?;
    let client = members.dialer.connect(address).await.map_err(|_| "no member serves")?;
    match tokio::time::timeout(REQUEST_DEADLINE, client.lease_client().leases()).await {
        Ok(Ok(list)) => Ok(list.leases().len() as u64),
        Ok(Err(error)) if classify(&error) == Some(EtcdError::ResponseTooLarge) => Ok(MAX_COUNTED_LEASES),
        Ok(Err(error)) => Err(strip_control_characters(&error_message(&error))),
        Err(_) => Err(format!("no answer within {}s", REQUEST_DEADLINE.as_secs())),
    }
}

/// Whether the error is a [`Problem::Other`], as when etcd cannot be reached or does not serve. A backup may then be read instead.
pub(super) fn is_outage(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(Problem::Other(_)))
}

pub(super) fn parse_metrics(page: &Result<String, NoAnswer>) -> Result<Metrics, NoAnswer> {
    page.as_deref().map(Metrics::parse).map_err(Clone::clone)
}

fn temp_file_error(error: &std::io::Error) -> anyhow::Error {
    let directory = std::env::temp_dir();
    let what = format!(
        "the snapshot cannot be written to {}: {error}. Set TMPDIR to a directory with room for the database",
        directory.display()
    );
    Problem::Other(what).into()
}

/// Writes a member's snapshot to `file`, and returns the member's name and the checksum. A member streams a snapshot from its disk,
/// whereas it builds the answer to a range, or to a watch of old revisions, in memory.
async fn receive_snapshot(
    members: &Members,
    permission_hint: &str,
    file: &mut File,
) -> anyhow::Result<(String, Sum)> {
    let local = |error: std::io::Error| Failure::Local(temp_file_error(&error));
    try_each_member(members, permission_hint, async |mut client| {
        // A member that was tried before may have sent part of its snapshot.
        file.set_len(0).and_then(|()| file.rewind()).map_err(local)?;
        let progress = Progress::new("of a snapshot read");
        match save(&mut client, file, |written, missing| progress.report(written, written + missing)).await {
            Ok(sum) => Ok(sum),
            Err(SaveError::Stream(error)) => Err(error.into()),
            Err(SaveError::Write(error)) => Err(local(error)),
            Err(error @ SaveError::Silent) => Err(Failure::Member(error.to_string())),
        }
    })
    .await
}

/// A snapshot whose values are safe to write back: it is whole and not behind the members that read with quorum, and the
/// members' data are not known to differ.
pub(crate) async fn checked_snapshot(members: &Members, permission_hint: &str) -> anyhow::Result<Snapshot> {
    let (_, head) = members.head()?;
    anyhow::ensure!(
        !members.differ,
        "the members' data differ: `kubectl quorate status` says what is done about it"
    );
    let mut file = tempfile::NamedTempFile::new().map_err(|error| temp_file_error(&error))?;
    let (member, sum) = receive_snapshot(members, permission_hint, file.as_file_mut()).await?;
    let snapshot =
        examine(file.path(), sum).with_context(|| format!("what {member} has sent cannot be used"))?;
    anyhow::ensure!(
        snapshot.contents.revision >= head,
        "{member} lags behind the other members: repeat the command"
    );
    Ok(snapshot)
}

/// A database, and where it is from.
pub(super) struct Source {
    pub(super) name: String,
    pub(super) file: DatabaseFile,
}

impl Source {
    fn open(name: String, file: File) -> anyhow::Result<Self> {
        let file = DatabaseFile::open(file).with_context(|| format!("{name} cannot be used"))?;
        Ok(Self { name, file })
    }

    /// Receives a snapshot into a temporary file without a name, which disappears with this process.
    pub(super) async fn snapshot(members: &Members, permission_hint: &str) -> anyhow::Result<Self> {
        let mut file = tempfile::tempfile().map_err(|error| temp_file_error(&error))?;
        let (member, _) = receive_snapshot(members, permission_hint, &mut file).await?;
        Self::open(member, file)
    }

    pub(super) async fn backup(place: &Location, name: &str) -> anyhow::Result<Self> {
        let local = place.fetch(name).await?;
        let name = strip_control_characters(&place.store.place(name));
        let file = File::open(&local.path).with_context(|| format!("could not read {name}"))?;
        Self::open(name, file)
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&DatabaseFile) -> Result<T, Damage>) -> anyhow::Result<T> {
        read(&self.file).with_context(|| format!("{} cannot be used", self.name))
    }
}
