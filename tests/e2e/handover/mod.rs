//! A running etcd comes under Quorate, and leaves again.

mod hosts;
pub(crate) mod old;
mod returning;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use k8s_openapi::api::core::v1::{Pod, Secret};
use old::{
    PASSWORD, adopt, adopt_release, as_root, client_address, clients_live, endpoints, goal, install,
    install_chart, shell, start_clients, stop_guest, try_shell, under_load,
};
use quorate::api::EtcdCluster;
use quorate_client::connect::Dialer;
use quorate_client::error::chain;
use quorate_etcd::address::Login;
use serde_json::{Value, json};

use crate::operator::kill_operators_once;
use crate::support::{Story, eventually, full, measured, story, story_alone};

/// Edits the spec, and waits for the end of all roll-outs.
async fn roll_out(story: &Story, spec: Value, plain_peer_port: Option<u16>) {
    story.patch(spec).await;
    let is_done = async || {
        let status = story.healthy().await;
        (status.roll_out.is_none() && status.plain_peer_port == plain_peer_port).then_some(())
    };
    eventually("the roll-out has ended", is_done).await;
}

async fn take(story: &Story) {
    goal(story, "Take").await;
    for guests in [3, 2, 1] {
        stop_guest(story, guests).await;
    }
    story.condition("Handover", "HandedOver").await;
}

async fn adopt_secure_and_upgrade(values: &str, next: &str) {
    story("adopt", async |story| {
        install(story, values).await;
        start_clients(story).await;
        let adoption = under_load(story, async {
            adopt(story, "").await;
            story.condition("Handover", "Trying").await;
            let screen = shell(story, "quorate status main || true").await;
            assert!(
                screen.contains("etcd-2 (guest)")
                    && screen.contains("can be called off")
                    && screen.contains("5/5 voters")
            );
            take(story).await;
            shell(story, "kubectl delete sts etcd").await;
            clients_live(story, "adopted").await;
        })
        .await;
        let users = "quorate ctl main --root -- user list";
        assert_eq!(shell(story, users).await, "root\n", "a new user would outdate the clients' tokens");
        let verdict = under_load(story, async {
            roll_out(story, json!({"handover": null, "tls": {"plain": ["Clients"]}}), None).await;
            roll_out(story, json!({"version": next}), None).await;
        })
        .await;
        clients_live(story, "upgraded").await;
        assert_eq!(shell(story, users).await, "main-client\nroot\n");
        let cluster = story.cluster().await;
        assert!(cluster.metadata.finalizers.unwrap_or_default().is_empty());
        let tls = ["--cacert=/tls/ca.crt", "--cert=/tls/tls.crt", "--key=/tls/tls.key", "--dial-timeout=20s"];
        let (code, members) = story
            .run_in_pod(
                &[&["/usr/local/bin/etcdctl", "--endpoints=https://etcd:2379", "member", "list"], &tls[..]]
                    .concat(),
            )
            .await;
        assert_eq!((code, members.matches(", https://main-").count()), (0, 3), "{members}");

        story.patch(json!({"access": {"aliases": [{"service": "etcd"}]}})).await;
        eventually("the alias is gone", async || (story.status().await.aliases == ["etcd"]).then_some(()))
            .await;
        measured(&format!(
            "adopted ({values}): {}; with TLS, upgraded to {next}, leases and watches live: {}",
            adoption.summary(),
            verdict.summary()
        ));
    })
    .await;
}

#[tokio::test]
async fn auth_is_turned_off_by_the_edit_that_ends_an_adoption() {
    story("adopt-auth-off", async |story| {
        install(story, "").await;
        adopt(story, "").await;
        take(story).await;
        let auth_is = async |word: &str| {
            eventually(word, async || (story.status().await.auth? == word).then_some(())).await;
        };
        auth_is("Unfinished").await;
        let (succeeded, said) = try_shell(story, "quorate ctl main -- get key").await;
        assert!(!succeeded && said.contains("permission denied") && said.contains("use --root"), "{said}");
        story.patch(json!({"handover": null, "auth": {"enabled": false}})).await;
        auth_is("Disabled").await;
    })
    .await;
}

