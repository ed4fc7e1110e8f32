//! The start of a run: checks the mirror's own keys in source and target, and takes over the target in one transaction.

use quorate_etcd::ClusterId;

use super::source::{baseline_of, source_mismatch};
use super::{
    Command, CountReason, Link, Machine, Mode, OwnKeys, SeenSite, SourceSample, Stage, Stop, TargetRequest,
};
use crate::config::{Config, claims_key};
use crate::engine::assembler::Assembler;
use crate::engine::resync::owned_after;
use crate::engine::transaction::{Guard, Lease, Node, OwnKey, Transaction, TxnAnswer};
use crate::stop::SiteConflict;
use crate::store::checkpoint::{
    Area, Checkpoint, FIRST_TERM, Owner, Position, Role, Scan, SiteRecord, SiteRole, SourceIdentity,
    Unreadable, short_digest,
};
use crate::text::shown;

/// Hex digits of a plan's hash: enough that no other plan is approved by chance, few enough to type.
const PLAN_DIGITS: usize = 12;

impl Machine {
    /// Handles the mirror's own keys in the target, which are read first.
    pub(super) fn accept_own_keys(&mut self, own: OwnKeys) {
        match self.checked_own_keys(&own) {
            Ok(checkpoint) => {
                self.stored = checkpoint;
                self.own = own;
            }
            Err(stop) => self.stop(*stop),
        }
    }

