//! Finds out whether the members accept the user's own CA for EtcdUsers. etcd reads `ca.crt` only when it starts, so the Secrets do not tell.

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

/// Lifetime of the certificate for the test connections.
const LIFE: SignedDuration = SignedDuration::from_mins(10);

/// The CA's certificate, the UID of a member's Pod, and when its etcd has started. The answer to that never changes.
type Question = (String, String, Option<Timestamp>);

/// The last answer of each member.
#[derive(Default)]
struct Answers(BTreeMap<String, (Question, Acceptance)>);

/// Each etcd process is asked until it has answered once. A member that is silent is not waited for, and the status reports its silence.
pub(super) async fn acceptance(
    context: &Context,
    desired: &Desired,
    credentials: &Credentials,
    pods: &BTreeMap<String, MemberPod>,
    (addresses, survey): (&BTreeMap<String, Address>, &Survey),
) -> BTreeMap<String, Acceptance> {
    let (Some(Ok(ca)), Some(_)) = (&credentials.users_ca, &credentials.operator) else {
        return BTreeMap::new();
    };
    let Answers(before) = context.memory.take(&desired.uid);
    let ask = async |(name, address): (&String, &Address)| {
        let pod = pods.get(name)?;
        let question = (ca.pair.certificate.clone(), pod.uid.clone(), pod.running_since);
        let answer = match before.get(name) {
            Some((asked, answer @ (Acceptance::Accepted | Acceptance::Refused))) if *asked == question => {
                answer.clone()
            }
            _ if survey.get(name).is_some_and(Result::is_ok) => test(address, ca, context.now()).await,
            _ => return None,
        };
        Some((name.clone(), (question, answer)))
    };
    let answers: BTreeMap<_, _> = join_all(addresses.iter().map(ask)).await.into_iter().flatten().collect();
    let found = answers.iter().map(|(name, (_, answer))| (name.clone(), answer.clone())).collect();
    context.memory.keep(&desired.uid, Answers(answers));
    found
}

async fn test(address: &Address, ca: &ClientCa, now: Timestamp) -> Acceptance {
    let mut fields = match issue_client(ca, (None, "probe"), LIFE, now) {
        Ok(fields) => fields,
        Err(error) => return Acceptance::Unknown(chain(&error)),
    };
    let [authority, certificate, key] =
        CERTIFICATE.map(|name| fields.remove(name).unwrap_or_default().into_bytes());
    match probe(address, &ClientIdentity { authority, certificate, key }).await {
        Handshake::Accepted(_) => Acceptance::Accepted,
        Handshake::UnknownAuthority => Acceptance::Refused,
        Handshake::Failed(why) => Acceptance::Unknown(why),
    }
}