/// Replaces the data of `main` by its newest backup.
async fn restore(story: &Story) {
    let id = story.healthy().await.cluster_id.unwrap();
    shell(story, &format!("quorate restore main --gives-up={id}")).await;
    let has_grown = async || {
        let status = story.healthy().await;
        (status.cluster_id.as_ref() != Some(&id) && status.ready_replicas == 3).then_some(())
    };
    eventually("the restored cluster has three members", has_grown).await;
}

/// Makes one backup, and no later one that a restore would prefer.
async fn back_up(story: &Story) {
    let script = r#"kubectl apply -f deploy/examples/backup.yaml
        kubectl wait ebs/main --for=condition=Ready --timeout=8m
        kubectl patch ebs main --type=merge -p '{"spec": {"paused": true}}'
        kubectl wait cronjob/main --for=jsonpath='{.spec.suspend}'=true --timeout=1m
        kubectl wait job --all --for=condition=Complete --timeout=5m"#;
    shell(story, script).await;
}

/// The old clients keep their address and password throughout.
#[tokio::test]
async fn an_adopted_etcd_hibernates_and_is_restored_twice() {
    story("adopt-restore", async |story| {
        let client = async || {
            let log_in = async || as_root().connect(endpoints(story).await.values().next()?).await.ok();
            eventually("root logs in through the old Service", log_in).await
        };
        let keys = async || {
            let all = || Some(etcd_client::GetOptions::new().with_prefix());
            let found =
                eventually("the keys are read", async || client().await.get("key/", all()).await.ok()).await;
            found.kvs().iter().map(|pair| pair.key_str().unwrap().to_owned()).collect::<Vec<_>>()
        };
        let put = async |key: &str| {
            eventually("a key is written", async || client().await.put(key, "", None).await.ok()).await;
        };
        // The chart is prepared and uninstalled, as the guide of 0.2.0 says.
        install(story, "--set-string minor=3.5 --set autoTLS=true --set keep=true").await;
        put("key/old").await;
        let report = shell(story, "quorate adopt main --release etcd").await;
        assert!(report.contains("refuses earlier JWTs") && report.contains("spec.compaction is Disabled"));
        adopt(story, "").await;
        take(story).await;
        shell(story, "helm uninstall etcd").await;
        back_up(story).await;
        put("key/new").await;

        let id = story.status().await.cluster_id.unwrap();
        let (succeeded, said) = try_shell(story, &format!("quorate restore main --gives-up={id}")).await;
        assert!(!succeeded && said.contains("remove spec.handover"), "{said}");
        let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "main-0"}});
        let path = format!("/api/v1/namespaces/{}/pods/main-0/eviction?dryRun=All", story.namespace);
        let evict = format!("echo '{eviction}' | kubectl create --raw '{path}' -f -");
        let (succeeded, said) = try_shell(story, &evict).await;
        assert!(!succeeded && said.contains("disruption budget"), "{said}");
        roll_out(story, json!({"handover": null}), Some(2382)).await;
        eventually("a member may be evicted", async || try_shell(story, &evict).await.0.then_some(())).await;

        story.patch(json!({"state": "Hibernated"})).await;
        shell(story, "kubectl wait pod/main-{0,1,2} --for=delete --timeout=3m").await;
        story.patch(json!({"state": "Running"})).await;
        assert_eq!(keys().await, ["key/new", "key/old"]);
        assert_eq!(story.healthy().await.cluster_id, Some(id));

        for _ in 0..2 {
            restore(story).await;
            assert_eq!(keys().await, ["key/old"]);
            put("key/new").await;
            // The backup is from before the client certificate had a user.
            shell(story, "quorate ctl main -- get key/new | grep key/new").await;
        }
    })
    .await;
}

