//! What users do.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::process::{Command, Stdio};

use etcd_client::{Client, DeleteOptions, GetOptions, PutOptions};
use jiff::Timestamp;
use quorate_backup::encryption::PrivateKey;
use quorate_client::connect::connect;
use quorate_support::size::MINORS;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use serde_json::{Value, json};

use super::journal::{Journal, State};
use super::store::StoreVolume;
use crate::faults::harm::change_value_unnoticed;
use crate::handover::move_cluster;
use crate::support::{Story, eventually, in_namespace, kubectl, processes, quorate};
use crate::witnesses::verified;

pub(super) const STEPS: [&str; 31] = [
    "compact",
    "backup-now",
    "pause",
    "edit-schedule",
    "second-schedule",
    "encrypt",
    "auth",
    "restore-latest",
    "restore-time",
    "restore-revision",
    "restore-file",
    "restore-backup",
    "restore-upload",
    "restore-keys",
    "recover",
    "hibernate",
    "minor",
    "scale",
    "replace",
    "recreate",
    "restart",
    "defragment",
    "orphan",
    "adopt",
    "handover",
    "user",
    "damage",
    "move-store",
    "lose-secret",
    "correct-schedule",
    "undo",
];
/// Begins every value that is written while the store has a key.
pub(super) const SECRET: &str = "confidential";
/// Backups are made by steps, not by the clock.
const YEARLY: &str = "0 0 1 1 *";

/// A cluster, its store, and what its user knows.
pub(super) struct Life<'a> {
    pub(super) story: &'a Story,
    pub(super) journal: Journal,
    pub(super) store: StoreVolume,
    pub(super) auth: bool,
    /// The number in the name of the one EtcdUser. An odd one has a password.
    pub(super) user: usize,
    /// Files that the schedule `main` has not written.
    pub(super) protected: BTreeSet<String>,
    minor: usize,
    /// Whether backups of a higher minor version exist.
    was_downgraded: bool,
    replicas: usize,
    /// The name of the store's claim.
    claim: String,
    /// The content of its Secret.
    keys: Value,
}

impl<'a> Life<'a> {
    pub(super) async fn begin(story: &'a Story, minor: &str) -> Self {
        let store = StoreVolume { path: std::path::PathBuf::new(), identities: Vec::new() };
        let minor = MINORS.iter().position(|known| *known == minor).unwrap();
        let (journal, protected) = (Journal::default(), BTreeSet::new());
        let mut life = Self {
            story,
            journal,
            store,
            auth: false,
            user: 0,
            protected,
            minor,
            was_downgraded: false,
            replicas: 1,
            claim: "backups".to_owned(),
            keys: json!({}),
        };
        story.create_annotated(life.spec(), migration()).await;
        life.apply_user().await;
        life.apply_claim();
        life.apply_secret();
        let begun = Timestamp::now();
        life.settle().await;
        life.journal.add(life.read().await.0, State::new(), begun);
        life.schedule("main", json!({"continuous": true})).await;
        life.store.path = story.volume("backups").await;
        life
    }

