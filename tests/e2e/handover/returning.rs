//! The old etcd comes back: by its chart, by the goal Give, or as a Pod with an old name.

use k8s_openapi::api::core::v1::Pod;
use kube::api::PostParams;
use quorate_client::connect::connect;
use serde_json::json;

use super::old::{
    adopt, adopt_release, client_address, clients_live, goal, install, install_chart, shell, start_clients,
    stop_guest, try_shell, under_load,
};
use crate::support::{Story, eventually, measured, story};

const APPLICATION: &str = "tests/e2e/handover/application";

#[tokio::test]
async fn a_subchart_cannot_come_back_by_an_upgrade_or_a_rollback() {
    story("subchart", async |story| {
        install_chart(story, &format!("app {APPLICATION}"), 3).await;
        start_clients(story).await;
        let upgrade = format!("helm upgrade app {APPLICATION}");
        let is_refused = async || {
            let has_event = async || {
                shell(story, "kubectl get events --field-selector=reason=FailedCreate")
                    .await
                    .contains("has replaced that member")
                    .then_some(())
            };
            eventually("the old Pods are refused", has_event).await;
            assert_eq!(shell(story, "kubectl get pods -l app=old-etcd -o name").await, "");
        };
        let verdict = under_load(story, async {
            let report = adopt_release(story, "app", "").await;
            assert!(
                report.contains("etcd is a part of the release app")
                    && report.contains("--set 'etcd.enabled=false'"),
                "{report}"
            );
            let (has_ended, said) = try_shell(story, "quorate adopt main --follow --run").await;
            let last =
                said.lines().find(|line| line.starts_with("  helm ")).filter(|_| !has_ended).expect(&said);

            // The user skips that step.
            let (succeeded, said) = try_shell(story, &upgrade).await;
            assert!(!succeeded && said.contains("would remove the members"), "{said}");
            story.patch(json!({"handover": null})).await;
            assert!(
                story
                    .condition("Stalled", "OthersBehindAlias")
                    .await
                    .contains("StatefulSet etcd still exists")
            );
            shell(story, &format!("{upgrade} --no-hooks --force-conflicts")).await;
            is_refused().await;

            shell(story, &format!("CHART={APPLICATION}\n{last}\nquorate adopt main --follow --run")).await;
            shell(story, &format!("{upgrade} --reuse-values")).await;
            // Some versions of Helm refuse a rollback to objects that they have left behind.
            try_shell(story, "helm rollback app 1").await;
            clients_live(story, "rolled-back").await;
        })
        .await;
        assert_eq!(
            shell(
                story,
                "quorate ctl main --root -- member list | wc -l; kubectl get pods -l app=old-etcd -o name"
            )
            .await,
            "3\n"
        );
        measured(&format!("a subchart adopted, upgraded and rolled back: {}", verdict.summary()));
    })
    .await;
}

fn commands(said: &str) -> String {
    said.lines().filter(|line| line.starts_with("  kubectl ")).collect::<Vec<_>>().join("\n")
}

#[tokio::test]
async fn a_guest_whose_script_does_not_rejoin_returns_by_the_printed_steps() {
    story("give-steps", async |story| {
        install(story, "--set rejoins=false").await;
        adopt(story, "s/goal: Try/goal: Take/").await;
        stop_guest(story, 3).await;
        let (_, again) = try_shell(story, "quorate adopt main --release etcd").await;
        assert!(again.contains("has begun. To go on: kubectl quorate adopt main"), "{again}");
        goal(story, "Give").await;
        let (_, said) = try_shell(story, "quorate adopt main --follow --run").await;
        let pods = "kubectl get pod etcd-0 etcd-1 -o jsonpath='{.items[*].metadata.uid}'";
        let before = shell(story, pods).await;
        shell(story, &commands(&said)).await;
        let said = shell(story, "quorate adopt main --follow").await;
        assert!(said.contains("The guests have the cluster"), "{said}");
        assert_eq!(shell(story, pods).await, before);

        shell(story, &commands(&said)).await;
        shell(story, "kubectl rollout status sts/etcd --timeout=3m").await;
        shell(story, "helm upgrade etcd tests/e2e/handover/chart --reuse-values --force-conflicts --wait")
            .await;
        assert_eq!(shell(story, "kubectl get ec,pvc -o name | grep -c main || true").await, "0\n");
    })
    .await;
}

/// The upgrade asks for the removed guest again, and leaves a roll-out that waits for it.
#[tokio::test]
async fn an_upgrade_in_the_middle_restarts_no_guest() {
    story("mid-upgrade", async |story| {
        install(story, "").await;
        adopt(story, "s/goal: Try/goal: Take/").await;
        stop_guest(story, 3).await;
        shell(story, "kubectl wait ec/main --for=jsonpath='{.status.reservedNames[0]}'=etcd-2.etcd-headless --timeout=2m").await;
        shell(story, "helm upgrade etcd tests/e2e/handover/chart --no-hooks --force-conflicts").await;
        let said = shell(story, "quorate adopt main --follow --run").await;
        assert!(said.contains("OnDelete") && said.contains("scale sts etcd --replicas=1"), "{said}");
    })
    .await;
}

