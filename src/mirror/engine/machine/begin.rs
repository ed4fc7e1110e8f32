//! The start of a run: checks the mirror's own keys in source and target, and takes over the target in one transaction.

use quorate_etcd::ClusterId;

use super::count::EDITED;
use super::rollback::last_change;
use super::state::Record;
use super::{
    Command, CountReason, Link, Machine, Mode, OwnKeys, SeenSite, SourceSample, Stage, Stop, TargetRequest,
};
use crate::config::{Config, LeasePolicy, claims_key};
use crate::engine::assembler::Assembler;
use crate::engine::resync::{Counts, Owned};
use crate::engine::transaction::{Guard, Lease, Node, OwnKey, Transaction, TxnAnswer};
use crate::stop::SiteConflict;
use crate::store::checkpoint::{
    Area, Checkpoint, FIRST_TERM, Owner, Position, Role, Scan, SiteRecord, SiteRole, SourceIdentity,
};
use crate::store::configs::{Configs, StoredConfig};
use crate::store::json::Unreadable;
use crate::store::ledger::{Approval, Covers, FormerConfig, Halt, Ledger};
use crate::text::shown;

/// Limit of the former configurations whose copies are counted.
const MAX_FORMER_CONFIGS: usize = 4;

impl Machine {
    /// Handles the mirror's own keys in the target, which are read first.
    pub(super) fn accept_own_keys(&mut self, own: OwnKeys) {
        self.drop_clearance_after_rollback(own.revision);
        match self.check_own_keys(&own) {
            Ok(()) => self.own = own,
            Err(stop) => self.stop(*stop),
        }
    }

    fn check_own_keys(&mut self, own: &OwnKeys) -> Result<(), Box<Stop>> {
        let owner = self.parsed("owner", own.owner.as_ref(), Owner::parse)?;
        if owner.as_ref().is_some_and(|owner| owner.role == Role::Promoted) {
            return Err(Box::new(Stop::Promoted));
        }
        let checkpoint = self.parsed("checkpoint", own.checkpoint.as_ref(), Checkpoint::parse)?;
        // Owner and checkpoint are created in one transaction, so an owner without a checkpoint means that the
        // checkpoint was lost.
        if (owner.is_some() || (self.settings.ran && !self.settings.resync)) && checkpoint.is_none() {
            return Err(Box::new(Stop::CheckpointLost));
        }
        self.parsed("site", own.site.as_ref(), SiteRecord::parse)?;
        self.configs = self.parsed("configs", own.configs.as_ref(), Configs::parse)?.unwrap_or_default();
        self.ledger = self.parsed("ledger", own.ledger.as_ref(), Ledger::parse)?.unwrap_or_default();
        self.due_records.clear();
        self.stored = None;
        self.owned = Owned::default();
        let (Some(checkpoint), Some(stored)) = (checkpoint, &own.checkpoint) else {
            // A ledger without a checkpoint is left from an earlier mirror.
            self.set_ledger(Ledger::default());
            return Ok(());
        };
        // `mirror release`, and an agent of an earlier release that reverses the direction, leave an outdated ledger behind.
        if checkpoint.checked_through == 0
            && own.ledger.as_ref().is_some_and(|ledger| ledger.modified < stored.modified)
        {
            self.set_ledger(Ledger::default());
        }
        self.accept_checkpoint(checkpoint, stored)
    }

    fn accept_checkpoint(&mut self, checkpoint: Checkpoint, stored: &OwnKey) -> Result<(), Box<Stop>> {
        let owned = |_: &[u8]| Owned::of(&checkpoint, stored.modified, &self.configs);
        self.owned = self.parsed("checkpoint", Some(stored), owned)?.unwrap_or_default();
        let of_first_sync = matches!(checkpoint.position, Position::First(_)).then_some(checkpoint.policy);
        self.policy = self.settings.policy.or(of_first_sync).unwrap_or_default();
        self.stored = Some((checkpoint, stored.value.clone()));
        self.checkpoint_revision = stored.modified;
        Ok(())
    }

    /// The ignore patterns that the target's checkpoint lacks, once its keys are read. None if the machine has stopped.
    pub(crate) fn new_patterns(&self) -> Vec<String> {
        if self.stage == Stage::Stopped {
            return Vec::new();
        }
        let stored = self.stored.as_ref().and_then(|(stored, _)| self.configs.get(&stored.config).ok());
        let known: Vec<&Config> = self.owned.whole_configs().chain(stored).collect();
        let is_new = |pattern: &&String| !known.iter().any(|config| config.ignore.contains(pattern));
        self.settings.config.ignore.iter().filter(is_new).cloned().collect()
    }