    pub(super) async fn step(&mut self, name: &str, random: &mut StdRng) {
        match name {
            // With auth, etcd lets only root compact.
            "compact" => drop(
                self.quorate(&["ctl", "--root", "main", "--", "compact", &self.journal.head().to_string()])
                    .unwrap(),
            ),
            "backup-now" => drop(self.quorate(&["backup", "now", "main", "--schedule=main"]).unwrap()),
            "pause" => self.pause(random).await,
            "edit-schedule" => {
                self.edit_schedule(
                    &json!({"keep": random.random_range(1..4), "compress": random.random_bool(0.5)}),
                )
                .await;
                let job = format!("run-{}", self.journal.head());
                self.kubectl(&["create", "job", &job, "--from=cronjob/main"]);
                self.kubectl(&["wait", "--for=condition=Complete", "job", &job, "--timeout=300s"]);
            }
            "second-schedule" => {
                let file = self.schedule("other", json!({"keep": 30})).await;
                self.protected.insert(file);
                self.kubectl(&["delete", "ebs", "other", "--cascade=foreground"]);
            }
            "encrypt" => self.encrypt(random).await,
            "auth" => {
                self.auth = !self.auth;
                self.story.patch(self.spec()).await;
                let wanted = if self.auth { "Enabled" } else { "Disabled" };
                eventually("auth follows the spec", async || {
                    (self.story.status().await.auth? == wanted).then_some(())
                })
                .await;
            }
            "move-store" => self.move_store().await,
            "lose-secret" => self.lose_secret().await,
            "correct-schedule" => self.correct_schedule().await,
            "undo" => self.undo(random).await,
            "restore-keys" => self.restore_keys(random).await,
            "recover" => self.recover().await,
            "hibernate" => self.hibernate().await,
            "minor" => {
                let goes_down = self.minor + 1 == MINORS.len() || (self.minor > 0 && random.random_bool(0.5));
                self.minor = if goes_down { self.minor - 1 } else { self.minor + 1 };
                self.was_downgraded |= goes_down;
                self.story.patch(self.spec()).await;
                self.settle().await;
                let has_backup =
                    self.store.list().files.iter().any(|(_, revision)| *revision == self.journal.head());
                assert!(goes_down || has_backup, "an upgrade begins with a backup");
            }
            "scale" => self.scale(4 - self.replicas).await,
            "replace" => {
                let member = self.story.status().await.members.remove(0).name;
                self.quorate(&["replace", "main", &member]).unwrap();
                eventually("the member is replaced", async || {
                    self.story.pod(&member).await.is_none().then_some(())
                })
                .await;
            }
            "damage" => self.damage(random).await,
            "recreate" => self.recreate().await,
            "restart" => drop(self.quorate(&["restart", "main", "--wait"]).unwrap()),
            "handover" => self.hand_over().await,
            "user" => {
                self.kubectl(&["delete", "eu", &format!("app-{}", self.user), "--timeout=5m"]);
                self.user += 1;
                self.apply_user().await;
            }
            "defragment" => self.defragment().await,
            "orphan" => self.apply_again("--cascade=orphan").await,
            "adopt" => self.apply_again("--cascade=foreground").await,
            restore => self.restore(restore, random).await,
        }
        self.settle().await;
    }

    /// Some puts and deletes.
    pub(super) async fn write(&mut self, random: &mut StdRng) {
        let mut etcd = self.etcd().await;
        for _ in 0..random.random_range(2..6) {
            let (key, sent) = (format!("/app/{}", random.random_range(0..12)), Timestamp::now());
            let mut state = self.journal.last().state.clone();
            let header = if state.remove(&key).is_some() && random.random_bool(0.5) {
                etcd.delete(key, None).await.unwrap().0.header
            } else {
                let kind = if self.store.identities.is_empty() { "public" } else { SECRET };
                let (value, leased) = (format!("{kind}-{}", self.journal.head()), random.random_bool(0.2));
                let lease = if leased { etcd.lease_grant(36_000, None).await.unwrap().id() } else { 0 };
                state.insert(key.clone(), (value.clone(), leased));
                etcd.put(key, value, Some(PutOptions::new().with_lease(lease))).await.unwrap().0.header
            };
            self.journal.add(header.map(|header| (header.cluster_id, header.revision)).unwrap(), state, sent);
        }
    }

