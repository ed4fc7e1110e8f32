//! Backups of an EtcdCluster from a user's terminal.

use std::time::{Duration, Instant};

use etcd_client::{DeleteOptions, GetOptions, WatchOptions};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use kube::Api;
use kube::api::PostParams;
use quorate::api::{EtcdBackup, EtcdBackupSchedule, EtcdCluster, EtcdRestore};
use serde_json::{Value, json};

use crate::support::{dial, eventually, kubectl, measured, quorate, story};

#[tokio::test]
async fn a_lost_cluster_is_made_anew_from_a_file() {
    story("backup", async |story| {
        story.create(json!({})).await;
        story.healthy().await;
        story.write("key-", 300).await;
        let kubectl = |arguments: &[&str]| kubectl(&[&["-n", &story.namespace], arguments].concat());
        kubectl(&["apply", "-f", concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/examples/backup.yaml")]);
        kubectl(&["wait", "--for=condition=Ready", "etcdbackupschedule/main", "--timeout=120s"]);
        println!("{}", kubectl(&["get", "etcdbackupschedules", "-o", "wide"]));
        let said = kubectl(&["get", "etcdbackupschedules", "-o", "jsonpath={.items[0].status.conditions}"]);
        assert!(said.contains("300 keys") && said.contains("has the same data (HashKV "), "{said}");
        let (_, said, _) = quorate(&["status", "main", "-n", &story.namespace]);
        assert!(said.contains("Backup    ") && said.contains(" ago, revision 301, "), "{said}");
        let (code, said, wrong) =
            quorate(&["restore-keys", "main", "--at=latest", "--prefix", "/app/", "-n", &story.namespace]);
        assert_eq!(code, Some(0), "{said}{wrong}");
        assert!(
            said.contains("Revision 301, the last one that is kept") && said.contains(": 0 unchanged"),
            "{said}"
        );
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("main.db").to_str().unwrap().to_owned();
        let (code, said, wrong) = quorate(&["backup", "save", "main", &file, "-n", &story.namespace]);
        println!("{said}{wrong}");
        assert!(code == Some(0) && said.contains("has the same data (HashKV "), "{said}{wrong}");
        // Its volumes are kept, and the new one is told to begin empty beside them.
        let clusters = Api::<EtcdCluster>::namespaced(story.client.clone(), &story.namespace);
        clusters.delete("main", &kube::api::DeleteParams::foreground()).await.unwrap();
        eventually("main is gone", async || clusters.get_opt("main").await.unwrap().is_none().then_some(()))
            .await;
        let (code, said, wrong) = quorate(&["backups", "main", "-n", &story.namespace]);
        assert!(code == Some(0) && said.contains("  301  "), "{said}{wrong}");
        story.create(json!({"storage": {"existingVolumes": "Ignore"}})).await;
        story.condition("Ready", "Healthy").await;
        let load = ["restore-keys", "main", "--from", &file, "--prefix", "", "--yes", "-n", &story.namespace];
        let (code, said, wrong) = quorate(&load);
        println!("{said}{wrong}");
        assert!(code == Some(0) && said.contains("Keys written: 300."), "{said}{wrong}");
    })
    .await;
}

#[tokio::test]
async fn a_new_cluster_starts_from_a_backup() {
    story("from-backup", async |story| {
        story.create(json!({"replicas": 1, "version": "3.6"})).await;
        story.healthy().await;
        story.write("key-", 300).await;
        let kubectl = |arguments: &[&str]| kubectl(&[&["-n", &story.namespace], arguments].concat());
        kubectl(&["apply", "-f", concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/examples/backup.yaml")]);
        kubectl(&["wait", "--for=condition=Ready", "etcdbackupschedule/main", "--timeout=120s"]);
        kubectl(&["patch", "ebs", "main", "--type=merge", "-p", r#"{"spec": {"drillEveryDays": 7}}"#]);
        let schedules = story.api::<EtcdBackupSchedule>();
        let drill = eventually("the backup was restored as a test", async || {
            schedules.get("main").await.unwrap().status?.drill
        })
        .await;
        assert_eq!(drill.problem, None);
        measured(&format!("a backup restored as a test: {} s", drill.seconds.unwrap()));
        let pod = async || story.pod("main-drill").await.is_none().then_some(());
        eventually("its Pod is gone", pod).await;
        // One that does not exist is told, and corrected by an edit.
        let from = |file: &str| json!({"startFrom": {"store": {"claimName": "main-backups"}, "cluster": "main", "file": file}});
        story.create_named("restored", from("none.db")).await;
        let said = eventually("the status says why", async || {
            let summary = story.cluster_named("restored").await.status?.summary?;
            summary.starts_with("RestoreFailed").then_some(summary)
        })
        .await;
        println!("{said}");
        assert!(said.contains("could not read /backups/none.db"), "{said}");
        let begun = Instant::now();
        kubectl(&[
            "patch",
            "ec",
            "restored",
            "--type=json",
            "-p",
            r#"[{"op": "remove", "path": "/spec/startFrom/file"}]"#,
        ]);
        eventually("all three members serve", async || {
            let status = story.cluster_named("restored").await.status?;
            (status.summary.as_deref() == Some("Healthy") && status.ready.as_deref() == Some("3/3"))
                .then_some(())
        })
        .await;
        measured(&format!("a new cluster of 3 from a backup: {:.1} s", begun.elapsed().as_secs_f64()));
        // Now it is what the example asks for.
        let generation = async || story.cluster_named("restored").await.metadata.generation;
        let before = generation().await;
        kubectl(&[
            "apply",
            "-f",
            concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/examples/cluster-from-backup.yaml"),
        ]);
        assert_eq!(generation().await, before);
        let (addresses, identity) =
            (story.addresses_of("restored").await, story.identity_of("restored").await);
        for address in addresses.values() {
            let mut etcd = dial(address, Some(&identity)).await;
            let found = etcd.get("key-", Some(GetOptions::new().with_prefix())).await.unwrap();
            assert_eq!(found.count(), 300);
            // A program that has seen a later revision than the backup's must not take the new ones for old, and one that watched
            // before must list again.
            assert!(found.header().unwrap().revision() > 1_000_000_000);
            let options = WatchOptions::new().with_prefix().with_start_revision(302);
            let mut watch = etcd.watch("key-", Some(options)).await.unwrap();
            assert!(watch.message().await.unwrap().unwrap().created());
            let ended = watch.message().await.unwrap().unwrap();
            assert!(ended.canceled() && ended.compact_revision() > 302, "{ended:?}");
        }
    })
    .await;
}

#[tokio::test]
async fn a_revision_between_two_backups_comes_back() {
    story("between", async |story| {
        story.create(json!({"replicas": 1})).await;
        story.healthy().await;
        let kubectl = |arguments: &[&str]| kubectl(&[&["-n", &story.namespace], arguments].concat());
        kubectl(&["apply", "-f", concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/examples/backup.yaml")]);
        kubectl(&["wait", "--for=condition=Ready", "etcdbackupschedule/main", "--timeout=120s"]);
        kubectl(&["patch", "ebs", "main", "--type=merge", "-p", r#"{"spec": {"continuous": true}}"#]);
        story.write("key-", 100).await;
        let mut etcd = story.etcd("main-0").await;
        let revision = etcd.status().await.unwrap().header().unwrap().revision();
        etcd.delete("key-", Some(DeleteOptions::new().with_prefix())).await.unwrap();
        let from = json!({"store": {"claimName": "main-backups"}, "revision": revision});
        story.create_named("restored", json!({"replicas": 1, "startFrom": from})).await;
        eventually("it serves", async || {
            let status = story.cluster_named("restored").await.status?;
            (status.summary.as_deref() == Some("Healthy")).then_some(())
        })
        .await;
        let (addresses, identity) =
            (story.addresses_of("restored").await, story.identity_of("restored").await);
        let mut etcd = dial(addresses.values().next().unwrap(), Some(&identity)).await;
        let found = etcd.get("key-", Some(GetOptions::new().with_prefix())).await.unwrap();
        assert_eq!(found.count(), 100);
        eventually("the status says it", async || {
            let said = kubectl(&["get", "ebs", "main", "-o", "jsonpath={.status.conditions[0].message}"]);
            said.ends_with("Every change since then is kept, too.").then_some(())
        })
        .await;
        // The same keys, back in the cluster that has lost them.
        let says = |arguments: &[&str], exit: i32, words: &str| {
            let (code, said, wrong) = quorate(&[arguments, &["main", "-n", &story.namespace]].concat());
            assert!(code == Some(exit) && said.contains(words), "{arguments:?}: {said}{wrong}");
        };
        let then = format!("--revision={revision}");
        says(&["diff", &then, "--prefix=key-"], 1, "100 deleted (-)");
        says(&["restore-keys", &then, "--prefix=key-", "--yes"], 0, "Keys written: 100.");
        says(&["backup", "now"], 0, " 100 keys, ");
        kubectl(&["create", "job", "next", "--from=cronjob/main"]);
        let schedules = story.api::<EtcdBackupSchedule>();
        eventually("the status has the kept revisions", async || {
            let windows = schedules.get("main").await.unwrap().status?.windows;
            windows.iter().any(|one| one.first_revision == 1 && one.last_revision >= revision).then_some(())
        })
        .await;
        let consent = format!("--gives-up={}", story.status().await.cluster_id.unwrap());
        says(&["restore", "--revision=51", &consent], 0, "main serves");
        assert_eq!(story.count("main-1", "key-").await, 50);
    })
    .await;
}

/// No manifest and no command names a state.
#[tokio::test]
async fn a_restore_has_the_changes_after_the_last_snapshot() {
    story("newest", async |story| {
        story.create(json!({"replicas": 1})).await;
        let first = story.healthy().await.cluster_id.unwrap();
        let kubectl = |arguments: &[&str]| kubectl(&[&["-n", &story.namespace], arguments].concat());
        kubectl(&["apply", "-f", concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/examples/backup.yaml")]);
        // A yearly schedule makes no further snapshot that could have the keys.
        let continuous = r#"{"spec": {"continuous": true, "schedule": "0 0 1 1 *"}}"#;
        kubectl(&["patch", "ebs", "main", "--type=merge", "-p", continuous]);
        let schedules = story.api::<EtcdBackupSchedule>();
        let is_followed = async |cluster_id: &str| {
            eventually("the schedule has a backup of the cluster ID", async || {
                schedules.get("main").await.unwrap().status?.last?.file.contains(cluster_id).then_some(())
            })
            .await;
            kubectl(&["wait", "--for=condition=ChangesKept", "ebs/main", "--timeout=120s"]);
        };
        let count = async |prefix: &str| {
            let status = story.healthy().await;
            story.count(&status.members[0].name, prefix).await
        };
        is_followed(&first).await;
        story.write("order-", 5).await;

        // The listing is made in a Pod, and its command is for this terminal.
        let delete = async |prefix: &str| {
            let all = Some(DeleteOptions::new().with_prefix());
            story.etcd("main-0").await.delete(prefix, all).await.unwrap();
        };
        delete("order-").await;
        let (_, listing, errors) = quorate(&["restore-keys", "main", "--prefix=order-", "-n", &story.namespace]);
        let command = listing.lines().last().and_then(|line| line.strip_prefix("  kubectl quorate "));
        let command: Vec<&str> = command.unwrap_or_else(|| panic!("{listing}{errors}")).split(' ').collect();
        story.write("order-unlisted-", 1).await;
        delete("order-unlisted-").await;
        let (code, said, wrong) = quorate(&command);
        assert!(code == Some(0) && said.contains("Keys written: 5."), "{said}{wrong}");

        let spec = json!({"clusterRef": {"name": "main"}, "from": {"scheduleRef": {"name": "main"}}, "givesUp": first});
        let object = EtcdRestore::new("newest", serde_json::from_value(spec).unwrap());
        let restores = story.api::<EtcdRestore>();
        restores.create(&PostParams::default(), &object).await.unwrap();
        let said = eventually("the EtcdRestore has ended", async || {
            let status = restores.get("newest").await.unwrap().status?;
            status.phase?.is_over().then_some(status.summary?)
        })
        .await;
        assert!(said.starts_with("RestoreDone"), "{said}");
        assert_eq!(count("order-").await, 5);

        let second = story.healthy().await.cluster_id.unwrap();
        is_followed(&second).await;
        story.write("late-", 3).await;
        let diff = ["diff", "main", "--at=latest", "--prefix=", "-n", &story.namespace];
        eventually("the store has these keys", async || (quorate(&diff).0 == Some(0)).then_some(())).await;
        let clusters = story.api::<EtcdCluster>();
        clusters.delete("main", &kube::api::DeleteParams::foreground()).await.unwrap();
        eventually("main is gone", async || clusters.get_opt("main").await.unwrap().is_none().then_some(()))
            .await;
        let from = json!({"store": {"claimName": "main-backups"}});
        story.create(json!({"replicas": 1, "storage": {"existingVolumes": "Ignore"}, "startFrom": from})).await;
        assert_eq!((count("order-").await, count("late-").await), (5, 3));
    })
    .await;
}

/// A user gives the present data up. A backup that cannot be restored costs nothing.
#[tokio::test]
async fn an_etcd_restore_puts_a_backup_into_a_running_cluster() {
    story("begins-anew", async |story| {
        story.create(json!({"replicas": 1})).await;
        let first = story.healthy().await.cluster_id.unwrap();
        story.write("key-", 300).await;
        let kubectl = |arguments: &[&str]| kubectl(&[&["-n", &story.namespace], arguments].concat());
        kubectl(&["apply", "-f", concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/examples/backup.yaml")]);
        kubectl(&["wait", "--for=condition=Ready", "etcdbackupschedule/main", "--timeout=120s"]);
        // The hourly backup could otherwise get these keys, too.
        kubectl(&["patch", "etcdbackupschedule/main", "--type=merge", "-p", r#"{"spec": {"paused": true}}"#]);
        story.write("late-", 20).await;
        let restores = story.api::<EtcdRestore>();
        let restore = async |name: &str, file: Option<&str>| {
            let from = json!({"scheduleRef": {"name": "main"}, "file": file});
            let spec = json!({"clusterRef": {"name": "main"}, "from": from, "givesUp": first});
            let object = EtcdRestore::new(name, serde_json::from_value(spec).unwrap());
            restores.create(&PostParams::default(), &object).await.unwrap();
            eventually("the EtcdRestore has ended", async || {
                let status = restores.get(name).await.unwrap().status?;
                status.phase?.is_over().then_some(status.summary?)
            })
            .await
        };
        let generation = story.cluster_named("main").await.metadata.generation;
        let pod = story.pod("main-0").await.unwrap().metadata.uid;
        let said = restore("wrong", Some("none.db")).await;
        assert!(said.starts_with("RestoreRejected") && said.contains("none.db"), "{said}");
        assert_eq!(story.pod("main-0").await.unwrap().metadata.uid, pod);
        let begun = Instant::now();
        let said = restore("newest", None).await;
        assert!(said.starts_with("RestoreDone"), "{said}");
        let status = eventually("the cluster serves", async || {
            let status = story.status().await;
            (status.summary.as_deref() == Some("Healthy")).then_some(status)
        })
        .await;
        measured(&format!(
            "a backup in the place of a cluster's data: {:.1} s",
            begun.elapsed().as_secs_f64()
        ));
        let said = restore("again", None).await;
        assert!(said.starts_with("RestoreRejected: spec.givesUp"), "{said}");
        let table = kubectl(&["get", "er"]);
        assert!(table.contains("Revision 301, 300 keys"), "{table}");
        assert_eq!(story.cluster_named("main").await.metadata.generation, generation);
        assert_ne!(status.cluster_id, Some(first));
        let member = &status.members[0].name;
        assert_eq!(
            (member.as_str(), story.count(member, "key-").await, story.count(member, "late-").await),
            ("main-1", 300, 0)
        );
        // The way back.
        let kept = story.api::<PersistentVolumeClaim>().get("main-0").await.unwrap();
        assert_eq!(kept.metadata.deletion_timestamp, None);
    })
    .await;
}

/// What stands in the way is told, and once it is gone the backup is made.
#[tokio::test]
async fn a_backup_is_made_once_and_says_what_it_lacks() {
    story("backup-once", async |story| {
        let kubectl = |arguments: &[&str]| kubectl(&[&["-n", &story.namespace], arguments].concat());
        let backups = Api::<EtcdBackup>::namespaced(story.client.clone(), &story.namespace);
        let make = async |name: &str, store: Value| {
            let spec = json!({"clusterRef": {"name": "main"}, "store": store});
            let backup = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdBackup", "metadata": {"name": name}, "spec": spec});
            backups.create(&PostParams::default(), &serde_json::from_value(backup).unwrap()).await.unwrap();
        };
        let told = async |name: &str, reason: &str| {
            let what = format!("{name} says {reason}");
            eventually(&what, async || {
                let status = backups.get(name).await.unwrap().status?;
                status.summary.filter(|_| status.reason.as_deref() == Some(reason))
            })
            .await
        };
        make("one", json!({"claimName": "backups"})).await;
        assert!(told("one", "BackupRunning").await.contains("is created"));
        println!("{}", told("one", "ClusterMissing").await);
        story.create(json!({"replicas": 1})).await;
        story.healthy().await;
        eventually("the missing claim is named", async || {
            told("one", "BackupFailed").await.contains("PersistentVolumeClaim backups does not exist").then_some(())
        })
        .await;
        let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}});
        let claims = Api::<PersistentVolumeClaim>::namespaced(story.client.clone(), &story.namespace);
        claims.create(&PostParams::default(), &serde_json::from_value(claim).unwrap()).await.unwrap();
        println!("{}", told("one", "BackupDone").await);
        // Its Job may go: it is not made again.
        kubectl(&["delete", "job", "one"]);
        tokio::time::sleep(Duration::from_secs(3)).await;
        assert_eq!(kubectl(&["get", "jobs", "-o", "name"]).trim(), "");
        let schedules = story.api::<EtcdBackupSchedule>();
        let create = async |field: &str, value: &str| {
            let spec = json!({"clusterRef": {"name": "main"}, "store": {"claimName": "backups"}, field: value});
            let schedule = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdBackupSchedule", "metadata": {"name": "line"}, "spec": spec});
            schedules.create(&PostParams::default(), &serde_json::from_value(schedule).unwrap()).await
        };
        let lines = ["61 * * * *", "0 3 * * 7", "0 0 3 * * *", "daily"].map(|line| ("schedule", line));
        for (field, wrong) in lines.into_iter().chain(["Europe/Atlantis", "CEST", "+01:00"].map(|zone| ("timeZone", zone))) {
            let refusal = create(field, wrong).await.unwrap_err().to_string();
            assert!(refusal.contains(&format!("spec.{field}")), "{refusal}");
        }
        create("schedule", "0 3 30 FEB *").await.unwrap();
        eventually("the status says that it never runs", async || {
            (schedules.get("line").await.unwrap().status?.reason? == "InvalidSpec").then_some(())
        })
        .await;
        // Nothing listens there.
        let secret = json!({"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b", "AWS_ENDPOINT_URL": "http://127.0.0.1:9"});
        let secret = json!({"metadata": {"name": "s3"}, "stringData": secret});
        let secrets = Api::<Secret>::namespaced(story.client.clone(), &story.namespace);
        secrets.create(&PostParams::default(), &serde_json::from_value(secret).unwrap()).await.unwrap();
        make("two", json!({"url": "s3://backups/etcd", "secretRef": {"name": "s3"}})).await;
        let said = told("two", "BackupFailed").await;
        println!("{said}");
        assert!(said.contains("s3://backups/etcd"), "{said}");
    })
    .await;
}