/// The learners need a snapshot, and the keys are compared in many pages.
#[tokio::test]
async fn a_large_etcd_is_adopted_and_restored() {
    story("adopt-large", async |story| {
        install(story, "--set storage=8Gi").await;
        let mebibytes = if full() { 1024 } else { 64 };
        let etcd = as_root().connect(endpoints(story).await.values().next().unwrap()).await.unwrap();
        for batch in 0..mebibytes {
            let value: Vec<u8> = rand::random_iter().take(8 << 10).collect();
            let puts: Vec<_> = (0..128)
                .map(|key| etcd_client::TxnOp::put(format!("large/{batch}/{key}"), value.clone(), None))
                .collect();
            let write =
                async || etcd.kv_client().txn(etcd_client::Txn::new().and_then(puts.clone())).await.ok();
            eventually("a batch is written", write).await;
        }
        let begun = std::time::Instant::now();
        let verdict = under_load(story, async {
            adopt(story, "").await;
            take(story).await;
        })
        .await;
        let took = begun.elapsed();
        let has_all_keys = async || {
            let count =
                shell(story, "quorate ctl main --root -- get large/ --prefix --count-only -w fields").await;
            assert!(count.contains(&format!("\"Count\" : {}", mebibytes * 128)), "{count}");
        };
        has_all_keys().await;
        measured(&format!("{mebibytes} MiB adopted in {took:.0?}; {}", verdict.summary()));

        shell(story, "quorate adopt main --follow --run").await;
        back_up(story).await;
        restore(story).await;
        has_all_keys().await;
    })
    .await;
}

#[tokio::test]
async fn etcd_3_4_is_adopted() {
    adopt_secure_and_upgrade("--set-string minor=3.4", "3.6").await;
}

#[tokio::test]
async fn a_password_that_etcd_3_4_has_stored_empty_stops_its_adoption() {
    story("adopt-password", async |story| {
        let address_of = async |pod: &str| {
            client_address(&story.api::<Pod>().get(pod).await.unwrap().status.unwrap().pod_ip.unwrap())
        };
        let auth_of = async |pod: &str| {
            let log_in = async || as_root().connect(&address_of(pod).await).await.ok();
            eventually("root logs in", log_in).await.auth_client()
        };
        let accepts = async |pod: &str, password: &str| {
            auth_of(pod).await.authenticate("alice".to_owned(), password.to_owned()).await.is_ok()
        };
        install(story, "--set-string minor=3.4").await;
        let options = etcd_client::UserAddOptions::new;
        auth_of("etcd-0").await.user_add("alice", "old", Some(options())).await.unwrap();
        auth_of("etcd-0").await.user_add("bob", "", Some(options().with_no_pwd())).await.unwrap();
        adopt(story, "").await;
        story.condition("Handover", "Trying").await;

        auth_of("main-0").await.user_change_password("alice", "new").await.unwrap();
        assert!(accepts("etcd-0", "").await);
        goal(story, "Take").await;
        let message = story.condition("Stalled", "HandoverRefused").await;
        assert!(message.contains("an empty password for alice."), "{message}");
        assert_eq!(story.status().await.members.iter().filter(|member| !member.joining).count(), 2);

        auth_of("etcd-0").await.user_change_password("alice", "new").await.unwrap();
        story.condition("Handover", "WaitingForGuest").await;
        for pod in ["etcd-0", "etcd-2", "main-0", "main-2"] {
            assert!(accepts(pod, "new").await && !accepts(pod, "").await, "{pod}");
        }

        // An empty password of root locks the operator out of the guests.
        auth_of("main-0").await.user_change_password("root", PASSWORD).await.unwrap();
        let is_locked_out = async || {
            let status = story.status().await;
            status
                .conditions
                .iter()
                .any(|condition| condition.message.contains("authentication failed"))
                .then_some(())
        };
        eventually("the guests refuse the operator", is_locked_out).await;
        auth_of("main-0").await.user_grant_role("alice", "root").await.unwrap();
        let login = Login { user: "alice".to_owned(), password: "new".to_owned() };
        let guest =
            Dialer { login: Some(login), ..Dialer::default() }.connect(&address_of("etcd-0").await).await;
        guest.unwrap().user_change_password("root", PASSWORD).await.unwrap();
        story.condition("Handover", "WaitingForGuest").await;
    })
    .await;
}

#[tokio::test]
async fn etcd_3_5_with_auto_tls_is_adopted() {
    adopt_secure_and_upgrade("--set-string minor=3.5 --set autoTLS=true", "3.6").await;
}

#[tokio::test]
async fn etcd_3_6_is_adopted() {
    adopt_secure_and_upgrade("--set-string minor=3.6", "3.7").await;
}