    async fn restore(&mut self, step: &str, random: &mut StdRng) {
        self.all_is_kept().await;
        let (listing, directory) = (self.store.list(), tempfile::tempdir().unwrap());
        let (head, mut times) = (self.journal.head(), listing.times());
        times.retain(|time| self.journal.revisions_at(*time).count() == 1);
        let (flag, revision) = match (step, times.choose(random)) {
            ("restore-latest", _) => ("--at=latest".to_owned(), head),
            ("restore-time", Some(time)) => {
                (format!("--at={}", time.strftime("%F %T UTC")), *self.journal.revisions_at(*time).end())
            }
            ("restore-time" | "restore-revision", _) => {
                let range = listing.ranges.choose(random).unwrap();
                let revision = random.random_range(range.first..=range.last);
                (format!("--revision={revision}"), revision)
            }
            ("restore-file", _) => listing
                .files
                .choose(random)
                .map(|(file, revision)| (format!("--file={file}"), *revision))
                .unwrap(),
            ("restore-backup", _) => {
                let name = format!("once-{head}");
                self.apply(
                    "quorate.dev/v1alpha1",
                    "EtcdBackup",
                    &name,
                    "spec",
                    &json!({"clusterRef": {"name": "main"}, "store": self.store_spec()}),
                );
                self.kubectl(&["wait", "--for=condition=Ready", "eb", &name, "--timeout=300s"]);
                self.protected.insert(self.kubectl(&[
                    "get",
                    "eb",
                    &name,
                    "-o",
                    "jsonpath={.status.last.file}",
                ]));
                (format!("--backup={name}"), head)
            }
            ("restore-upload", _) => {
                let file = directory.path().join("main.db").display().to_string();
                self.quorate(&["backup", "save", "main", &file]).unwrap();
                assert!(Command::new("gzip").arg(&file).status().unwrap().success());
                (format!("--from={file}.gz"), head)
            }
            _ => panic!("there is no step {step}"),
        };
        if revision == head && step != "restore-latest" {
            self.write(random).await;
        }
        let (mut state, consent) =
            (self.journal.state(revision).clone(), format!("--gives-up={}", self.journal.last().cluster_id));
        let mut command = vec!["restore", "main", &flag];
        if random.random_bool(0.2) {
            command.push("--drop-leases");
            state.retain(|_, (_, leased)| !*leased);
        }
        let begun = Timestamp::now();
        let done = if random.random_bool(0.3) {
            self.quorate(&command).and_then(|plan| self.last_line(&plan))
        } else {
            self.quorate(&[&command[..], &[&consent]].concat())
        };
        match done {
            Err(why) if self.was_downgraded && why.contains("needs etcd 3.") => {}
            done => {
                done.unwrap();
                self.begins_timeline(state, begun).await;
            }
        }
    }

    /// The first thing that a client sees of a new cluster ID.
    async fn begins_timeline(&mut self, state: State, begun: Timestamp) {
        assert_eq!(
            quorate_client::auth::is_on(&self.etcd().await).await.unwrap(),
            self.auth,
            "auth is as the spec says at once"
        );
        self.journal.add(self.read().await.0, state, begun);
    }

    async fn restore_keys(&mut self, random: &mut StdRng) {
        self.all_is_kept().await;
        let listing = self.store.list();
        let range = listing.ranges.choose(random).unwrap();
        let (revision, begun) = (random.random_range(range.first..=range.last), Timestamp::now());
        let mut state = self.journal.last().state.clone();
        for (key, value) in self.journal.state(revision).iter().filter(|(_, (_, leased))| !leased) {
            state.entry(key.clone()).or_insert_with(|| value.clone());
        }
        self.quorate(&["restore-keys", "main", &format!("--revision={revision}"), "--prefix=/app/", "--yes"])
            .unwrap();
        if state != self.journal.last().state {
            // The command may write in several transactions, and the store has the states between them.
            let (cluster_id, last) = self.read().await.0;
            for between in self.journal.head() + 1..last {
                let partial = self.read_with(GetOptions::new().with_revision(between)).await.1;
                assert!(partial.iter().all(|(key, value)| state.get(key) == Some(value)), "{partial:?}");
                self.journal.add((cluster_id, between), partial, begun);
            }
            self.journal.add((cluster_id, last), state, begun);
        }
    }

    /// All keys are deleted, and etcd may compact that away.
    async fn undo(&mut self, random: &mut StdRng) {
        let (mut etcd, mut state) = (self.etcd().await, self.journal.last().state.clone());
        // A key that is newer than all earlier deletions ends the series.
        let sent = Timestamp::now();
        let key = format!("/app/new-{}", self.journal.head());
        state.insert(key.clone(), ("1".to_owned(), false));
        etcd.put(key, "1", None).await.unwrap();
        self.journal.add(self.read().await.0, state.clone(), sent);
        let sent = Timestamp::now();
        etcd.delete("/app/", Some(DeleteOptions::new().with_prefix())).await.unwrap();
        self.journal.add(self.read().await.0, State::new(), sent);
        if random.random_bool(0.5) {
            self.all_is_kept().await;
            self.quorate(&["ctl", "--root", "main", "--", "compact", &self.journal.head().to_string()])
                .unwrap();
        }
        let sent = Timestamp::now();
        self.quorate(&["restore-keys", "main", "--prefix=/app/", "--undo", "--yes"]).unwrap();
        state.retain(|_, (_, leased)| !*leased);
        self.journal.add(self.read().await.0, state, sent);
    }

