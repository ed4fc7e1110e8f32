//! A campaign of damage to one of three real members under their guards. The test stands in for the kubelet, and judges the member by
//! what the operator uses: the class of its failure, its answers, and the comparison. `tests/e2e/campaign.rs` has the repairs.
//!
//! To repeat one case: `QUORATE_FIRST_SEED=17 QUORATE_CASES=1 cargo test --test etcd campaign -- --nocapture`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use etcd_client::Client;
use quorate_client::auth;
use quorate_client::compare::compare;
use quorate_client::connect::Dialer;
use quorate_client::survey::{hashes, survey};
use quorate_etcd::address::{Address, ClientIdentity};
use quorate_etcd::failure::{Exit, Failure, Remedy};
use quorate_etcd::hash::{self, Compared, Comparison, Depth, Participant, Participants, Subject};
use quorate_etcd::progress::Progress;
use quorate_etcd::read_limits::ReadLimits;
use quorate_etcd::survey::Answer;
use quorate_plan::observed::guard_report::GuardReport;
use quorate_real_etcd::certificates::Certificates;
use quorate_real_etcd::guarded::cluster::{Cluster, Guard, Member};
use quorate_real_etcd::programs::{own_addresses, until};
use quorate_support::size::{MINORS, full};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::damage::{Damage, LOG_BYTES, fill, newest, served, wrong_subject};

/// The number of the damaged member.
const VICTIM: usize = 2;
/// Most of a case is spent waiting for elections.
const WORKERS_PER_MINOR: usize = 4;
/// A member that neither serves nor ends within this time is down.
const PATIENCE: Duration = Duration::from_secs(15);
/// A member that has ended so often keeps crashing.
const MAX_ENDS: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    /// The member serves the same as the others, also after a restart and as the leader.
    Harmless,
    /// The guard or etcd names the damage, and the member is rebuilt at once.
    Recognised,
    /// The member keeps crashing for another reason, and is replaced for that.
    Crashes,
    /// The member runs, but does not serve, and is replaced after `spec.repair.unhealthyAfter`.
    Down,
    /// The comparison finds that only this member differs, and it is rebuilt.
    Differs(String),
    /// Nothing would repair the member.
    Left(String),
}

/// A cluster, and a copy of its volumes from which each case begins.
struct Bench {
    cluster: Cluster,
    ids: Vec<u64>,
    dialer: Dialer,
    folder: TempDir,
}

