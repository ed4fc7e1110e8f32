//! Finds out whether the members accept the user's own CA for EtcdUsers. etcd reads `ca.crt` only when it starts, so the Secrets do
//! not show that.

use std::collections::BTreeMap;

use futures::future::join_all;
use jiff::{SignedDuration, Timestamp};
use quorate_client::error::chain;
use quorate_client::handshake::{Handshake, probe};
use quorate_etcd::address::{Address, ClientIdentity};
use quorate_etcd::survey::Survey;
use quorate_plan::desired::Desired;
use quorate_plan::observed::member_pod::MemberPod;
use quorate_plan::tls::client_ca::CERTIFICATE;
use quorate_plan::tls::credentials::{Acceptance, ClientCa, Credentials};

use crate::cluster::apply::issue::issue_client;
use crate::context::Context;
use crate::state::UsersCaAnswers;

/// Lifetime of the certificate for the test connections.
const TEST_CERTIFICATE_LIFETIME: SignedDuration = SignedDuration::from_mins(10);

/// A text that identifies a CA. It includes the chain, because a member may trust only the CA's issuer.
fn identify(ca: &ClientCa) -> String {
    format!("{}{}", ca.pair.certificate, ca.chain)
}

/// Whether each member accepts the CA. A silent member is not waited for, and the status reports its silence.
pub(super) async fn probe_acceptance(
    context: &Context,
    desired: &Desired,
    credentials: &Credentials,
    pods: &BTreeMap<String, MemberPod>,
    addresses: &BTreeMap<String, Address>,
    survey: &Survey,
) -> BTreeMap<String, Acceptance> {
    let (Some(Ok(ca)), Some(_)) = (&credentials.users_ca, &credentials.operator) else {
        return BTreeMap::new();
    };
    let before = cached_answers(context, desired, ca).unwrap_or_default().by_member;
    let ask = async |(name, address): (&String, &Address)| {
        let process = pods.get(name).map(|pod| (pod.uid.clone(), pod.running_since))?;
        let answer = match before.get(name) {
            Some((asked, answer @ (Acceptance::Accepted | Acceptance::Refused))) if *asked == process => {
                answer.clone()
            }
            _ if survey.get(name).is_some_and(Result::is_ok) => {
                try_test_connection(address, ca, context.now()).await
            }
            _ => return None,
        };
        Some((name.clone(), (process, answer)))
    };
    let by_member: BTreeMap<_, _> = join_all(addresses.iter().map(ask)).await.into_iter().flatten().collect();
    let is_complete = addresses
        .keys()
        .all(|name| by_member.contains_key(name) || pods.get(name).is_none_or(|pod| !pod.running));
    let answers = by_member.iter().map(|(name, (_, answer))| (name.clone(), answer.clone())).collect();
    let known = UsersCaAnswers { ca: identify(ca), by_member, is_complete };
    context.memory.change(&desired.uid, |state| state.users_ca_answers = Some(known));
    answers
}

/// The members' last answers about a CA, taken together.
pub(crate) struct Summary {
    pub(crate) worst: Acceptance,
    is_complete: bool,
}

impl Summary {
    /// For the operator's own CA, which needs no test.
    pub(crate) const ACCEPTED: Self = Self { worst: Acceptance::Accepted, is_complete: true };

    /// Whether all members that run accept the CA, so that certificates of a former CA may be replaced.
    pub(crate) fn is_unanimous(&self) -> bool {
        self.is_complete && self.worst <= Acceptance::Accepted
    }
}

pub(crate) fn summarize_answers(context: &Context, desired: &Desired, ca: &ClientCa) -> Summary {
    let UsersCaAnswers { by_member, is_complete, .. } =
        cached_answers(context, desired, ca).unwrap_or_default();
    let worst = by_member.into_values().map(|(_, answer)| answer).max().unwrap_or(Acceptance::Unknown);
    Summary { worst, is_complete }
}

fn cached_answers(context: &Context, desired: &Desired, ca: &ClientCa) -> Option<UsersCaAnswers> {
    context
        .memory
        .read(&desired.uid, |state| state.users_ca_answers.clone())
        .filter(|answers| answers.ca == identify(ca))
}

async fn try_test_connection(address: &Address, ca: &ClientCa, now: Timestamp) -> Acceptance {
    let mut fields = match issue_client(ca, None, "probe", TEST_CERTIFICATE_LIFETIME, now) {
        Ok(fields) => fields,
        Err(error) => return Acceptance::Failed(chain(&error)),
    };
    let [authority, certificate, key] =
        CERTIFICATE.map(|name| fields.remove(name).unwrap_or_default().into_bytes());
    match probe(address, &ClientIdentity { authority, certificate, key }).await {
        Handshake::Accepted(_) => Acceptance::Accepted,
        Handshake::UnknownAuthority => Acceptance::Refused,
        Handshake::WrongName(why) | Handshake::InvalidCertificate(why) | Handshake::Failed(why) => {
            Acceptance::Failed(why)
        }
    }
}