    async fn move_store(&mut self) {
        self.claim = format!("backups-{}", self.journal.head());
        self.apply_claim();
        self.edit_schedule(&json!({"store": self.store_spec()})).await;
        self.schedule_reason("BackupDone").await;
        self.store.path = self.story.volume(&self.claim).await;
        self.protected.clear();
    }

    async fn lose_secret(&self) {
        self.kubectl(&["delete", "secret", "keys"]);
        self.schedule_reason("BackupFailed").await;
        self.apply_secret();
    }

    /// Its Pods find no node while it has no backup, until the edit is reverted.
    async fn correct_schedule(&self) {
        let template = json!({"nodeSelector": {"no": "node"}, "serviceAccountName": "default"});
        self.edit_schedule(&json!({"store": {"podTemplate": template}})).await;
        eventually("its Pod finds no node", async || {
            self.schedule_status("main")["summary"].as_str()?.contains("waits for its Pod").then_some(())
        })
        .await;
        self.edit_schedule(&json!({"store": {"podTemplate": {"nodeSelector": null}}})).await;
        self.schedule_reason("BackupDone").await;
        self.edit_schedule(&json!({"store": {"podTemplate": null}})).await;
    }

    async fn schedule_reason(&self, reason: &str) {
        let has_it = async || (self.schedule_status("main")["reason"] == reason).then_some(());
        eventually(&format!("the schedule says {reason}"), has_it).await;
    }

    fn store_spec(&self) -> Value {
        json!({"claimName": self.claim, "secretRef": {"name": "keys"}})
    }

    fn apply_claim(&self) {
        let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        self.apply("v1", "PersistentVolumeClaim", &self.claim, "spec", &claim);
    }

    fn apply_secret(&self) {
        self.apply("v1", "Secret", "keys", "stringData", &self.keys);
    }

    /// Two of three volumes are deleted.
    async fn recover(&mut self) {
        self.scale(3).await;
        self.story.patch(json!({"paused": true})).await;
        self.story.condition("Paused", "PausedByUser").await;
        for member in self.story.status().await.members.into_iter().skip(1) {
            self.kubectl(&["delete", "pod,pvc", &member.name]);
        }
        self.story.patch(json!({"paused": false})).await;
        let plan = eventually("there is a plan", async || {
            self.quorate(&["recover", "main"]).ok().filter(|plan| plan.contains("--lost="))
        })
        .await;
        let begun = Timestamp::now();
        self.last_line(&plan).unwrap();
        self.begins_timeline(self.journal.last().state.clone(), begun).await;
    }

    /// The EtcdCluster and its volumes are deleted, and Git applies it again.
    async fn recreate(&mut self) {
        // The newest backup must be of the version that starts.
        if self.was_downgraded {
            self.quorate(&["backup", "now", "main", "--schedule=main"]).unwrap();
        }
        self.all_is_kept().await;
        self.kubectl(&["delete", "ec", "main", "--cascade=foreground"]);
        self.kubectl(&["delete", "pvc", "--selector=quorate.dev/cluster=main"]);
        let (mut spec, begun) = (self.spec(), Timestamp::now());
        spec["startFrom"] = json!({"store": self.store_spec(), "orEmpty": true});
        self.story.create_annotated(spec, migration()).await;
        self.settle().await;
        self.begins_timeline(self.journal.last().state.clone(), begun).await;
    }

    /// The EtcdCluster is deleted, with or without its Pods, and a new one goes on with its volumes.
    async fn apply_again(&self, cascade: &str) {
        self.kubectl(&["delete", "ec", "main", cascade]);
        let mut spec = self.spec();
        spec["storage"] = json!({"existingVolumes": "Adopt"});
        self.story.create_annotated(spec, migration()).await;
    }

    /// The cluster moves to another namespace, and back.
    async fn hand_over(&mut self) {
        self.scale(3).await;
        in_namespace("visit", async |there| {
            move_cluster(self.story, there, self.spec()).await;
            move_cluster(there, self.story, self.spec()).await;
        })
        .await;
    }