    fn parsed<T>(
        &self,
        name: &str,
        stored: Option<&OwnKey>,
        parse: impl Fn(&[u8]) -> Result<T, Unreadable>,
    ) -> Result<Option<T>, Box<Stop>> {
        let read = stored.map(|stored| parse(&stored.value)).transpose();
        read.map_err(|problem| {
            Box::new(Stop::Unreadable {
                key: shown(&self.settings.id.key(name)),
                problem: problem.to_string(),
            })
        })
    }

    /// Decides how to start, once both sides are known.
    pub(super) fn begin(&mut self, sample: SourceSample) {
        let source_cluster = sample.identity.cluster;
        if source_cluster.0 == self.own.cluster && !self.settings.shares_cluster_id {
            return self.stop(Stop::SameCluster(source_cluster));
        }
        if let Some(problem) = self.site_problem(&sample) {
            return self.stop(Stop::Site(problem));
        }
        if let Some(stop) = self.replication_loop(&sample) {
            return self.stop(stop);
        }
        if self.settings.mode != Mode::DryRun {
            self.clear_unused_target();
        }
        let reason = self.reason_to_count(&sample);
        let lacks_site = sample.site == SeenSite::Absent && self.own.site.is_none();
        self.sample = Some(sample);
        self.link = Link::Up;
        match (self.settings.mode, reason) {
            (Mode::DryRun, reason) => return self.start_counting(reason.unwrap_or(CountReason::Requested)),
            (Mode::Recheck, Some(reason @ CountReason::FindAddedKeys)) => return self.start_counting(reason),
            (Mode::Recheck, _) => return self.stop(Stop::Done),
            // Only the owner can record the stop.
            (_, Some(CountReason::Halted(halt)))
                if self.ledger.halt.as_ref() != Some(&halt) || self.ledger.approval.is_some() =>
            {
                return self.take_over(source_cluster);
            }
            (_, Some(reason)) => {
                // A count can take long, and nothing is written to a target that is refused.
                if let Err(stop) = self.updated_claims() {
                    return self.stop(*stop);
                }
                return self.start_counting(reason);
            }
            (Mode::Follow | Mode::Once, None) => {}
        }
        if lacks_site && let Some(active) = self.settings.active.clone() {
            let site = first_site(SiteRole::Active, FIRST_TERM, ClusterId(self.own.cluster), active);
            // Nothing else is requested from the source until this is answered.
            return self.commands.push(Command::WriteSiteKey(site.text()));
        }
        self.take_over(source_cluster);
        self.watch_during_takeover();
    }

    /// Why the keys `site` of both sides do not allow this direction. If neither side has one, this is a mirror without
    /// sites.
    pub(super) fn site_problem(&self, sample: &SourceSample) -> Option<SiteConflict> {
        let target = self.own.site.as_ref().and_then(|stored| SiteRecord::parse(&stored.value).ok());
        let source = match &sample.site {
            SeenSite::Value(value) => match SiteRecord::parse(value) {
                Ok(site) => Some(site),
                Err(problem) => return Some(SiteConflict::Damaged(problem.to_string())),
            },
            SeenSite::Absent | SeenSite::Unreadable => None,
        };
        // The source's key is written first, and the target's together with the first checkpoint, so the target may still
        // lack it. A target that has none of this mirror's keys is a new follower, in the place of one that was lost.
        let target_record_is_due = self.settings.active.is_some()
            && target.is_none()
            && source
                .as_ref()
                .is_some_and(|source| self.is_unswitched_pair(source) || self.is_new_follower_of(source));
        let source = if target_record_is_due { None } else { source };
        site_problem(source.as_ref(), target.as_ref(), sample.site == SeenSite::Unreadable)
    }

    /// Term of the source.
    fn term(&self) -> u64 {
        let site = self.sample.as_ref().and_then(|sample| match &sample.site {
            SeenSite::Value(value) => SiteRecord::parse(value).ok(),
            SeenSite::Absent | SeenSite::Unreadable => None,
        });
        site.map_or(FIRST_TERM, |site| site.term)
    }

    /// Whether the source's `site` belongs to a pair with this target that was never switched.
    fn is_unswitched_pair(&self, source: &SiteRecord) -> bool {
        source.role == SiteRole::Active
            && source.term == FIRST_TERM
            && source.peer == ClusterId(self.own.cluster).to_string()
    }

    /// Whether the source is active, and no agent of this mirror has ever written to the target.
    fn is_new_follower_of(&self, source: &SiteRecord) -> bool {
        source.role == SiteRole::Active && self.own.owner.is_none() && self.own.checkpoint.is_none()
    }