/// Each handover begins from what the one before has left.
#[tokio::test]
async fn a_handover_is_called_off_in_each_earlier_state() {
    story("call-off-each", async |story| {
        install(story, "").await;
        let call_off = async || {
            goal(story, "Give").await;
            shell(story, "kubectl scale sts etcd --replicas=3").await;
            story.condition("Handover", "HandedOver").await;
            shell(story, "kubectl delete ec main; kubectl delete pvc -l quorate.dev/cluster=main; kubectl delete secret main-guests main-jwt").await;
            let mut etcd = as_root().connect(endpoints(story).await.values().next().unwrap()).await.unwrap();
            let list = etcd.member_list().await.unwrap();
            let names: BTreeSet<_> = list.members().iter().map(etcd_client::Member::name).collect();
            assert_eq!(names, ["etcd-0", "etcd-1", "etcd-2"].into());
        };
        let verdict = under_load(story, async {
            adopt(story, "").await;
            eventually("a learner joins", async || story.status().await.members.first().map(drop)).await;
            call_off().await;

            adopt(story, "").await;
            story.condition("Handover", "Trying").await;
            call_off().await;

            adopt(story, "s/goal: Try/goal: Take/").await;
            story.condition("Handover", "WaitingForGuest").await;
            call_off().await;

            adopt(story, "s/goal: Try/goal: Take/").await;
            stop_guest(story, 3).await;
            call_off().await;
        })
        .await;
        measured(&format!("called off with a learner, and from 3+2, 3+3 and 2+3; {}", verdict.summary()));
    })
    .await;
}