fn copy(from: &Path, to: &Path) {
    drop(fs::remove_dir_all(to));
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

fn with_start_check(member: Member, is_on: bool) -> Member {
    if member.minor == "3.5" {
        member.flag("experimental-initial-corrupt-check", is_on)
    } else {
        member.flag("feature-gates", format!("InitialCorruptCheck={is_on}"))
    }
}

impl Bench {
    async fn new(minor: &'static str) -> Self {
        let mut cluster = Cluster::new(minor, 3);
        let folder = TempDir::new().unwrap();
        let ips: Vec<_> = cluster.members.iter().map(|member| member.client.ip()).collect();
        let certificates = Certificates::new(folder.path(), &ips);
        let [authority, certificate, key] = certificates.issue("root").map(|path| fs::read(path).unwrap());
        let dialer = Dialer::new(Some(&ClientIdentity { authority, certificate, key }));
        for member in &mut cluster.members {
            let url = format!("https://{}", member.client);
            let flags = [
                ("listen-client-urls", url.clone()),
                ("advertise-client-urls", url),
                ("snapshot-count", "50".to_owned()),
                ("bcrypt-cost", "4".to_owned()),
                ("unsafe-no-fsync", "true".to_owned()),
            ];
            let all = flags.into_iter().chain(certificates.server_flags());
            *member = all.fold(member.clone(), |member, (name, value)| member.flag(name, value));
        }
        let mut bench = Self { cluster, ids: Vec::new(), dialer, folder };
        bench.make_template().await;
        bench
    }

    async fn make_template(&mut self) {
        let guards: Vec<Guard> = self.cluster.members.iter().map(Member::start).collect();
        let mut answers = Vec::new();
        for number in 0..guards.len() {
            answers.push(self.until_it_serves(number).await);
        }
        self.ids = answers.iter().map(|answer| answer.member_id.0).collect();
        let mut client = self.client(0).await;
        let options = || Some(etcd_client::MemberAddOptions::new().with_is_learner());
        let url = format!("http://{}", own_addresses()[1]);
        until("a learner was added and removed", async || {
            let Ok(added) = client.member_add([url.clone()], options()).await else { return false };
            client.member_remove(added.member().unwrap().id()).await.unwrap();
            true
        })
        .await;
        auth::turn_on(&self.address(0), &self.dialer, "client").await.unwrap();
        fill(&mut client).await;
        for number in 0..guards.len() {
            self.until_it_serves(number).await;
        }
        for guard in guards {
            guard.stop();
        }
        for (member, answer) in self.cluster.members.iter_mut().zip(answers) {
            // Without the preallocated space, a volume is copied and read within milliseconds.
            let log = File::options().write(true).open(newest(&member.data().join("wal"), "wal")).unwrap();
            log.set_len(LOG_BYTES).unwrap();
            drop(fs::remove_file(member.data().join("wal/0.tmp")));
            copy(member.volume.parent().unwrap(), &self.folder.path().join(&member.name));
            *member = with_start_check(member.clone(), true)
                .variable("QUORATE_EXPECT_STAMP", true)
                .variable("QUORATE_CLUSTER_ID", answer.cluster_id)
                .variable("QUORATE_MEMBER_ID", answer.member_id)
                .flag("initial-cluster-state", "existing");
        }
    }

    fn address(&self, number: usize) -> Address {
        let client = self.cluster.members[number].client;
        Address { dial: client.to_string(), name: client.ip().to_string() }
    }

    async fn client(&self, number: usize) -> Client {
        self.dialer.connect(&self.address(number)).await.unwrap()
    }

    /// The member's answer, if the operator would count it as healthy.
    async fn answer(&self, number: usize) -> Option<Answer> {
        let mut answers = survey([(String::new(), self.address(number))].into(), &self.dialer).await;
        let is_recorded = |answer: &Answer| self.ids.get(number).is_none_or(|id| *id == answer.member_id.0);
        answers.pop_first()?.1.ok().filter(|answer| answer.quorum.is_some() && is_recorded(answer))
    }

    async fn until_it_serves(&self, number: usize) -> Answer {
        let mut answer = None;
        until("an undamaged member serves", async || {
            answer = self.answer(number).await;
            answer.is_some()
        })
        .await;
        answer.unwrap()
    }

    /// Lets the leader hand over to this member.
    async fn elect(&self, number: usize) {
        let leader = self.until_it_serves(0).await.leader.map(|leader| leader.0);
        if let Some(leader) = self.ids.iter().position(|id| Some(*id) == leader) {
            drop(timeout(PATIENCE, self.client(leader).await.move_leader(self.ids[number])).await);
        }
    }

    async fn run(&self, damage: Damage) -> Outcome {
        for member in &self.cluster.members {
            copy(&self.folder.path().join(&member.name), member.volume.parent().unwrap());
        }
        let others: Vec<Guard> = self.cluster.members[..VICTIM].iter().map(Member::start).collect();
        self.until_it_serves(1).await;
        let victim = &self.cluster.members[VICTIM];
        let mut running = None;
        if damage.is_running {
            running = Some(victim.start());
            self.until_it_serves(VICTIM).await;
            // etcd commits its database every 100 ms, and the record that is chosen must be in the file.
            sleep(Duration::from_millis(300)).await;
        }
        damage.apply(&victim.volume);
        let mut outcome = self.judge(running).await;
        if damage.is_running && outcome == Outcome::Harmless {
            outcome = self.judge(None).await;
        }
        assert!(others.iter().all(Guard::is_running), "{damage}: an undamaged member has ended");
        outcome
    }

    /// Starts the victim whenever it has ended, until its outcome is known.
    async fn judge(&self, mut running: Option<Guard>) -> Outcome {
        let mut victim = self.cluster.members[VICTIM].clone();
        let mut failure = None;
        for _ in 0..MAX_ENDS {
            let guard = running.take().unwrap_or_else(|| victim.start());
            let ends = async {
                while guard.is_running() {
                    sleep(Duration::from_millis(20)).await;
                }
            };
            tokio::select! {
                biased;
                () = ends => {}
                outcome = self.examine() => {
                    if guard.is_running() {
                        // The leadership moves first, as before a restart by the operator.
                        if outcome == Outcome::Harmless {
                            self.elect(0).await;
                            guard.stop();
                        }
                        return outcome;
                    }
                }
            }
            let report: GuardReport = serde_json::from_value(guard.wait().report).unwrap();
            failure = Failure::of(&Exit {
                exit: report.exit,
                signal: report.signal,
                cause: report.cause.as_deref(),
                sentence: report.message.as_deref(),
                lines: &report.lines,
                out_of_memory: false,
            });
            match &failure {
                Some(Failure::PeersDiffer) => victim = with_start_check(victim, false),
                Some(known) if matches!(known.remedy(), Remedy::Wipe | Remedy::Replace) => {
                    return Outcome::Recognised;
                }
                Some(_) | None => {}
            }
        }
        if failure.as_ref().is_some_and(Failure::may_be_of_this_member) {
            Outcome::Crashes
        } else {
            Outcome::Left(format!("crashing: {failure:?}"))
        }
    }

    /// The outcome for a victim that keeps running.
    async fn examine(&self) -> Outcome {
        let end = Instant::now() + PATIENCE;
        let mut obstacle = None;
        while Instant::now() < end {
            // The operator, too, writes an entry for a member that waits for one.
            drop(timeout(PATIENCE, self.client(0).await.put("/shop/new", "after the damage", None)).await);
            obstacle = match timeout(PATIENCE, self.check()).await {
                Ok(Ok(outcome)) => return outcome,
                Ok(Err(obstacle)) => Some(obstacle),
                Err(_) => Some("a request hangs".to_owned()),
            };
            sleep(Duration::from_millis(50)).await;
        }
        if self.answer(VICTIM).await.is_none() {
            return Outcome::Down;
        }
        Outcome::Left(obstacle.unwrap_or_default())
    }

    /// Compares the members as the operator does. If they are equal, checks what clients read, with the victim as the leader.
    async fn check(&self) -> Result<Outcome, String> {
        let compared = self.compare().await?;
        match hash::compare(&compared.hashes) {
            Comparison::Equal => {}
            Comparison::Differ(ids) if ids.iter().map(|id| id.0).eq([self.ids[VICTIM]]) => {
                return Ok(Outcome::Differs(compared.subject.to_string()));
            }
            other @ (Comparison::Differ(_) | Comparison::NoMajority | Comparison::Incomparable) => {
                return Err(format!("its {} are {other:?}", compared.subject));
            }
        }
        let mut views = Vec::new();
        for number in [0, VICTIM] {
            self.elect(number).await;
            views.push(served(&mut self.client(number).await).await.map_err(|error| error.to_string())?);
        }
        let wrong = wrong_subject(&views[0], &views[1]);
        Ok(wrong.map_or(Outcome::Harmless, |subject| Outcome::Left(format!("serves wrong {subject}"))))
    }

    async fn compare(&self) -> Result<Compared, String> {
        let mut members = Participants::new();
        let mut revision = i64::MAX;
        for number in 0..self.ids.len() {
            let answer = self.answer(number).await.ok_or("it does not serve the operator")?;
            revision = revision.min(answer.revision);
            members.insert(
                answer.member_id,
                Participant::new(self.address(number), &answer, ReadLimits::default()),
            );
        }
        let compared = compare(&members, &self.dialer, Depth::Keys, &Progress::default()).await;
        let compared = compared.map_err(|error| error.message(|_| Some("a member".to_owned())))?;
        if compared.differs() {
            return Ok(compared);
        }
        let addresses = members.iter().map(|(id, member)| (id.to_string(), member.address.clone()));
        let found = hashes(addresses.collect(), &self.dialer, revision).await;
        let found = found.into_iter().map(|(id, hash)| Ok((id.parse().unwrap(), hash?)));
        let hashes = found.collect::<Result<_, String>>()?;
        // Like the operator, this goes by the keys if the members have compacted different revisions.
        let is_comparable = hash::compare(&hashes) != Comparison::Incomparable;
        Ok(if is_comparable { Compared { subject: Subject::History, hashes } } else { compared })
    }
}

#[test]
fn every_damage_is_repaired_or_harmless() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let first = number("QUORATE_FIRST_SEED").unwrap_or(0);
    let seeds = first..first + number("QUORATE_CASES").unwrap_or(if full() { 1000 } else { 42 });
    let outcomes = Mutex::new(BTreeMap::<Outcome, Vec<Damage>>::new());
    let step = MINORS.len() as u64;
    let next_seeds: Vec<AtomicU64> = (first..first + step).map(AtomicU64::new).collect();
    let work = async |next: &AtomicU64| {
        let mut bench = None;
        while let Some(seed) =
            Some(next.fetch_add(step, Ordering::Relaxed)).filter(|seed| seeds.contains(seed))
        {
            let minor = MINORS[usize::try_from(seed % step).unwrap()];
            if bench.is_none() {
                bench = Some(Bench::new(minor).await);
            }
            let damage = Damage::of(seed);
            let outcome = Box::pin(bench.as_ref().unwrap().run(damage)).await;
            println!("etcd {minor}, {damage}: {outcome:?}");
            outcomes.lock().unwrap().entry(outcome).or_default().push(damage);
        }
    };
    std::thread::scope(|scope| {
        for next in next_seeds.iter().flat_map(|next| [next; WORKERS_PER_MINOR]) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            let work = &work;
            scope.spawn(move || runtime.block_on(work(next)));
        }
    });
    let mut outcomes = outcomes.into_inner().unwrap();
    for (outcome, cases) in &outcomes {
        println!("measured: {outcome:?}: {} cases", cases.len());
    }
    outcomes.retain(|outcome, _| matches!(outcome, Outcome::Left(_)));
    assert!(outcomes.is_empty(), "{outcomes:#?}");
}