    /// The source has a key `site` now, so a new sample is needed.
    pub(super) fn on_site_key_written(&mut self) {
        if self.stage == Stage::ReadingOwnKeys {
            self.link = Link::Down;
        }
    }

    /// Takes over the target in one transaction, unless another agent has become the owner meanwhile, or a record
    /// has changed.
    fn take_over(&mut self, source: ClusterId) {
        let claims = match self.updated_claims() {
            Ok(claims) => claims,
            Err(stop) => return self.stop(*stop),
        };
        let modified = |stored: &Option<OwnKey>| last_change(stored.as_ref());
        let owner = self.settings.id.key("owner");
        let checkpoint = self.settings.id.key("checkpoint");
        let put = |key: &[u8], value: Vec<u8>| Node::Put { key: key.to_vec(), value, lease: Lease::None };
        let mut then = vec![put(&owner, self.owner.clone())];
        let mut when = vec![
            Guard::Modified(owner, modified(&self.own.owner)),
            Guard::Modified(claims_key(), modified(&self.own.claims)),
        ];
        if let Some(claims) = claims {
            then.push(put(&claims_key(), claims.clone()));
            // If the transaction fails, the keys are read again; if it succeeds, its answer has the revision.
            self.own.claims = Some(OwnKey { value: claims, modified: 0 });
        }
        if self.stored.is_none() {
            when.push(Guard::Created(checkpoint.clone(), 0));
            then.push(put(&checkpoint, self.first_checkpoint().text()));
        } else {
            when.push(Guard::Modified(self.record_key(Record::Configs), modified(&self.own.configs)));
            when.push(Guard::Modified(self.record_key(Record::Ledger), modified(&self.own.ledger)));
        }
        if self.own.site.is_none()
            && let Some(active) = self.settings.active.clone()
        {
            let key = self.settings.id.key("site");
            let site = first_site(SiteRole::Follower, self.term(), source, active).text();
            when.push(Guard::Created(key.clone(), 0));
            then.push(put(&key, site.clone()));
            // If the transaction fails, the keys are read again.
            self.own.site = Some(OwnKey { value: site, modified: 0 });
        }
        then.push(Node::Get(checkpoint));
        self.stage = Stage::TakingOver;
        self.ask_target(
            TargetRequest::TakeOver,
            Command::Commit(Transaction { when, then, otherwise: Vec::new() }),
        );
    }

    /// Starts the watch before a distant target has answered, if the mirror continues from its checkpoint. The events
    /// are kept, unless [`Self::run_from`] finds that the target has another position.
    fn watch_during_takeover(&mut self) {
        if self.stage != Stage::TakingOver {
            return;
        }
        let Some((stored, _)) = &self.stored else { return };
        let continues = stored.config.is(&self.settings.config)
            && !self.settings.resync
            && self.clearance.is_none()
            && !self.lacks_classes();
        if continues && matches!(stored.position, Position::Stream { .. }) {
            self.position = stored.position.clone();
            self.assembler = Assembler::new(self.position.known());
            self.open_watch();
        }
    }

    /// Whether the checkpoint is of a format up to 5, whose copies of leased keys all have the shortest class.
    fn lacks_classes(&self) -> bool {
        let is_earlier = |(stored, _): &(Checkpoint, Vec<u8>)| {
            stored.last_change.is_none() && (stored.position.scan().is_none() || self.own.ledger.is_none())
        };
        self.settings.config.leases == LeasePolicy::Strip && self.stored.as_ref().is_some_and(is_earlier)
    }

    /// Drops the watch and its events.
    pub(super) fn forget_watch(&mut self) {
        self.watch_number += 1;
        self.is_compacted = false;
        self.link = Link::Down;
        self.needs_scan = false;
        self.drop_waiting();
    }

    /// Begins the run anew.
    pub(super) fn read_own_keys_again(&mut self) {
        self.stage = Stage::ReadingOwnKeys;
        self.forget_watch();
        self.own.cluster = 0;
        self.ask_target(TargetRequest::ReadOwnKeys, Command::ReadOwnKeys);
    }

    fn first_checkpoint(&self) -> Checkpoint {
        let source = self.sample.as_ref().map(|sample| sample.identity);
        Checkpoint {
            counter: 1,
            position: Position::First(Scan::new(1)),
            last_change: None,
            source: source.unwrap_or(SourceIdentity { cluster: ClusterId(0), term: 0, applied: 0 }),
            // The key `configs` is not written yet.
            config: StoredConfig::Inline(self.settings.config.clone()),
            policy: self.policy,
            checked_through: 0,
        }
    }

