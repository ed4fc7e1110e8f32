//! Each refusal of a handover, and guests for the random observations of `plan.rs`.

use quorate_etcd::MemberId;
use quorate_etcd::error::MemberError;
use quorate_etcd::membership::Call;
use quorate_etcd::survey::{Alarm, Answer, GuestMetrics, Inspection, ListedMember, Tokens};
use quorate_fixtures::{CLUSTER, answer, cluster, desired, learner};
use quorate_plan::actions::{Ensure, Step};
use quorate_plan::desired::Desired;
use quorate_plan::facts::aliases::published_hostnames;
use quorate_plan::facts::refusal::before_first_member;
use quorate_plan::kind::ObjectKind;
use quorate_plan::names;
use quorate_plan::observed::Observed;
use quorate_plan::observed::alias::AliasState;
use quorate_plan::observed::guests::{AskedGuest, GuestPod, Guests};
use quorate_plan::rules::plan;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use serde_json::json;

const OLD: [MemberId; 3] = [MemberId(10), MemberId(11), MemberId(12)];

fn spec(goal: &str) -> Desired {
    let handover = json!({"goal": goal, "clusterID": CLUSTER.to_string(), "endpoints": ["http://old:2379"], "peers": ["http://*.old:2380", "http://localhost:2380"], "voters": 3});
    desired(&json!({}), &json!({"handover": handover}))
}

/// Three healthy guests with equal keys, beside these members.
fn mixed(voters: &[u64], learners: &[u64]) -> Observed {
    with_guests(cluster(voters, learners), &OLD)
}

fn with_guests(mut observed: Observed, guests: &[MemberId]) -> Observed {
    let url = |id: MemberId, port| format!("http://old-{id}.old:{port}");
    let rows = guests.iter().map(|&id| ListedMember {
        id,
        name: format!("old-{id}"),
        peer_urls: vec![url(id, 2380)],
        client_urls: vec![url(id, 2379)],
        learner: false,
    });
    let listed: Vec<_> = observed.listed().unwrap_or_default().iter().cloned().chain(rows.clone()).collect();
    for quorum in observed.survey.values_mut().flatten().flat_map(|answer| &mut answer.quorum) {
        quorum.members.extend(rows.clone());
    }
    let metrics =
        GuestMetrics { quota_bytes: Some(2 << 30), dialled: listed.iter().map(|member| member.id).collect() };
    observed.record.guests = guests.iter().map(|&id| (id, Some(url(id, 2379)))).collect();
    observed.guests = Guests {
        asked: guests
            .iter()
            .map(|&id| {
                (
                    id,
                    AskedGuest {
                        url: url(id, 2379),
                        answer: Ok(answer(id.0, &listed)),
                        metrics: Ok(metrics.clone()),
                        pod: None,
                    },
                )
            })
            .collect(),
        entry: Some(Ok(answer(10, &listed))),
        inspection: Some(Ok(Inspection::default())),
        keys: Some(listed.iter().map(|member| (member.id, Some(7))).collect()),
        ..Guests::default()
    };
    observed
}

fn first(guests: &mut Guests) -> &mut AskedGuest {
    guests.asked.get_mut(&OLD[0]).unwrap()
}

fn answered(guests: &mut Guests) -> &mut Answer {
    first(guests).answer.as_mut().unwrap()
}

fn entry(guests: &mut Guests) -> &mut Answer {
    guests.entry.as_mut().unwrap().as_mut().unwrap()
}

