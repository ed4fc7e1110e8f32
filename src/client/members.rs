//! Requests to members over gRPC, as the operator sends them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{AlarmAction, AlarmType, Client, DowngradeOptions, Error, GetOptions, MemberAddOptions};
use futures::{StreamExt, TryStreamExt};
use quorate_etcd::address::{Address, ClientIdentity, Login};
use quorate_etcd::error::MemberError;
use quorate_etcd::hash::{
    CompactionHashes, Compared, Copies, Depth, Hashes, KeyHash, Participant, Participants, WithCredentials,
};
use quorate_etcd::membership::{Asked, Call, ChangeError, Members, Roll};
use quorate_etcd::progress::Progress;
use quorate_etcd::survey::{Alarm, GuestMetrics, Inspection, ListedMember, NoAnswer, Peers, Survey};
use quorate_etcd::tls_failure::TlsFailure;
use quorate_etcd::{ClusterId, MemberId};

use crate::compare::find_differing_keys;
use crate::compare::{
    Connected, NotCompared, compaction_hashes, compare, compare_keys, find_empty_passwords,
};
use crate::connect::{Dialer, Sessions};
use crate::error::{chain, error_message};
use crate::guest;
use crate::handshake::find_failure;
use quorate_etcd::hash::DifferingKeys;

use crate::pace::LONG_DEADLINE;
use crate::survey::{
    HASH_DEADLINE, ask_for_peers, comparable_hash, is_cut_off, is_ready, listen_for_members, metrics, survey,
    to_listed_members,
};

/// Deadline of one change. etcd itself gives up after 5 s plus two election timeouts (`ReqTimeout`), so a change
/// without an answer by then has an unknown outcome.
const DEADLINE: Duration = Duration::from_secs(8);

/// How many requests of a [`Call::Nudge`] run at the same time. etcd writes them to its log together.
const MAX_CONCURRENT_NUDGES: usize = 64;

/// gRPC to the members' client ports.
#[derive(Clone, Default)]
pub struct Dialled {
    login: Option<Login>,
    sessions: Sessions,
}

impl Dialled {
    /// A client with another login, or none, that shares the open connections.
    #[must_use]
    pub fn logged_in(&self, login: Option<Login>) -> Self {
        Self { login, sessions: self.sessions.clone() }
    }

    async fn connect_each(
        &self,
        members: &BTreeMap<MemberId, WithCredentials>,
    ) -> Result<Connected, NotCompared> {
        let with_dialer = |(id, WithCredentials { participant, identity, login })| {
            (id, (participant, self.logged_in(login.or(self.login.clone())).dialer(identity)))
        };
        Connected::with_dialers(members.clone().into_iter().map(with_dialer).collect()).await
    }

    fn dialer(&self, identity: Option<ClientIdentity>) -> Dialer {
        Dialer {
            identity,
            login: self.login.clone(),
            sessions: Some(self.sessions.clone()),
            reuses_all: false,
        }
    }
}

impl Members for Dialled {
    fn with_login(&self, login: Login) -> Arc<dyn Members> {
        Arc::new(self.logged_in(Some(login)))
    }

