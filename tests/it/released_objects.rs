//! A healthy cluster as the operator of 5312979 has left it in a real apiserver: the EtcdCluster, its Pods and its claims.

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt as _;
use quorate::api::EtcdCluster;
use quorate_etcd::survey::{Answer, ListedMember};
use quorate_fixtures::{answer, healthy, list};
use quorate_plan::desired::Desired;
use quorate_plan::installation::Installation;
use quorate_plan::observed::Observed;
use quorate_plan::observed::member_pod::MemberPod;
use quorate_plan::observed::member_volume::Volume;
use quorate_plan::observed::record::Record;
use quorate_plan::rules::plan;
use serde_json::Value;

const OBJECTS: &str = include_str!("../fixtures/5312979/objects.jsonl");

fn objects<K: kube::Resource<DynamicType = ()> + serde::de::DeserializeOwned>() -> Vec<K> {
    let all = OBJECTS.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    all.filter(|one| one["kind"] == *K::kind(&())).map(|one| serde_json::from_value(one).unwrap()).collect()
}

fn observed(cluster: &EtcdCluster) -> Observed {
    let (record, now) = (Record::of(cluster.status.as_ref()), cluster.creation_timestamp().unwrap().0);
    let now = now + jiff::SignedDuration::from_hours(1);
    let with_id = |member: ListedMember| ListedMember { id: record.members[&member.name], ..member };
    let members: Vec<_> = list(&[0, 1, 2], &[]).into_iter().map(with_id).collect();
    let answers = members.iter().map(|member| {
        let (cluster_id, leader) = (record.cluster_id.unwrap(), Some(members[0].id));
        (member.name.clone(), Ok(Answer { cluster_id, leader, ..answer(member.id.0, &members) }))
    });
    Observed {
        survey: answers.collect(),
        pods: objects().iter().map(|pod: &Pod| (pod.name_any(), MemberPod::of(pod, now))).collect(),
        volumes: objects()
            .iter()
            .map(|claim: &PersistentVolumeClaim| (claim.name_any(), Volume::of(claim)))
            .collect(),
        record,
        now,
        ..healthy()
    }
}

#[test]
fn its_members_are_witnesses_and_none_is_restarted() {
    let mut cluster: EtcdCluster = objects().remove(0);
    let observed = &observed(&cluster);
    let planned = |cluster: &EtcdCluster| {
        let desired = &Desired::of(cluster, &Installation::of("quorate:new")).unwrap();
        let plan = plan(desired, observed);
        (plan.step.is_some(), plan.findings.iter().map(|finding| finding.reason).collect::<Vec<_>>())
    };
    assert_eq!(observed.record.members.values().filter(|id| observed.record.is_witness(**id)).count(), 3);
    assert_eq!(planned(&cluster), (false, Vec::new()));
    cluster.spec.extra_args.insert("heartbeat-interval".to_owned(), "200".into());
    assert_ne!(planned(&cluster), (false, Vec::new()), "an edit would be rolled out");
}