/// etcd lets a single member add a voter that has not started, and has no quorum from then on.
#[tokio::test]
async fn a_foreign_voter_whose_addition_ends_quorum_is_named() {
    story("added-voter", async |story| {
        story.create(json!({"replicas": 1})).await;
        story.healthy().await;
        let add = "quorate ctl main -- put a kept; quorate ctl main --root -- member add old-0 --peer-urls=http://old-0.old:2380";
        shell(story, add).await;
        let said = story.condition("Stalled", "QuorumLost").await;
        assert!(said.contains("2 of 2") && said.contains("http://old-0.old:2380"), "{said}");
        let (_, shown) = try_shell(story, "quorate status main").await;
        assert!(shown.contains("no quorum, which needs 2 of 2 voters"), "{shown}");
        let printed = "quorate recover main | sed -n 's/ -n [^ ]*$//; s/^  kubectl //p'";
        shell(story, &format!("eval \"$({printed})\"")).await;
        assert!(story.healthy().await.foreign_members.is_empty());
        assert_eq!(shell(story, "quorate ctl main -- get a --print-value-only").await, "kept\n");
    })
    .await;
}

/// The Pod is no StatefulSet's, so no policy refuses it. `hostAliases` stands for a DNS cache that never forgets.
async fn returns(story: &Story, hostname: &str) -> u64 {
    let host = format!("{hostname}.old.{}.svc", story.namespace);
    let jsonpath = format!("{{.items[*].endpoints[?(@.hostname==\"{hostname}\")].addresses[0]}}");
    let published = async || {
        Some(shell(story, &format!("kubectl get endpointslices -o jsonpath='{jsonpath}'")).await)
            .filter(|ip| !ip.is_empty())
    };
    let cached = eventually("the name is published", published).await;
    let member = story.addresses().await.into_values().next().unwrap();
    let url = format!("http://{host}:2380");
    let add = async || {
        let learner = etcd_client::MemberAddOptions::new().with_is_learner();
        connect(&member, None).await.ok()?.member_add([url.clone()], Some(learner)).await.ok()
    };
    let added = eventually("the member is added", add).await;
    let peer = |member: &etcd_client::Member| {
        format!(
            "{}={}",
            if member.name().is_empty() { hostname } else { member.name() },
            member.peer_urls()[0]
        )
    };
    let peers = added.member_list().iter().map(peer).collect::<Vec<_>>().join(",");
    // It replays the log, in which two members were learners at the same time.
    let command = format!(
        "etcd --name={hostname} --max-learners=2 --data-dir=/data/etcd --initial-cluster={peers} --initial-cluster-state=existing --initial-advertise-peer-urls={url} \
         --listen-peer-urls=http://0.0.0.0:2380 --listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://{host}:2379"
    );
    let pod = json!({"metadata": {"name": hostname}, "spec": {
        "hostAliases": [{"ip": cached, "hostnames": [host]}],
        "terminationGracePeriodSeconds": 0,
        "securityContext": {"runAsNonRoot": true, "runAsUser": 1001, "seccompProfile": {"type": "RuntimeDefault"}},
        "volumes": [{"name": "data", "emptyDir": {}}],
        "containers": [{
            "name": "etcd", "image": "local/guest:3.6", "command": command.split(' ').collect::<Vec<_>>(),
            "volumeMounts": [{"name": "data", "mountPath": "/data"}],
            "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
        }],
    }});
    story.api::<Pod>().create(&PostParams::default(), &serde_json::from_value(pod).unwrap()).await.unwrap();
    let own_id = async || {
        let ip = story.pod(hostname).await?.status?.pod_ip?;
        Some(connect(&client_address(&ip), None).await.ok()?.status().await.ok()?.header()?.member_id())
    };
    let id = added.member().unwrap().id();
    assert_eq!(eventually("the returned Pod answers", own_id).await, id, "it has the ID of another member");
    id
}

/// With an address of a member's Pod, etcd took the wrong ID in about half of the starts.
#[tokio::test]
async fn a_pod_with_an_old_name_never_gets_a_members_id() {
    story("old-name", async |story| {
        let hostnames = ["old-0", "old-1", "old-2", "old-3", "old-4", "old-5"];
        let access = json!({"aliases": [{"service": "old", "hostnames": hostnames}]});
        story.create(json!({"replicas": 1, "tls": {"mode": "Disabled"}, "access": access})).await;
        for (replicas, hostnames) in [1, 3].into_iter().zip(hostnames.chunks(3)) {
            story.patch(json!({"replicas": replicas})).await;
            eventually("all members serve", async || {
                (story.healthy().await.ready_replicas == replicas).then_some(())
            })
            .await;
            for hostname in hostnames {
                let id = returns(story, hostname).await;
                eventually("it is named", async || {
                    story
                        .condition("Stalled", "UnknownMember")
                        .await
                        .contains(&format!("{id:x}"))
                        .then_some(())
                })
                .await;
                shell(
                    story,
                    &format!(
                        "quorate ctl main --root -- member remove {id:x}; kubectl delete pod {hostname}"
                    ),
                )
                .await;
            }
        }
        story.patch(json!({"access": null})).await;
        let are_gone = async || {
            shell(story, "kubectl get services -l quorate.dev/alias -o name").await.is_empty().then_some(())
        };
        eventually("the Services of the names are deleted", are_gone).await;
    })
    .await;
}