    fn survey(
        &self,
        members: BTreeMap<String, Address>,
        identity: Option<ClientIdentity>,
    ) -> Asked<'_, Survey> {
        Box::pin(async move { survey(members, &self.dialer(identity)).await })
    }

    fn roll(
        &self,
        member: Address,
        identity: Option<ClientIdentity>,
    ) -> Asked<'_, Result<Roll, ChangeError>> {
        Box::pin(with_deadline(async move {
            let mut client = connect_to_member(&member, &self.dialer(identity)).await?;
            ask_roll(&mut client).await.map_err(|error| change_error(&error))
        }))
    }

    fn tls_failure(&self, member: Address, identity: ClientIdentity) -> Asked<'_, Option<TlsFailure>> {
        Box::pin(async move { find_failure(&member, &identity).await })
    }

    fn local_list(&self, member: Address, identity: Option<ClientIdentity>) -> Asked<'_, Vec<ListedMember>> {
        Box::pin(async move {
            let ask = async {
                let mut client = connect_to_member(&member, &self.dialer(identity)).await?;
                client.member_list().await.map_err(|error| change_error(&error))
            };
            with_deadline(ask).await.map_or_default(|list| to_listed_members(&list))
        })
    }

    fn hash(
        &self,
        member: Address,
        identity: Option<ClientIdentity>,
        revision: i64,
    ) -> Asked<'_, Result<KeyHash, NoAnswer>> {
        Box::pin(
            async move { comparable_hash(&member, &self.dialer(identity), revision, HASH_DEADLINE).await },
        )
    }

    fn compare(
        &self,
        members: Participants,
        identity: Option<ClientIdentity>,
        depth: Depth,
        progress: Progress,
    ) -> Asked<'_, Result<Compared, NoAnswer>> {
        Box::pin(async move {
            let compared = compare(&members, &self.dialer(identity), depth, &progress).await;
            compared.map_err(|error| error.message(|id| name_of(members.get(&id)?)))
        })
    }

    fn differing_keys(
        &self,
        members: Participants,
        identity: Option<ClientIdentity>,
        limit: usize,
        within: Duration,
    ) -> Asked<'_, Result<DifferingKeys, NoAnswer>> {
        Box::pin(async move {
            let keys = find_differing_keys(&members, &self.dialer(identity), limit, within).await;
            keys.map_err(|error| error.message(|id| name_of(members.get(&id)?)))
        })
    }

    fn compare_keys(
        &self,
        members: BTreeMap<MemberId, WithCredentials>,
        revision: i64,
        progress: Progress,
    ) -> Asked<'_, Result<Hashes, NoAnswer>> {
        Box::pin(async move {
            let compared =
                async { compare_keys(&self.connect_each(&members).await?, revision, &progress).await };
            compared.await.map_err(|error| error.message(|id| name_of(&members.get(&id)?.participant)))
        })
    }

    fn empty_passwords(
        &self,
        id: MemberId,
        voter: WithCredentials,
    ) -> Asked<'_, Result<Vec<Vec<u8>>, NoAnswer>> {
        Box::pin(async move {
            let voters = BTreeMap::from([(id, voter)]);
            let found = async { find_empty_passwords(&self.connect_each(&voters).await?).await };
            found.await.map_err(|error| error.message(|id| name_of(&voters.get(&id)?.participant)))
        })
    }

    fn compaction_hashes(
        &self,
        voters: Participants,
        identity: Option<ClientIdentity>,
        seen: Option<i64>,
    ) -> Asked<'_, Result<Option<CompactionHashes>, NoAnswer>> {
        Box::pin(async move {
            let hashes = compaction_hashes(&voters, &self.dialer(identity), seen).await;
            hashes.map_err(|error| error.message(|id| name_of(voters.get(&id)?)))
        })
    }

    fn defragment(
        &self,
        member: Address,
        identity: Option<ClientIdentity>,
    ) -> Asked<'_, Result<(), NoAnswer>> {
        Box::pin(async move {
            let mut client = self.dialer(identity).connect(&member).await.map_err(|error| chain(&error))?;
            match tokio::time::timeout(LONG_DEADLINE, client.defragment()).await {
                Ok(answer) => answer.map(drop).map_err(|error| error_message(&error)),
                Err(_) => Err(format!("no answer within {} minutes", LONG_DEADLINE.as_secs() / 60)),
            }
        })
    }

    fn copies(&self, member: Address) -> Asked<'_, Option<Copies>> {
        Box::pin(async move { metrics(&member).await.ok()?.copies() })
    }

    fn heard(&self, leader: Address, within: Duration) -> Asked<'_, Result<BTreeSet<MemberId>, NoAnswer>> {
        Box::pin(async move { listen_for_members(&leader, within).await })
    }

    fn peers(&self, members: BTreeMap<String, Address>) -> Asked<'_, Peers> {
        Box::pin(ask_for_peers(members))
    }

    fn is_ready(&self, member: Address) -> Asked<'_, bool> {
        Box::pin(async move { is_ready(&member).await })
    }

    fn is_cut_off(&self, member: Address) -> Asked<'_, bool> {
        Box::pin(async move { is_cut_off(&member).await })
    }

    fn resolve(&self, name: String) -> Asked<'_, Vec<IpAddr>> {
        Box::pin(guest::resolve_name(name))
    }

    fn guest_metrics(
        &self,
        member: Address,
        identity: Option<ClientIdentity>,
    ) -> Asked<'_, Result<GuestMetrics, NoAnswer>> {
        Box::pin(async move { guest::read_metrics(&member, identity.as_ref()).await })
    }

    fn inspect(
        &self,
        member: Address,
        identity: Option<ClientIdentity>,
        object: (String, String),
    ) -> Asked<'_, Result<Inspection, NoAnswer>> {
        Box::pin(async move { guest::inspect_guest(&member, &self.dialer(identity), object).await })
    }

    fn change(
        &self,
        member: Address,
        identity: Option<ClientIdentity>,
        call: Call,
    ) -> Asked<'_, Result<(), ChangeError>> {
        Box::pin(with_deadline(async move {
            let mut client = connect_to_member(&member, &self.dialer(identity)).await?;
            send_call(&mut client, call).await.map_err(|error| change_error(&error))
        }))
    }
}