    pub(super) fn on_takeover_answer(&mut self, answer: &TxnAnswer) {
        let read = if answer.succeeded { answer.read().into_iter().next().flatten() } else { None };
        let Some(stored) = read else {
            // Another agent or mirror was faster.
            return self.read_own_keys_again();
        };
        if let Some(claims) = self.own.claims.as_mut().filter(|claims| claims.modified == 0) {
            claims.modified = answer.revision;
        }
        match Checkpoint::parse(&stored.value) {
            Ok(checkpoint) => self.run_from(checkpoint, &stored, answer.revision),
            Err(problem) => {
                let key = shown(&self.settings.id.key("checkpoint"));
                self.stop(Stop::Unreadable { key, problem: problem.to_string() });
            }
        }
    }

    /// Continues from a checkpoint, at a revision of the target.
    pub(super) fn run_from(&mut self, checkpoint: Checkpoint, stored: &OwnKey, revision: i64) {
        self.is_owner = true;
        let checkpoint_is_unchanged = self.stored.as_ref().is_some_and(|(_, value)| *value == stored.value);
        let keeps_watch = self.link == Link::Watching && checkpoint_is_unchanged;
        if !keeps_watch {
            // The first sample may be outdated by now.
            self.forget_watch();
        }
        if self.stored.as_ref().is_some_and(|(read, _)| read.config != checkpoint.config) {
            // The former agent has begun another configuration since the count.
            self.clearance = None;
        }
        // The takeover has made one revision itself.
        self.drop_clearance_after_rollback(revision - 1);
        self.begin_foreign_checks(&checkpoint, stored.modified, revision);
        let is_edited = !checkpoint.config.is(&self.settings.config);
        self.position = checkpoint.position.clone();
        if let Err(stop) = self.accept_checkpoint(checkpoint, stored) {
            return self.stop(*stop);
        }
        if let Some(why) = self.sample.as_ref().and_then(|sample| self.reason_to_count(sample)) {
            if !checkpoint_is_unchanged && matches!(why, CountReason::Halted(Halt::SourceRewound(_))) {
                // The former agent has copied revisions that are newer than the sample.
                return self.read_own_keys_again();
            }
            self.forget_watch();
            return self.start_counting(why);
        }
        self.stage = Stage::Running;
        self.has_added_keys = self.adds_keys();
        self.update_records(stored.modified);
        let clearance = self.clearance.take();
        let approval = clearance.and_then(|clearance| clearance.approval).or_else(|| self.approved_plan());
        // The findings of an interrupted scan are lost, so it begins again if it can have any.
        let may_have_findings = self.ledger.foreign.last() > 0 || !self.ledger.former.is_empty();
        let why = if let Some(clearance) = clearance {
            Some(clearance.why)
        } else if is_edited {
            Some(EDITED)
        } else if approval.is_some() {
            Some("a plan was approved")
        } else if self.settings.resync {
            Some("it was asked for")
        } else if self.lacks_classes() {
            Some("an earlier release has not kept the TTLs of leased keys")
        } else {
            (self.position.scan().is_some() && may_have_findings).then_some(self.scan_start.0)
        };
        match why {
            Some(why) => self.begin_scan(why, approval),
            None => self.resume(),
        }
        self.check_leases_at_start();
        if self.settings.mode == Mode::Once {
            self.goal = self.sample.as_ref().map(|sample| sample.head);
        }
        if !keeps_watch {
            let known = self.position.known();
            self.assembler = Assembler::new(known);
            // After an approved rewind, the revisions that the source has lost are no lower limit any more.
            self.highest_source_revision = known;
            self.switches_endpoint = false;
        }
    }

    /// `written` is the revision of the checkpoint, and `revision` one at which this run is the owner.
    fn begin_foreign_checks(&mut self, checkpoint: &Checkpoint, written: i64, revision: i64) {
        // A key that names a revision after its own was written to a target that had just been restored.
        let of_ledger = self.ledger.checked_through.min(last_change(self.own.ledger.as_ref()));
        let recorded = checkpoint.checked_through.min(written).max(of_ledger);
        // Without any record, earlier revisions were never checked.
        let recorded = if recorded > 0 { recorded } else { revision };
        // Keys that an edit adds were not checked before the count.
        let counted = self.clearance.map_or(recorded, |clearance| clearance.target_revision);
        self.foreign.begin(recorded.min(counted));
        if self.ledger.checked_through > counted {
            self.due_records.insert(Record::Ledger);
        }
        self.foreign.wrote(written);
        self.foreign.saw(revision);
        self.stats.foreign = self.stats.foreign.max(self.ledger.write_count);
    }