#[test]
fn each_refusal_says_what_to_do() {
    type Fault = fn(&mut Guests);
    let cases: [(&str, Fault); 16] = [
        ("leads to another member", |guests| answered(guests).cluster_id.0 = 0xbad),
        ("has no learners", |guests| answered(guests).version = "3.2.13".to_owned()),
        ("Set spec.version to 3.5", |guests| answered(guests).version = "3.4.23".to_owned()),
        ("old-a does not serve", |guests| first(guests).answer = Err(MemberError::other("refused"))),
        ("an alarm", |guests| {
            answered(guests).quorum.as_mut().unwrap().alarms.push((OLD[0], Alarm::NoSpace));
        }),
        ("The keys differ", |guests| guests.keys.as_mut().unwrap().extend([(OLD[0], None)])),
        ("This etcd is cluster bad", |guests| entry(guests).cluster_id.0 = 0xbad),
        ("below the guests' 4", |guests| first(guests).metrics.as_mut().unwrap().quota_bytes = Some(4 << 30)),
        ("Auth is on", |guests| {
            guests.inspection = Some(Ok(Inspection { auth: true, ..Inspection::default() }));
        }),
        ("sign their tokens", |guests| {
            guests.inspection =
                Some(Ok(Inspection { tokens: Some(Tokens::Signed), ..Inspection::default() }));
        }),
        ("v2 API", |guests| {
            guests.inspection = Some(Ok(Inspection { has_v2_keys: true, ..Inspection::default() }));
        }),
        ("that it depends on", |guests| {
            guests.inspection = Some(Ok(Inspection { holds_object: true, ..Inspection::default() }));
        }),
        ("localhost:2380 cannot", |guests| {
            entry(guests).quorum.as_mut().unwrap().members[0].peer_urls =
                vec!["http://localhost:2380".to_owned()];
        }),
        ("matches none", |guests| {
            entry(guests).quorum.as_mut().unwrap().members[0].peer_urls =
                vec!["http://a.b.old:2380".to_owned()];
        }),
        ("root's password", |guests| guests.entry = Some(Err(MemberError::other("authentication failed")))),
        ("peer certificates", |guests| guests.distrust = Some("unknown issuer".to_owned())),
    ];
    let said = |desired: &Desired, guests: &Guests| {
        before_first_member(desired, guests).iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    let (desired, good) = (spec("Try"), mixed(&[], &[]).guests);
    assert_eq!(said(&desired, &good), [""; 0]);
    for (words, fault) in cases {
        let mut guests = good.clone();
        fault(&mut guests);
        let said = said(&desired, &guests);
        assert!(matches!(said.as_slice(), [one] if one.contains(words)), "{words}: {said:?}");
    }
    let mut with_tls = desired;
    with_tls.spec.tls.mode = quorate_api::cluster::TlsMode::OperatorManaged;
    assert!(said(&with_tls, &good)[0].contains("Add Peers"));
}

fn calls(desired: &Desired, observed: &Observed) -> Vec<Call> {
    if let Some(Step::Change(change)) = plan(desired, observed).step { change.calls } else { Vec::new() }
}

#[test]
fn a_learner_is_promoted_only_when_every_guest_has_dialled_it() {
    let (desired, mut observed) = (spec("Take"), mixed(&[0], &[1]));
    assert_eq!(calls(&desired, &observed), [Call::Promote(MemberId(1))]);
    first(&mut observed.guests).metrics.as_mut().unwrap().dialled.clear();
    assert_eq!(calls(&desired, &observed), []);
}

#[test]
fn an_empty_password_stops_a_promotion_and_a_removal_but_not_the_way_back() {
    let mut removal = mixed(&[0, 1, 2], &[]);
    removal.guests.heard = Some([].into());
    removal.guests.asked.get_mut(&OLD[2]).unwrap().answer = Err(MemberError::other("refused"));
    for mut observed in [mixed(&[0], &[1]), removal] {
        assert_ne!(calls(&spec("Take"), &observed), []);
        observed.guests.empty_passwords = vec![b"alice".to_vec()];
        assert_eq!(calls(&spec("Take"), &observed), []);
    }
    let mut observed = mixed(&[0, 1], &[]);
    observed.guests.empty_passwords = vec![b"alice".to_vec()];
    assert!(plan(&spec("Try"), &observed).findings[0].message.contains("an empty password for alice."));
    for _ in 0..3 {
        observed.record = plan(&spec("Give"), &observed).record.unwrap_or(observed.record);
    }
    let findings = plan(&spec("Give"), &observed).findings;
    assert!(findings[0].message.contains("main-1"), "{findings:?}");
    assert_eq!(observed.record.leaving, Some(MemberId(1)));
}

#[test]
fn a_learner_with_other_keys_is_replaced_once_after_the_log_has_moved_on() {
    let (desired, mut observed) = (spec("Take"), mixed(&[0], &[1]));
    observed.survey.insert("main-1".to_owned(), Ok(Answer { revision: 49, ..learner(1) }));
    observed.guests.keys.as_mut().unwrap().insert(MemberId(1), None);
    observed.record = plan(&desired, &observed).record.unwrap();
    assert_eq!(calls(&desired, &observed), [Call::Nudge(2_000)]);
    let answers =
        observed.survey.values_mut().chain(observed.guests.asked.values_mut().map(|guest| &mut guest.answer));
    answers.flatten().for_each(|answer| answer.applied_index += 15_001);
    observed.record = plan(&desired, &observed).record.unwrap();
    assert_eq!(calls(&desired, &observed), [Call::Remove(MemberId(1))]);
    observed.record.replay = Some((MemberId(9), 0));
    assert!(plan(&desired, &observed).findings[0].message.contains("like the learner before it"));
}

#[test]
fn a_silent_guest_stays_while_it_has_a_pod() {
    let (desired, mut observed) = (spec("Take"), mixed(&[0, 1, 2], &[]));
    observed.guests.heard = Some([].into());
    let mut restarts = observed.clone();
    first(&mut restarts.guests).answer = Err(MemberError::other("refused"));
    assert_eq!(calls(&desired, &restarts), [], "it was not named");
    observed.guests.asked.get_mut(&OLD[2]).unwrap().answer = Err(MemberError::other("refused"));
    assert_eq!(calls(&desired, &observed), [Call::Remove(OLD[2])]);
    observed.guests.asked.get_mut(&OLD[2]).unwrap().pod = Some(GuestPod { ip: None });
    assert_eq!(calls(&desired, &observed), []);
}

#[test]
fn no_guest_is_named_before_dns_has_the_aliases() {
    let (mut desired, mut observed) = (spec("Take"), mixed(&[0, 1, 2], &[]));
    desired.spec.access =
        serde_json::from_value(json!({"aliases": [{"service": "old", "hostnames": ["old-c", "old-d"]}]}))
            .unwrap();
    observed.record.aliases = ["old".to_owned()].into();
    observed
        .objects
        .children
        .insert((ObjectKind::EndpointSlice, names::slice(&desired.name, "old")), json!({}));
    let mut said = |resolved: &[&str]| {
        let resolved = resolved.iter().map(ToString::to_string).collect();
        observed.aliases.insert(
            "old".to_owned(),
            Ok(AliasState {
                ports: Some(vec![String::new()]),
                is_headless: true,
                resolved,
                ..AliasState::default()
            }),
        );
        plan(&desired, &observed).findings[0].message.clone()
    };
    assert!(said(&["old-c"]).contains("under the name old-d.old,"));
    assert!(said(&["old-c", "old-d"]).contains("under the name quorate-dns-test.old,"));
    assert!(said(&["old-c", "old-d", "quorate-dns-test"]).starts_with("Stop old-c"));
}

#[test]
fn of_running_guests_only_the_last_shares_its_name_and_only_beside_three_members() {
    let hostnames = |goal: &str, members: &[u64], guests: &[MemberId]| {
        let (mut desired, mut observed) = (spec(goal), with_guests(cluster(members, &[]), guests));
        let access = json!({"aliases": [{"service": "old", "hostnames": ["old-a", "old-b"]}]});
        desired.spec.access = serde_json::from_value(access).unwrap();
        observed.record.aliases = ["old".to_owned()].into();
        observed.record.aliases.extend((goal == "Give").then(|| desired.name.clone()));
        let state =
            AliasState { ports: Some(vec![String::new()]), is_headless: true, ..AliasState::default() };
        observed.aliases.insert("old".to_owned(), Ok(state));
        let created = |observed: &Observed, wanted: ObjectKind| {
            plan(&desired, observed).ensure.into_iter().filter_map(move |item| {
                let Ensure::Create { kind, manifest } = item else { return None };
                (kind == wanted).then_some(manifest)
            })
        };
        let services: Vec<_> = created(&observed, ObjectKind::Service).collect();
        for name in services
            .iter()
            .map(|one| one["metadata"]["name"].as_str().unwrap())
            .chain([desired.name.as_str()])
        {
            observed
                .objects
                .children
                .insert((ObjectKind::Service, name.to_owned()), json!({"spec": {"clusterIP": "192.0.2.1"}}));
        }
        let slice = created(&observed, ObjectKind::EndpointSlice).next();
        published_hostnames(slice.as_ref())
            .map(|(name, _)| name)
            .filter(|name| name.starts_with("old-"))
            .collect::<Vec<_>>()
            .join(" ")
    };
    assert_eq!(hostnames("Take", &[0, 1, 2], &OLD[..2]), "");
    assert_eq!(hostnames("Take", &[0, 1, 2], &OLD[..1]), "old-a old-b");
    assert_eq!(hostnames("Take", &[0], &OLD[..1]), "old-b");
    assert_eq!(hostnames("Give", &[0, 1, 2], &OLD[..1]), "old-b");
}

/// Adds a handover with any goal to an observation, and guests with up to three faults.
pub(crate) fn any_handover(random: &mut StdRng, desired: &mut Desired, observed: Observed) -> Observed {
    desired.spec.handover = spec(["Try", "Take", "Take", "Give"].choose(random).unwrap()).spec.handover;
    let ids = &OLD[..*[1, 2, 3, 3].choose(random).unwrap()];
    let mut observed = with_guests(observed, ids);
    observed.guests.heard.clone_from([None, Some([].into()), Some(OLD.into())].choose(random).unwrap());
    observed.record.leaving = random.random_bool(0.7).then(|| MemberId(random.random_range(0..5)));
    for _ in 0..random.random_range(0..4) {
        let (id, guests) = (*ids.choose(random).unwrap(), &mut observed.guests);
        let guest = guests.asked.get_mut(&id).unwrap();
        match random.random_range(0..12) {
            0..4 => guest.answer = Err(MemberError::other("refused")),
            4 => guest.answer.iter_mut().for_each(|answer| answer.quorum = None),
            5 => guest.answer.iter_mut().for_each(|answer| answer.cluster_id.0 = 0xbad),
            6 => guest.pod = Some(GuestPod { ip: None }),
            7 => guest.metrics.iter_mut().for_each(|metrics| metrics.dialled.clear()),
            8 => guests.keys = None,
            9 => guests
                .keys
                .iter_mut()
                .for_each(|keys| keys.extend([(MemberId(random.random_range(0..13)), Some(8))])),
            10 => drop(observed.record.guests.remove(&id)),
            _ => {
                let of_guests = guests.asked.values_mut().map(|guest| &mut guest.answer);
                observed
                    .survey
                    .values_mut()
                    .chain(of_guests)
                    .flatten()
                    .for_each(|answer| answer.leader = Some(id));
            }
        }
    }
    observed
}