/// The member's name, which is the first label of its DNS name.
fn name_of(member: &Participant) -> Option<String> {
    let host = &member.address.name;
    let is_name = !host.is_empty() && host.parse::<IpAddr>().is_err();
    if is_name { host.split('.').next().map(str::to_owned) } else { None }
}

async fn with_deadline<T>(request: impl Future<Output = Result<T, ChangeError>>) -> Result<T, ChangeError> {
    match tokio::time::timeout(DEADLINE, request).await {
        Ok(answer) => answer,
        Err(_) => Err(ChangeError::Unknown(format!("none within {}s", DEADLINE.as_secs()))),
    }
}

async fn connect_to_member(member: &Address, dialer: &Dialer) -> Result<Client, ChangeError> {
    dialer.connect(member).await.map_err(|error| ChangeError::Wait(MemberError::classify(chain(&error))))
}

/// Reads the member list after a linearizable read, as in a survey.
async fn ask_roll(client: &mut Client) -> Result<Roll, Error> {
    client.get("\0", Some(GetOptions::new().with_count_only())).await?;
    let status = client.status().await?;
    let list = client.member_list().await?;
    Ok(Roll {
        cluster_id: ClusterId(list.header().map_or(0, etcd_client::ResponseHeader::cluster_id)),
        leader: Some(status.leader()).filter(|leader| *leader != 0).map(MemberId),
        members: to_listed_members(&list),
    })
}

async fn send_call(client: &mut Client, call: Call) -> Result<(), Error> {
    match call {
        Call::AddLearner(url) => {
            let options = MemberAddOptions::new().with_is_learner();
            client.cluster_client().member_add(vec![url], Some(options)).await.map(drop)
        }
        Call::Update(id, url) => client.cluster_client().member_update(id.0, vec![url]).await.map(drop),
        Call::Promote(id) => client.member_promote(id.0).await.map(drop),
        Call::Remove(id) => client.cluster_client().member_remove(id.0).await.map(drop),
        Call::MoveLeader(id) => client.move_leader(id.0).await.map(drop),
        Call::Disarm(id, Alarm::NoSpace) => disarm_alarm(client, id, AlarmType::Nospace).await,
        Call::Disarm(id, Alarm::Corrupt) => disarm_alarm(client, id, AlarmType::Corrupt).await,
        Call::Nudge(count) => {
            // etcd puts a request for alarms through its raft log.
            let ask = |_| {
                let mut client = client.clone();
                async move { client.alarm(AlarmAction::Get, AlarmType::None, None).await.map(drop) }
            };
            let asked = futures::stream::iter(0..count).map(ask).buffer_unordered(MAX_CONCURRENT_NUDGES);
            asked.try_collect().await
        }
        Call::Downgrade(to) => {
            let option = to.map_or(DowngradeOptions::Cancel, |minor| {
                DowngradeOptions::Enable(format!("{}.0", minor.text()))
            });
            client.maintenance_client().downgrade(option).await.map(drop)
        }
    }
}

async fn disarm_alarm(client: &mut Client, member: MemberId, alarm: AlarmType) -> Result<(), Error> {
    let mut options = etcd_client::AlarmOptions::new();
    options.with_member(member.0);
    client.alarm(AlarmAction::Deactivate, alarm, Some(options)).await.map(drop)
}

fn change_error(error: &Error) -> ChangeError {
    ChangeError::of(error_message(error))
}
