//! Finds out when the certificates of an etcd expire: those in the given files, and those that its members serve.

use etcd_client::MemberListResponse;
use futures::future::join_all;
use jiff::Timestamp;
use quorate_client::handshake::probe_expiry;
use quorate_diagnosis::doctor::Certificate;
use quorate_diagnosis::doctor::certificates::{EXPIRY_WARNING_PERIOD, expiry_times};
use quorate_etcd::address::Address;
use quorate_etcd::survey::Survey;

use super::source::wait_for_answer;
use crate::reach::Members;

pub(super) async fn read_certificates(members: &Members, survey: &Survey) -> Vec<Certificate> {
    let everyone: Vec<String> = members.addresses.keys().cloned().collect();
    let mut found = Vec::new();
    let mut served = Vec::new();
    if let Some(identity) = &members.dialer.identity {
        // A file of CAs may keep an old one beside its successor.
        let files = [
            ("--cert", expiry_times(&identity.certificate).min()),
            ("--cacert", expiry_times(&identity.authority).max()),
        ];
        found.extend(files.map(|(flag, expires)| Certificate {
            what: format!("the certificate in {flag}"),
            expires: Ok(expires),
            needed_for: everyone.clone(),
        }));
        let of = |(name, address): (&String, &Address)| {
            (format!("the certificate of {name}"), address.clone(), vec![name.clone()])
        };
        served.extend(members.addresses.iter().map(of));
    }
    let list = member_list(members, survey).await;
    if list.is_none() && survey.values().any(Result::is_ok) {
        let expires = Err("no member has told the peer URLs".to_owned());
        found.push(Certificate { what: "the peer certificates".to_owned(), expires, needed_for: Vec::new() });
    }
    for member in list.iter().flat_map(MemberListResponse::members) {
        let url = member.peer_urls().iter().find(|url| url.starts_with("https://"));
        let of = |url: &String| {
            Some((
                format!("the peer certificate of {} at {url}", member.name()),
                Address::of_url(url)?,
                Vec::new(),
            ))
        };
        served.extend(url.and_then(of));
    }
    let ask = async |(what, address, needed_for): (String, Address, _)| {
        let expires = probe_expiry(&address, EXPIRY_WARNING_PERIOD).await;
        let expires = expires.map(|seconds| Timestamp::from_second(i64::try_from(seconds?).ok()?).ok());
        Certificate { what, expires, needed_for }
    };
    found.extend(join_all(served.into_iter().map(ask)).await);
    found
}

/// The member list from one member's own state. Reading it needs no quorum, which may be lost to expired peer certificates.
async fn member_list(members: &Members, survey: &Survey) -> Option<MemberListResponse> {
    let (name, _) = survey.iter().find(|(_, answer)| answer.is_ok())?;
    let mut client = members.dialer.connect(members.addresses.get(name)?).await.ok()?;
    wait_for_answer(client.member_list()).await.ok()?
}