    fn checked_own_keys(&self, own: &OwnKeys) -> Result<Option<(Checkpoint, Vec<u8>)>, Box<Stop>> {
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
        let value = own.checkpoint.as_ref().map(|stored| stored.value.clone()).unwrap_or_default();
        Ok(checkpoint.map(|checkpoint| (checkpoint, value)))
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
        let stored = self.stored.as_ref().map(|(checkpoint, _)| checkpoint);
        let source_cluster = sample.identity.cluster;
        if source_cluster.0 == self.own.cluster {
            return self.stop(Stop::SameCluster(source_cluster));
        }
        if let Some(problem) = self.site_problem(&sample) {
            return self.stop(Stop::Site(problem));
        }
        if let Some(stop) = self.replication_loop(&sample) {
            return self.stop(stop);
        }
        if let Some(active) = self.settings.active.clone()
            && sample.site == SeenSite::Absent
            && self.own.site.is_none()
        {
            let site = first_site(SiteRole::Active, FIRST_TERM, ClusterId(self.own.cluster), active);
            // Nothing else is requested from the source until this is answered.
            self.link = Link::Up;
            return self.commands.push(Command::WriteSiteKey(site.text()));
        }
        let mismatch = stored.and_then(|stored| source_mismatch(baseline_of(stored), &sample));
        self.sample = Some(sample);
        self.link = Link::Up;
        if self.settings.mode == Mode::DryRun {
            return self.start_counting(CountReason::DryRun);
        }
        match mismatch {
            Some(why) if !self.is_approved() => self.start_counting(why),
            Some(_) => self.take_over(source_cluster),
            None => {
                self.take_over(source_cluster);
                self.watch_during_takeover();
            }
        }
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

    fn is_approved(&self) -> bool {
        self.settings.approved.as_ref() == Some(&self.plan_hash())
    }

    /// The plan's hash. An approval applies to a scan from this source, with this configuration, onto this state of the
    /// target.
    pub(super) fn plan_hash(&self) -> String {
        let source = self.sample.as_ref().map_or(ClusterId(0), |sample| sample.identity.cluster);
        let began = |stored: &Checkpoint| stored.position.scan().map_or(stored.counter, |scan| scan.began);
        let began = self.stored.as_ref().map_or(0, |(stored, _)| began(stored));
        let config = serde_json::to_string(&self.settings.config).unwrap_or_default();
        short_digest(&format!("{source} {began} {config}"), PLAN_DIGITS)
    }

    /// Takes over the target in one transaction, unless another agent has become the owner meanwhile, or another mirror
    /// has changed the claims.
    fn take_over(&mut self, source: ClusterId) {
        let claims = match self.updated_claims() {
            Ok(claims) => claims,
            Err(stop) => return self.stop(*stop),
        };
        let modified = |stored: &Option<OwnKey>| stored.as_ref().map_or(0, |stored| stored.modified);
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
        let continues = stored.config == self.settings.config && !self.settings.resync;
        if continues && matches!(stored.position, Position::Stream { .. }) {
            self.position = stored.position.clone();
            self.assembler = Assembler::new(self.position.known());
            self.open_watch();
        }
    }

    /// Drops the events of a watch that was started too early.
    fn forget_watch(&mut self) {
        self.watch_number += 1;
        self.link = Link::Down;
        self.needs_scan = false;
        self.drop_waiting();
    }

    /// The target was not taken over: read its keys again.
    pub(super) fn read_own_keys_again(&mut self) {
        self.stage = Stage::ReadingOwnKeys;
        self.forget_watch();
    }

    fn first_checkpoint(&self) -> Checkpoint {
        let source = self.sample.as_ref().map(|sample| sample.identity);
        Checkpoint {
            counter: 1,
            position: Position::First(Scan::new(1)),
            source: source.unwrap_or(SourceIdentity { cluster: ClusterId(0), term: 0, applied: 0 }),
            config: self.settings.config.clone(),
            policy: self.policy,
            checked_through: 0,
        }
    }

    pub(super) fn on_takeover_answer(&mut self, answer: &TxnAnswer) {
        let read = if answer.succeeded { answer.read().into_iter().next().flatten() } else { None };
        let Some(stored) = read else {
            // Another agent or mirror was faster.
            self.read_own_keys_again();
            self.own.cluster = 0;
            return self.ask_target(TargetRequest::ReadOwnKeys, Command::ReadOwnKeys);
        };
        if let Some(claims) = self.own.claims.as_mut().filter(|claims| claims.modified == 0) {
            claims.modified = answer.revision;
        }
        match Checkpoint::parse(&stored.value) {
            Ok(checkpoint) => self.run_from(checkpoint, stored, answer.revision),
            Err(problem) => {
                let key = shown(&self.settings.id.key("checkpoint"));
                self.stop(Stop::Unreadable { key, problem: problem.to_string() });
            }
        }
    }

    /// Continues from a checkpoint, at a revision of the target.
    pub(super) fn run_from(&mut self, checkpoint: Checkpoint, stored: OwnKey, revision: i64) {
        // A checkpoint without `checked_through` means that earlier revisions were never checked.
        let checked_through =
            if checkpoint.checked_through > 0 { checkpoint.checked_through } else { revision };
        self.foreign.begin(checked_through, revision);
        let mismatch =
            self.sample.as_ref().and_then(|sample| source_mismatch(baseline_of(&checkpoint), sample));
        self.policy = self.settings.policy.unwrap_or(checkpoint.policy);
        let config_changed = checkpoint.config != self.settings.config;
        let old_config = checkpoint.config.clone();
        let position = checkpoint.position.clone();
        let counter = checkpoint.counter;
        let checkpoint_is_unchanged = self.stored.as_ref().is_some_and(|(_, value)| *value == stored.value);
        let keeps_watch = self.link == Link::Watching && checkpoint_is_unchanged;
        if !keeps_watch {
            // The first sample may be outdated by now.
            self.forget_watch();
        }
        self.checkpoint_revision = stored.modified;
        self.stored = Some((checkpoint, stored.value));
        self.position = position;
        // Evaluated before the position changes: a plan's hash contains the checkpoint that the user has seen.
        let approved = self.is_approved();
        if !approved && let Some(why) = mismatch.clone() {
            return self.start_counting(why);
        }
        self.stage = Stage::Running;
        // The last transaction of the earlier run may have added keys that the cursor does not cover yet.
        if let Position::First(scan) | Position::Resync(scan) = &mut self.position
            && !scan.written.contains(&stored.modified)
        {
            scan.written.push(stored.modified);
        }
        if config_changed || mismatch.is_some() || self.settings.resync {
            let why = match (&mismatch, config_changed) {
                (Some(_), _) => "another source, or an older one, was approved",
                (None, true) => "mappings, patterns or leases were changed",
                (None, false) => "it was asked for",
            };
            self.begin_scan(&old_config, counter + 1, why);
        }
        self.check_leases_at_start();
        if approved && let Position::First(scan) | Position::Resync(scan) = &mut self.position {
            scan.approved = true;
        }
        if self.settings.mode == Mode::Once {
            self.goal = self.sample.as_ref().map(|sample| sample.head);
        }
        if !keeps_watch {
            let known = self.position.known();
            self.assembler = Assembler::new(known);
            // After an approved rewind, the revisions that the source has lost are no lower limit any more.
            self.highest_source_revision = if mismatch.is_some() { 0 } else { known };
            self.switches_endpoint = false;
        }
    }

    /// Starts a scan with the current configuration. `old` is the configuration of the position, and `began` the counter
    /// of the scan's first checkpoint.
    pub(super) fn begin_scan(&mut self, old: &Config, began: u64, why: &'static str) {
        self.stats.scans += 1;
        self.scan_start = (why, self.stats);
        self.scan.forget();
        self.counts = super::Counts::default();
        self.foreign.scan_begins();
        self.drop_waiting();
        // An approval covers only the keys that its plan has counted.
        let is_same_config = *old == self.settings.config;
        let restarted = |scan: &Scan| Scan {
            owned: owned_after(scan, old),
            cursor: None,
            revision: 0,
            approved: scan.approved && is_same_config,
            ..scan.clone()
        };
        self.position = match &self.position {
            Position::Stream { .. } => {
                let owned = vec![Area { config: old.clone(), below: None }];
                Position::Resync(Scan { owned, ..Scan::new(began) })
            }
            Position::First(scan) => Position::First(restarted(scan)),
            Position::Resync(scan) => Position::Resync(restarted(scan)),
        };
    }

    /// Reads both sides without writing, and then stops with the number of differences.
    pub(super) fn start_counting(&mut self, why: CountReason) {
        // If a page of a scan is the reason, the differences are counted from that page on; otherwise from the start.
        if !matches!(why, CountReason::TargetDiffers | CountReason::PruneGuard) {
            self.counts = super::Counts::default();
            self.scan.forget();
            self.position = match &self.position {
                Position::Stream { .. } => Position::Resync(Scan::new(0)),
                Position::First(_) | Position::Resync(_) => Position::First(Scan::new(0)),
            };
        }
        self.stage = Stage::Counting(why);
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