/// From the last state that permits it, so that it passes through all others backwards.
#[tokio::test]
async fn a_handover_is_called_off_while_operators_are_killed() {
    story_alone("call-off", async |story| {
        install(story, "").await;
        let stop = AtomicBool::new(false);
        let handover = under_load(story, async {
            adopt(story, "s/goal: Try/goal: Take/").await;
            for guests in [3, 2] {
                stop_guest(story, guests).await;
            }
            shell(story, "kubectl delete ec main --wait=false").await;
            for guests in [2, 3] {
                shell(
                    story,
                    &format!("kubectl scale sts etcd --replicas={guests}; kubectl rollout status sts etcd"),
                )
                .await;
            }
            shell(story, "kubectl wait ec main --for=delete --timeout=8m").await;
            stop.store(true, Ordering::Relaxed);
        });
        // Once at each step. By a timer, no operator might live as long as the comparison of keys before a guest's removal takes.
        let killer = async {
            let mut steps = BTreeSet::new();
            while !stop.load(Ordering::Relaxed) {
                let status =
                    story.api::<EtcdCluster>().get("main").await.ok().and_then(|cluster| cluster.status);
                let step = status.map(|status| {
                    (
                        status.summary,
                        status.members.len(),
                        status.handover.map(|handover| handover.guests.len()),
                    )
                });
                if step.is_some() && !steps.contains(&step) && kill_operators_once().await > 0 {
                    steps.insert(step);
                }
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
            steps.len()
        };
        let (verdict, kills) = tokio::join!(handover, killer);
        let mut etcd = as_root().connect(endpoints(story).await.values().next().unwrap()).await.unwrap();
        let members = etcd.member_list().await.unwrap();
        assert_eq!(
            members.members().iter().map(|member| member.name().starts_with("etcd-")).collect::<Vec<_>>(),
            [true; 3]
        );
        measured(&format!(
            "called off from 1+3 by a deletion, operators killed at {kills} steps; {}",
            verdict.summary()
        ));
    })
    .await;
}

#[tokio::test]
async fn what_would_harm_the_guests_is_refused_before_a_member_joins() {
    story("refusals", async |story| {
        install(story, "--set-string minor=3.5").await;
        let (succeeded, said) = try_shell(
            story,
            "echo wrong > /tmp/$$; quorate adopt main --release etcd --password-file /tmp/$$",
        )
        .await;
        assert!(!succeeded && said.contains("authentication failed"), "{said}");
        adopt(story, "s/^spec:/spec:\\n  paused: true/").await;
        let good = json!(story.cluster().await.spec);
        let cases = [
            ("version", json!("3.6"), "Set spec.version to 3.5"),
            ("quotaBackend", json!("1Gi"), "is below the guests'"),
            ("auth", json!({"enabled": false}), "Auth is on"),
            ("auth", json!({"jwt": null}), "sign their tokens"),
            ("tls", json!({"plain": ["Clients"]}), "Add Peers"),
            ("handover", json!({"clusterID": "bad"}), "not bad"),
        ];
        let mut undo = json!({"paused": false});
        for (field, value, words) in cases {
            let mut edit = undo;
            match edit.get_mut(field).and_then(Value::as_object_mut) {
                Some(old) => old.extend(value.as_object().unwrap().clone()),
                None => edit[field] = value,
            }
            story.patch(edit).await;
            eventually(words, async || {
                story.condition("Stalled", "HandoverRefused").await.contains(words).then_some(())
            })
            .await;
            undo = json!({field: good[field]});
        }
        assert_eq!(story.status().await.cluster_id, None);
    })
    .await;
}

/// 3.5.16 accepts a put with `prev_kv` of a user who may only write. A newer patch refuses it when it replays the log. The operator
/// sees that only with root's certificate, because a learner accepts no password.
#[tokio::test]
async fn a_learner_that_replays_the_log_to_other_data_is_not_promoted() {
    story("replay", async |story| {
        install(story, "--set-string minor=3.5").await;
        let address = endpoints(story).await.into_values().next().unwrap();
        let mut root = as_root().connect(&address).await.unwrap();
        root.role_add("writer").await.unwrap();
        root.role_grant_permission("writer", etcd_client::Permission::write("k")).await.unwrap();
        root.user_add("app", "app", None).await.unwrap();
        root.user_grant_role("app", "writer").await.unwrap();
        let login = etcd_client::ConnectOptions::new().with_user("app", "app");
        let mut app = etcd_client::Client::connect([&address.dial], Some(login)).await.unwrap();
        let put = etcd_client::TxnOp::put("k", "v", Some(etcd_client::PutOptions::new().with_prev_key()));
        app.txn(etcd_client::Txn::new().and_then([put])).await.unwrap();

        adopt(story, "").await;
        let has_compared =
            async || story.status().await.summary?.contains("main-0 has made other data").then_some(());
        eventually("the learner's keys were read", has_compared).await;
        let ip = story.api::<Pod>().get("main-0").await.unwrap().status.unwrap().pod_ip.unwrap();
        let refusal = chain(&as_root().connect(&client_address(&ip)).await.err().unwrap());
        assert!(refusal.contains("not supported for learner"), "{refusal}");
        // 105,000 entries take minutes on a busy machine.
        shell(story, "kubectl wait ec/main --for=jsonpath='{.status.reason}'=Trying --timeout=8m").await;
        let members: Vec<String> =
            story.status().await.members.into_iter().map(|member| member.name).collect();
        assert_eq!(members, ["main-1", "main-2"]);
        assert!(
            shell(story, "quorate ctl main --root --member main-1 -- get k --consistency=s")
                .await
                .contains("k\nv")
        );
    })
    .await;
}

#[tokio::test]
async fn a_release_with_a_password_but_without_auth_is_accepted_twice() {
    story("no-auth", async |story| {
        shell(story, "helm install etcd tests/e2e/handover/chart --wait; until quorate adopt main --release etcd; do sleep 2; done").await;
        for _ in 0..2 {
            adopt(story, "s/^spec:/spec:\\n  paused: true/").await;
        }
        let spec = story.cluster().await.spec;
        assert!(spec.auth.enabled != Some(true) && spec.handover.unwrap().auth_secret_ref.is_none());
    })
    .await;
}

/// One member with short names, and settings in a script and a ConfigMap. Nothing is prepared, and nothing that clients need is deleted.
#[tokio::test]
async fn an_unprepared_chart_is_adopted_with_its_settings() {
    story("unprepared", async |story| {
        let values = "--set replicas=1,shortNames=true --set 'arguments=--election-timeout 1500 -max-request-bytes=$((1024*1024*2)) --enable-pprof'";
        install_chart(story, &format!("etcd tests/e2e/handover/chart {values}"), 1).await;
        start_clients(story).await;
        let objects = "kubectl get service/etcd service/etcd-headless secret/etcd -o jsonpath='{.items[*].metadata.uid}'";
        let before = shell(story, objects).await;
        let verdict = under_load(story, async {
            let report = adopt_release(story, "etcd", "").await;
            for words in ["Not carried over: --enable-pprof.", "Secret etcd (used by by-names and by-service)", "NetworkPolicy etcd selects"] {
                assert!(report.contains(words), "{words}");
            }
            let said = shell(story, "quorate adopt main --follow --run").await;
            assert!(said.contains("scale sts etcd --replicas=0") && said.contains("delete pvc data-etcd-0"), "{said}");
            // Of the names that one of them knows, only that of the stopped Pod has ever existed.
            clients_live(story, "adopted").await;
        })
        .await;
        assert_eq!(shell(story, objects).await, before);
        assert_eq!(shell(story, "helm list -q; kubectl get sts -o name").await, "");
        let spec = json!(story.cluster().await.spec);
        let flags = json!({"bcrypt-cost": "4", "election-timeout": "1500", "max-request-bytes": "2097152", "max-txn-ops": "256"});
        assert_eq!(spec["extraArgs"], flags);
        assert_eq!([&spec["resources"]["requests"]["cpu"], &spec["placement"]["nodeSelector"]["kubernetes.io/os"]], ["20m", "linux"]);
        let nodes = shell(story, "kubectl get endpointslice etcd.main.quorate -o jsonpath='{.endpoints[*].nodeName}'").await;
        assert_eq!(nodes.split_whitespace().count(), 3, "internalTrafficPolicy Local needs them");
        measured(&format!("one unprepared member adopted: {}", verdict.summary()));
    })
    .await;
}

/// The certificates have only the names that the members advertise, and the new ones are issued by the printed commands.
#[tokio::test]
async fn a_chart_with_its_own_ca_is_adopted() {
    story("own-ca", async |story| {
        let install = "helm install etcd tests/e2e/handover/chart --set tls=true,replicas=1,token=simple --wait";
        let etcdctl = "etcdctl --cacert=/token/ca.crt --cert=/token/member.pem --key=/token/member-key.pem --endpoints=https://127.0.0.1:2379";
        let fill = format!("{etcdctl} put old 1; {etcdctl} user add root --no-password; {etcdctl} user grant-role root root; {etcdctl} auth enable");
        shell(story, &format!("{install}; kubectl exec etcd-0 -- sh -ec '{fill}'")).await;
        let (_, said) = try_shell(story, "quorate adopt main --release etcd").await;
        assert!(said.contains("--tls-secret"), "{said}");
        adopt_release(story, "etcd --tls-secret root", "").await;
        shell(story, "quorate adopt main --follow --run").await;
        assert_eq!(shell(story, "quorate ctl main --root -- get old").await, "old\n1\n");
    })
    .await;
}

#[tokio::test]
async fn a_hook_and_a_stop_of_all_guests_lose_no_write() {
    story("hook", async |story| {
        install(story, "").await;
        let verdict = under_load(story, async {
            adopt(story, "s/goal: Try/goal: Take/").await;
            story.condition("Handover", "WaitingForGuest").await;
            shell(story, "kubectl scale sts etcd --replicas=0").await;
            story.condition("Ready", "QuorumLost").await;
            shell(story, "kubectl scale sts etcd --replicas=3").await;
            story.condition("Handover", "WaitingForGuest").await;
            let member = story.status().await.members.remove(2).member_id.unwrap();
            // A follower may count its restarted peers as inactive for good, and then refuses. So each member is asked in turn.
            let remove = format!(
                "until quorate ctl main --root --member main-$((turn++ % 3)) -- member remove {member}; do
                    quorate ctl main --root --member main-0 -- member list | grep {member} || break; sleep 1
                done"
            );
            shell(story, &remove).await;
            assert!(story.condition("Stalled", "RemovedByOthers").await.contains("delete pod,pvc main-2"));
            shell(story, "kubectl delete pod,pvc main-2").await;
            take(story).await;
        })
        .await;
        measured(&format!(
            "all guests stopped at 3+3, and a member removed by another client; {}",
            verdict.summary()
        ));
    })
    .await;
}

#[tokio::test]
async fn a_cluster_without_tls_gets_it_while_it_serves() {
    story("gain-tls", async |story| {
        story.create(json!({"tls": {"mode": "Disabled"}, "access": {"aliases": [{"service": "etcd"}]}, "auth": {}})).await;
        story.healthy().await;
        let (stop, addresses) = (AtomicBool::new(false), async || endpoints(story).await);
        let edits = async {
            roll_out(story, json!({"tls": {"mode": "OperatorManaged", "plain": ["Clients", "Peers"]}}), Some(2382)).await;
            roll_out(story, json!({"tls": {"plain": ["Clients"]}}), None).await;
            stop.store(true, Ordering::Relaxed);
        };
        let (history, ()) = tokio::join!(quorate_history::record::run(addresses, Dialer::default(), quorate_history::record::Settings::default(), &stop), edits);
        let verdict = quorate_history::check::check(&quorate_history::record::finish(history, addresses, Dialer::default(), Duration::from_mins(1)).await);
        assert!(verdict.violations.is_empty() && verdict.acknowledged > 100, "{verdict}");
        roll_out(story, json!({"tls": {"plain": null}}), None).await;
        assert_eq!(story.etcdctl(&["member", "list"]).await.1.matches("http://").count(), 0);
        measured(&format!("from tls.mode Disabled to TLS between peers; {}", verdict.summary()));
    })
    .await;
}

async fn copy_authority(from: &Story, to: &Story) {
    let data = from.api::<Secret>().get("main-ca").await.unwrap().data;
    let copy = serde_json::from_value(json!({"metadata": {"name": "main-ca"}, "data": data})).unwrap();
    to.api::<Secret>().create(&kube::api::PostParams::default(), &copy).await.unwrap();
}

/// Moves `main` with its CAs, and deletes it in `from`.
pub(crate) async fn move_cluster(from: &Story, to: &Story, mut spec: Value) {
    let id = from.healthy().await.cluster_id.unwrap();
    let peers = |story: &Story| [format!("https://*.main-peers.{}.svc:2380", story.namespace)];
    copy_authority(from, to).await;
    from.patch(json!({"handover": {"goal": "Give", "clusterID": id, "peers": peers(to), "voters": 3}})).await;
    let endpoint = format!("https://main.{}.svc:2379", from.namespace);
    let handover =
        json!({"goal": "Take", "clusterID": id, "endpoints": [endpoint], "peers": peers(from), "voters": 3});
    spec["handover"] = handover;
    spec["access"]["names"] = json!([format!("main.{}.svc", from.namespace)]);
    to.create(spec).await;
    from.condition("Handover", "HandedOver").await;
    to.condition("Handover", "HandedOver").await;
    let (code, said) = from.etcdctl(&["get", "/"]).await;
    assert_eq!(code, 0, "the old Service leads to the new members: {said}");
    shell(from, "kubectl delete ec main --cascade=foreground; kubectl delete pvc -l quorate.dev/cluster=main; kubectl delete secret main-ca --ignore-not-found").await;
    roll_out(to, json!({"handover": null}), None).await;
    assert_eq!(to.status().await.cluster_id, Some(id));
}

#[tokio::test]
async fn a_cluster_moves_to_another_namespace_and_back() {
    story("move", async |here| {
        here.create(json!({})).await;
        here.healthy().await;

        crate::support::in_namespace("moved", async |there| {
            let (identity, stop) = (Some(here.identity().await), AtomicBool::new(false));
            let addresses = async || {
                let all = here.addresses().await.into_values().chain(there.addresses().await.into_values());
                all.map(|address| (address.dial.clone(), address)).collect()
            };
            let moves = async {
                move_cluster(here, there, json!({})).await;
                move_cluster(there, here, json!({})).await;
                stop.store(true, Ordering::Relaxed);
            };
            let load = quorate_history::record::run(
                addresses,
                Dialer::new(identity.as_ref()),
                quorate_history::record::Settings::default(),
                &stop,
            );
            let (history, ()) = tokio::join!(load, moves);
            let verdict = quorate_history::check::check(
                &quorate_history::record::finish(
                    history,
                    addresses,
                    Dialer::new(identity.as_ref()),
                    Duration::from_mins(1),
                )
                .await,
            );
            assert!(verdict.violations.is_empty() && verdict.acknowledged > 100, "{verdict}");
            measured(&format!("moved to another namespace and back; {}", verdict.summary()));
        })
        .await;
    })
    .await;
}
