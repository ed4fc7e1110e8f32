//! What must hold after every step.

use etcd_client::{GetOptions, WatchOptions};
use quorate_client::auth::is_on;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::journal::State;
use super::steps::{Life, SECRET};
use crate::support::eventually;
use crate::users;

/// Revisions and times that are fetched after a step.
const SAMPLES: usize = 4;

impl Life<'_> {
    /// `watched` is the last revision that a watch had seen before the step.
    pub(super) async fn check(&mut self, watched: i64, random: &mut StdRng) {
        self.check_ready_schedule();
        assert_eq!(self.read().await.1, self.journal.last().state, "the keys are those of the journal");
        assert_eq!(is_on(&self.etcd().await).await.unwrap(), self.auth, "auth is as the spec says");
        self.write(random).await;
        self.check_watch(watched).await;
        self.check_status().await;
        self.check_ready_schedule();
        self.check_user().await;
        self.check_usage().await;
        self.check_store(random).await;
    }

    /// The cluster ID and revision, and all keys.
    pub(super) async fn read(&self) -> ((u64, i64), State) {
        self.read_with(GetOptions::new()).await
    }

    pub(super) async fn read_with(&self, options: GetOptions) -> ((u64, i64), State) {
        let found = self.etcd().await.get("/", Some(options.with_prefix())).await.unwrap();
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        let state =
            found.kvs().iter().map(|one| (text(one.key()), (text(one.value()), one.lease() != 0))).collect();
        (found.header().map(|header| (header.cluster_id(), header.revision())).unwrap(), state)
    }

    /// If the schedule is Ready, a restore from its present store gives the revision that it states. Nothing is waited for.
    fn check_ready_schedule(&self) {
        let status = self.schedule_status("main");
        if status["reason"] != "BackupDone" {
            return;
        }
        let (file, revision) =
            (status["last"]["file"].as_str().unwrap(), status["last"]["revision"].as_i64().unwrap());
        match self.store.fetch(&format!("--file={file}")) {
            Ok(found) => assert_eq!(found, (revision, self.journal.state(revision).clone())),
            // A Pod applies the retention a moment before the status has its backup.
            Err(why) => {
                assert!(self.store.list().files.iter().any(|(other, _)| other.as_str() > file), "{why}");
            }
        }
    }

    /// `du` counts what a read finds, in whatever database the steps have left.
    async fn check_usage(&self) {
        let usage = crate::diagnosis::report(self.story, "du main --prefix /").await;
        let rows = usage["prefixes"].as_array().unwrap().iter().filter(|row| row["level"] == 0);
        assert_eq!(
            rows.map(|row| row["keys"].as_u64().unwrap()).sum::<u64>(),
            self.journal.last().state.len() as u64,
            "{usage:#}"
        );
    }

    /// A watch that resumes gets every revision or an error.
    async fn check_watch(&self, watched: i64) {
        let options = WatchOptions::new().with_prefix().with_start_revision(watched + 1);
        let mut watch = self.etcd().await.watch("/", Some(options)).await.unwrap();
        let mut seen = watched;
        while seen < self.journal.head() {
            let answer = tokio::time::timeout(std::time::Duration::from_mins(1), watch.message()).await;
            let answer = answer.expect("a resumed watch gets an event or an error").unwrap().unwrap();
            if answer.canceled() {
                return;
            }
            for revision in answer.events().iter().map(|event| event.kv().unwrap().mod_revision()) {
                assert!(
                    (seen..=seen + 1).contains(&revision),
                    "a watch gets revision {revision} after {seen}"
                );
                seen = revision;
            }
        }
        assert_eq!(
            self.journal.entries[&watched].cluster_id,
            self.journal.last().cluster_id,
            "a watch goes on over a restore"
        );
    }

    /// The EtcdUser works with its Secret, and no earlier one is back.
    async fn check_user(&self) {
        let (story, name) = (self.story, format!("app-{}", self.user));
        users::until(story, &name, if self.auth { "Healthy" } else { "NotEnforced" }).await;
        eventually("etcd has the EtcdUser, and no other", async || {
            let all = users::root(story, "main").await?.user_list().await.ok()?;
            all.users()
                .iter()
                .filter(|user| user.contains('/'))
                .eq([&format!("{}/{name}", story.namespace)])
                .then_some(())
        })
        .await;
        eventually("its Secret reaches its prefix, and with auth nothing else", async || {
            let mut fields = users::secret(story, &format!("{name}-etcd")).await?;
            fields.retain(|name, _| self.auth || name != "password");
            let mut etcd = users::client(story, "main", &fields).await?;
            etcd.get("/app/0", None).await.ok()?;
            (etcd.get("/other", None).await.is_err() == self.auth).then_some(())
        })
        .await;
    }

    async fn check_status(&self) {
        let id = &self.journal.last().cluster_id;
        let status = self.story.status().await;
        assert_eq!(status.cluster_id.as_ref(), Some(id));
        assert_ne!(status.auth.as_deref(), Some(if self.auth { "Disabled" } else { "Enabled" }));
        eventually(
            "the schedule names a backup of this cluster ID that exists, and keeps every change",
            async || {
                let status = self.schedule_status("main");
                let file = status["last"]["file"].as_str()?;
                let kept = status["conditions"]
                    .as_array()?
                    .iter()
                    .all(|one| one["type"] != "ChangesKept" || one["status"] == "True");
                (file.contains(id.as_str())
                    && self.store.path.join(file).exists()
                    && status["reason"] == "BackupDone"
                    && kept)
                    .then_some(())
            },
        )
        .await;
        for file in &self.protected {
            assert!(
                self.store.path.join(file).exists(),
                "{file} was deleted by a schedule that has not written it"
            );
        }
    }

    /// What `backup list` shows can be restored, and nothing else.
    async fn check_store(&self, random: &mut StdRng) {
        self.all_is_kept().await;
        let listing = self.store.list();
        for range in &listing.ranges {
            let within = (0..SAMPLES).map(|_| random.random_range(range.first..=range.last));
            for revision in within
                .chain([range.first - 1, range.first, range.last, range.last + 1])
                .filter(|revision| *revision > 0)
            {
                match self.store.fetch(&format!("--revision={revision}")) {
                    Ok(found) => {
                        assert!(listing.has(revision), "revision {revision} is not shown: {listing:?}");
                        assert_eq!(found, (revision, self.journal.state(revision).clone()));
                    }
                    Err(why) => assert!(!listing.has(revision), "revision {revision} is shown: {why}"),
                }
            }
        }
        let times = listing.times();
        for time in times.sample(random, SAMPLES).chain(times.first()).chain(times.last()) {
            let (revision, state) = self
                .store
                .fetch(&format!("--at={time}"))
                .unwrap_or_else(|why| panic!("{time} is shown: {why}"));
            assert!(self.journal.revisions_at(*time).contains(&revision), "{time} gives revision {revision}");
            assert_eq!(&state, self.journal.state(revision), "at {time}");
        }
        assert_eq!(self.store.file_with(SECRET), None, "a value lies in plain text although a key is set");
    }

    pub(super) async fn all_is_kept(&self) {
        eventually("the last revision is kept", async || {
            self.store.list().has(self.journal.head()).then_some(())
        })
        .await;
    }
}