    async fn defragment(&self) {
        let request = Timestamp::now();
        self.kubectl(&[
            "annotate",
            "--overwrite",
            "ec",
            "main",
            &format!("quorate.dev/defragment={request}"),
        ]);
        let is_done = |member: &quorate::api::cluster::MemberStatus| {
            member.last_defragmentation.as_ref().is_some_and(|at| at.parse::<Timestamp>().unwrap() > request)
        };
        eventually("all members are defragmented", async || {
            self.story.healthy().await.members.iter().all(is_done).then_some(())
        })
        .await;
    }

    async fn hibernate(&self) {
        self.story.patch(json!({"state": "Hibernated"})).await;
        eventually("the members have stopped, and the schedule waits", async || {
            let waits = self.schedule_status("main")["reason"] == "Hibernated";
            (waits && self.story.addresses().await.is_empty() && self.followers().is_empty()).then_some(())
        })
        .await;
        assert_eq!(
            self.schedule_status("main")["last"]["revision"],
            self.journal.head(),
            "a backup comes first"
        );
        self.story.patch(json!({"state": "Running"})).await;
    }

    async fn pause(&mut self, random: &mut StdRng) {
        self.edit_schedule(&json!({"paused": true})).await;
        eventually("the follower has ended", async || self.followers().is_empty().then_some(())).await;
        self.write(random).await;
        let unwatched = self.store.fetch(&format!("--at={}", Timestamp::now()));
        assert!(unwatched.is_err(), "a time at which nothing watched gives {unwatched:?}");
        self.edit_schedule(&json!({"paused": false})).await;
    }

    /// Turns encryption on, or changes the key, in the Secret that the running follower has mounted.
    async fn encrypt(&mut self, random: &mut StdRng) {
        let prefix = bech32::Hrp::parse("age-secret-key-").unwrap();
        let identity = bech32::encode_upper::<bech32::Bech32>(prefix, &random.random::<[u8; 32]>()).unwrap();
        let recipient = PrivateKey::parse(&identity).unwrap().recipient().to_string();
        self.store.identities.push(identity);
        self.keys = json!({"AGE_RECIPIENTS": recipient, "AGE_IDENTITY": self.store.identities.join("\n")});
        self.apply_secret();
        // An edit of a Pod makes the kubelet update its files at once.
        eventually("the follower's files are updated", async || {
            let touch = format!("touched={}", Timestamp::now().as_millisecond());
            self.kubectl(&[
                "annotate",
                "pods",
                "--selector=app.kubernetes.io/component=backup-changes",
                "--overwrite",
                &touch,
            ]);
            let running: Vec<_> =
                self.followers().iter().flat_map(|uid| processes(uid, "backup follow")).collect();
            let has_it = |process: &std::path::PathBuf| {
                std::fs::read_to_string(process.join("root/credentials/AGE_RECIPIENTS"))
                    .is_ok_and(|found| found == recipient)
            };
            (!running.is_empty() && running.iter().all(has_it)).then_some(())
        })
        .await;
    }

    /// A value changes in one member, and another one is replaced before that is known.
    async fn damage(&mut self, random: &mut StdRng) {
        self.scale(3).await;
        let (sent, mut state) = (Timestamp::now(), self.journal.last().state.clone());
        state.insert("/app/balance".to_owned(), ("acknowledged".to_owned(), false));
        let header =
            self.etcd().await.put("/app/balance", "acknowledged", None).await.unwrap().0.header.unwrap();
        self.journal.add((header.cluster_id, header.revision), state, sent);
        let mut members = verified(self.story, 3, &[]).await.members;
        members.rotate_left(random.random_range(0..3));
        change_value_unnoticed(self.story, &members[0].name, "/app/balance").await;
        self.quorate(&["replace", "main", &members[1].name]).unwrap();
        verified(self.story, 3, &[&members[0], &members[1]]).await;
    }

    async fn scale(&mut self, replicas: usize) {
        self.replicas = replicas;
        self.story.patch(self.spec()).await;
        self.settle().await;
    }

    fn spec(&self) -> Value {
        let access = json!({"namespaces": [{"name": self.story.namespace, "prefixes": ["/app/"]}]});
        json!({"replicas": self.replicas, "version": MINORS[self.minor], "auth": {"enabled": self.auth}, "access": access})
    }

    async fn apply_user(&self) {
        let spec = json!({"permissions": [{"prefix": "/app/"}], "password": self.user % 2 == 1});
        crate::users::apply(self.story, self.story, &format!("app-{}", self.user), spec).await;
    }