    /// Brings the ledger and the key `configs` up to date. `written` is the revision of the checkpoint.
    fn update_records(&mut self, written: i64) {
        let mut ledger = Ledger { approval: self.running_approval(), ..self.ledger.clone() };
        let current = &self.settings.config;
        let ignores_more =
            |former: &&Config| current.ignore.iter().any(|pattern| !former.ignore.contains(pattern));
        let mut configs = self.configs.clone();
        for former in self.owned.whole_configs().filter(ignores_more) {
            let config = configs.insert(former);
            ledger.former.retain(|earlier| earlier.config != config);
            ledger.former.push(FormerConfig { config, through: written });
        }
        ledger.former.drain(..ledger.former.len().saturating_sub(MAX_FORMER_CONFIGS));
        configs.insert(current);
        let stored = self.stored.iter().flat_map(|(stored, _)| {
            let areas = stored.position.scan().into_iter().flat_map(|scan| &scan.owned);
            areas.map(|area| &area.config).chain([&stored.config])
        });
        let formers = self.ledger.former.iter().chain(&ledger.former).map(|former| &former.config);
        configs.retain(&stored.chain(formers).chain([&self.config]).collect::<Vec<_>>());
        if configs != self.configs {
            self.configs = configs;
            self.due_records.insert(Record::Configs);
        }
        self.set_ledger(ledger);
    }

    /// Continues at the stored position.
    fn resume(&mut self) {
        if let Position::First(scan) | Position::Resync(scan) = &mut self.position {
            scan.owned = vec![Area { config: self.config.clone(), below: None }];
            let began_at =
                if scan.cursor.is_none() { self.foreign.newest } else { self.foreign.checked_through };
            self.begin_review(began_at);
        }
    }

    /// Starts a scan with the current configuration, all of whose keys belong to the mirror from now on.
    pub(super) fn begin_scan(&mut self, why: &'static str, approval: Option<Approval>) {
        let is_first = matches!(self.position, Position::First(_));
        self.stats.scans += u64::from(!is_first);
        self.scan_start = (why, self.stats);
        self.scan.forget();
        self.counts = Counts::default();
        self.drop_waiting();
        let began = self.counter() + 1;
        let mut scan = match (self.position.scan(), approval) {
            (_, Some(approval)) => {
                self.approved_through = self.approved_through.max(approval.through);
                self.set_ledger(Ledger {
                    approval: Some(Approval { scan: began, ..approval }),
                    ..self.ledger.clone()
                });
                Scan { approved: approval.covers == Covers::All, ..Scan::new(began) }
            }
            (Some(scan), None) => {
                // An approval covers only the keys that its plan has counted.
                let is_same_config =
                    self.stored.as_ref().is_some_and(|(stored, _)| stored.config.is(&self.settings.config));
                let approved = scan.approved && (is_same_config || self.ledger.approval.is_some());
                Scan { deleted: scan.deleted, approved, ..Scan::new(scan.began) }
            }
            (None, None) => Scan::new(began),
        };
        scan.owned = vec![Area { config: self.config.clone(), below: None }];
        self.position = if is_first { Position::First(scan) } else { Position::Resync(scan) };
        self.begin_review(self.foreign.newest);
    }
}

/// The key `site` of the source or the target before the first switchover.
fn first_site(role: SiteRole, term: u64, peer: ClusterId, handled_active: String) -> SiteRecord {
    SiteRecord::new(term, role, peer.to_string(), handled_active)
}

fn site_problem(
    source: Option<&SiteRecord>,
    target: Option<&SiteRecord>,
    unreadable: bool,
) -> Option<SiteConflict> {
    match (source, target) {
        (Some(source), Some(target)) if source.term != target.term => {
            Some(SiteConflict::Terms { source_term: source.term, target_term: target.term })
        }
        (_, Some(SiteRecord { role: SiteRole::Active, term, .. })) => {
            Some(SiteConflict::TargetIsActive(*term))
        }
        (Some(SiteRecord { role: SiteRole::Follower, term, .. }), _) => {
            Some(SiteConflict::SourceIsFollower(*term))
        }
        (None, Some(target)) if unreadable => Some(SiteConflict::SourceKeyDenied(target.term)),
        (None, Some(target)) => Some(SiteConflict::SourceKeyMissing(target.term)),
        (Some(source), None) => Some(SiteConflict::TargetKeyMissing(source.term)),
        (None, None) | (Some(_), Some(_)) => None,
    }
}