    /// Waits until the cluster is as its spec says.
    async fn settle(&self) {
        eventually("the cluster is as its spec says", async || {
            let status = self.story.healthy().await;
            let runs = |member: &quorate::api::cluster::MemberStatus| {
                member.version.as_ref().is_some_and(|version| version.starts_with(MINORS[self.minor]))
            };
            (status.members.len() == self.replicas
                && status.members.iter().all(runs)
                && status.roll_out.is_none())
            .then_some(())
        })
        .await;
    }

    /// A client with the certificate of applications.
    pub(super) async fn etcd(&self) -> Client {
        eventually("a member that clients reach takes a read", async || {
            let member = self.story.status().await.members.into_iter().find(|member| !member.joining)?;
            let mut etcd =
                connect(self.story.addresses().await.get(&member.name)?, Some(&self.story.identity().await))
                    .await
                    .ok()?;
            match etcd.get("/", None).await {
                Err(error) => assert!(
                    !error.to_string().contains("permission denied"),
                    "applications are locked out: {error}"
                ),
                Ok(_) => return Some(etcd),
            }
            None
        })
        .await
    }

    /// Creates a schedule, and returns the file of its first backup.
    async fn schedule(&self, name: &str, mut spec: Value) -> String {
        (spec["clusterRef"], spec["store"], spec["schedule"]) =
            (json!({"name": "main"}), self.store_spec(), YEARLY.into());
        self.apply("quorate.dev/v1alpha1", "EtcdBackupSchedule", name, "spec", &spec);
        eventually("the first backup is made", async || {
            self.schedule_status(name)["last"]["file"].as_str().map(str::to_owned)
        })
        .await
    }

    async fn edit_schedule(&self, spec: &Value) {
        let patch = json!({"spec": spec}).to_string();
        let generation = self.kubectl(&[
            "patch",
            "ebs",
            "main",
            "--type=merge",
            "-p",
            &patch,
            "-o",
            "jsonpath={.metadata.generation}",
        ]);
        let is_seen = async || {
            (self.schedule_status("main")["observedGeneration"].as_i64() == generation.parse().ok())
                .then_some(())
        };
        eventually("the operator has seen the edit", is_seen).await;
    }

    pub(super) fn schedule_status(&self, name: &str) -> Value {
        serde_json::from_str(&self.kubectl(&["get", "ebs", name, "-o", "jsonpath={.status}"]))
            .unwrap_or_default()
    }

    /// UIDs of the Pods that keep changes.
    fn followers(&self) -> Vec<String> {
        let uids = self.kubectl(&[
            "get",
            "pods",
            "--selector=app.kubernetes.io/component=backup-changes",
            "-o",
            "jsonpath={.items[*].metadata.uid}",
        ]);
        uids.split_whitespace().map(str::to_owned).collect()
    }

    fn apply(&self, version: &str, kind: &str, name: &str, field: &str, content: &Value) {
        let object = json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}, field: content});
        let mut command = Command::new("kubectl");
        command
            .args(["apply", "-n", &self.story.namespace, "-f", "-"])
            .stdin(Stdio::piped())
            .stdout(Stdio::null());
        let mut child = command.spawn().unwrap();
        child.stdin.take().unwrap().write_all(object.to_string().as_bytes()).unwrap();
        assert!(child.wait().unwrap().success(), "{kind} {name} is refused");
    }

    fn kubectl(&self, arguments: &[&str]) -> String {
        kubectl(&[&["-n", &self.story.namespace], arguments].concat())
    }

    fn quorate(&self, arguments: &[&str]) -> Result<String, String> {
        let (code, output, errors) = quorate(&[&["-n", &self.story.namespace], arguments].concat());
        println!("$ quorate {}\n{errors}{output}", arguments.join(" "));
        if code == Some(0) { Ok(output) } else { Err(output + &errors) }
    }

    /// Runs the command with which a plan ends.
    fn last_line(&self, plan: &str) -> Result<String, String> {
        let words = plan.lines().last().unwrap().split_whitespace().skip(2);
        self.quorate(&words.take_while(|word| *word != "-n").collect::<Vec<_>>())
    }
}

/// The annotation with which users get their Secrets also while auth is off.
fn migration() -> Value {
    json!({"quorate.dev/migrate-users": "true"})
}
