//! The mirror's own keys in etcd: `checkpoint`, `owner`, `site`, `opening` and `refused` under `/__quorate/mirror/<id>/`,
//! and the key `claims` beside these directories, which all mirrors share. Each value is one line of JSON.
//!
//! The checkpoint is written in the transaction that writes the data, so a target that is restored from a backup has
//! the checkpoint of its data. The value ends with a checksum: the mirror does not continue from an edited checkpoint.

use std::collections::BTreeMap;

use quorate_etcd::ClusterId;
use serde::{Deserialize, Serialize};

use super::configs::{Configs, StoredConfig};
use super::hex;
use super::json::{Unreadable, short_digest, to_json};
use super::ledger::Ledger;
use super::origin::Origin;
use crate::config::InitialSyncPolicy;
use crate::text;

/// Identifies the source and its history. A restored etcd keeps its cluster ID, and can even have the same raft term;
/// only its applied index is lower. So all three are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SourceIdentity {
    /// Cluster ID.
    #[serde(with = "hex")]
    pub cluster: ClusterId,
    /// Raft term at the last status.
    pub term: u64,
    /// Applied raft index at the last status; 0 if etcd reports it only to root.
    pub applied: u64,
}

/// Progress of a mirror.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "CheckpointFields", into = "CheckpointFields")]
pub struct Checkpoint {
    /// Increases with every write, so that no two checkpoints are equal.
    pub counter: u64,
    /// What the target has.
    pub position: Position,
    /// Absent during a scan, and in formats 1 to 5.
    pub last_change: Option<LastChange>,
    /// The source that the revisions belong to.
    pub source: SourceIdentity,
    /// Mapping of the keys.
    pub config: StoredConfig,
    /// What the first sync may change; kept until it has ended.
    pub policy: InitialSyncPolicy,
    /// Revision of the target up to which the ledger has all writes of other clients; 0 if that was never checked.
    pub checked_through: i64,
}

/// The stored form of a checkpoint.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct CheckpointFields {
    counter: u64,
    position: PositionFields,
    source: SourceIdentity,
    config: StoredConfig,
    policy: InitialSyncPolicy,
    #[serde(default, skip_serializing_if = "is_zero")]
    looked: i64,
}

/// The position of a stream is the only place where the other agent of a pair accepts new fields if it still has format 5.
#[derive(Serialize, Deserialize)]
struct PositionFields {
    #[serde(flatten)]
    position: Position,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    last: Option<LastChange>,
}

impl From<CheckpointFields> for Checkpoint {
    fn from(
        CheckpointFields { counter, position, source, config, policy, looked }: CheckpointFields,
    ) -> Self {
        let PositionFields { position, last } = position;
        Self { counter, position, last_change: last, source, config, policy, checked_through: looked }
    }
}

impl From<Checkpoint> for CheckpointFields {
    fn from(checkpoint: Checkpoint) -> Self {
        let Checkpoint { counter, position, last_change, source, config, policy, checked_through } =
            checkpoint;
        let position = PositionFields { position, last: last_change };
        Self { counter, position, source, config, policy, looked: checked_through }
    }
}

/// The newest change of the source that the target is known to have. A source that has lost history no longer has it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastChange {
    /// Revision of the change; 0 if the source had no mirrored key.
    #[serde(rename = "at")]
    pub revision: i64,
    /// Checksum of its key and value.
    pub crc: u32,
    /// The revision at which a scan ended, if no change was copied since. A scan does not see deletes before that.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub scanned: i64,
}

impl LastChange {
    /// A put of `value`, or a delete.
    pub fn of(revision: i64, key: &[u8], value: Option<&[u8]>) -> Self {
        let of_key = crc32c::crc32c(key);
        let crc = value.map_or(!of_key, |value| crc32c::crc32c_append(of_key, value));
        Self { revision, crc, scanned: 0 }
    }
}

/// What the target has of the mirrored keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "phase", rename_all = "lowercase")]
pub enum Position {
    /// The target equals the source at `revision`. With an `offset` it equals the revision before, plus the first
    /// `offset` changes of `revision` in the order of their target keys.
    Stream {
        /// Revision of the source.
        revision: i64,
        /// Not 0 only within a revision that is too large for one transaction.
        #[serde(default)]
        offset: usize,
    },
    /// The first scan has not ended yet.
    First(Scan),
    /// A later scan.
    Resync(Scan),
}

/// A scan of both sides, page by page. Before `cursor`, the target's keys equal the source at `revision`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scan {
    /// The first source key that is not done; absent at the beginning.
    #[serde(with = "text::key")]
    pub cursor: Option<Vec<u8>>,
    /// Revision of the source; 0 at the beginning.
    pub revision: i64,
    /// Parts of the target that belong to the mirror. All other keys are compared before the first write.
    pub owned: Vec<Area>,
    /// Target revisions in which this scan added keys outside `owned` and after its cursor. Only formats 1 to 5 did that.
    pub written: Vec<i64>,
    /// The checkpoint's counter when the scan began: an approval applies to this scan only.
    pub began: u64,
    /// Number of keys that the scan has deleted in the parts that the mirror owns.
    pub deleted: u64,
    /// Whether a user has approved the scan's deletes.
    pub approved: bool,
}

/// Keys that the mirror has made equal to the source before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Area {
    /// Mapping of the keys.
    pub config: StoredConfig,
    /// End of the area, as a source key; absent: all keys.
    #[serde(with = "text::key")]
    pub below: Option<Vec<u8>>,
}

/// The agent that may write to the target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Owner {
    /// Unique name of one run of one process.
    pub epoch: String,
    /// What the owner does.
    pub role: Role,
}

/// What the owner of a target does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// An agent copies into the target.
    Agent,
    /// The target was promoted, and no agent copies into it.
    Promoted,
}

/// Term of a pair before its first switchover.
pub(crate) const FIRST_TERM: u64 = 1;

/// Value of the key `site`: a site's role in a pair.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SiteRecord {
    /// Increases with every switchover, failover and realignment.
    pub term: u64,
    /// Whether the site is active or follows.
    pub role: SiteRole,
    /// Cluster ID of the other site.
    #[serde(default)]
    pub peer: String,
    /// The `active` of the configuration when this record was written.
    #[serde(default)]
    pub handled_active: String,
    /// The term in which the site was promoted, if it has gone on to a later term without its follower.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active_since: Option<u64>,
    /// Revision of the active site when this site began to follow it. The checkpoint has no revision until the first scan begins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_revision: Option<i64>,
    /// Set by a switchover's promotion: up to this revision no other client had changed a mirrored key of this site. It is
    /// removed once the revisions between it and the promotion, if there are any, are found free of such changes, too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unchecked_after: Option<i64>,
    /// Whether the site is to be fenced as long as it follows. Formats 1 to 5 fence only in a switchover.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_only: bool,
}

impl SiteRecord {
    pub fn new(term: u64, role: SiteRole, peer: String, handled_active: String) -> Self {
        Self {
            term,
            role,
            peer,
            handled_active,
            active_since: None,
            peer_revision: None,
            unchecked_after: None,
            read_only: role == SiteRole::Follower,
        }
    }

    /// The term in which an active site stopped following.
    pub(crate) fn promoted_in(&self) -> u64 {
        self.active_since.unwrap_or(self.term)
    }
}

/// Value of the key `opening`: the site has become active, and its writers have not been let in yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Opening {
    pub term: u64,
    /// The revision to which the site must first be raised and compacted; 0 if only its lock queues must be put in order
    /// first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub above: Option<i64>,
}

/// Value of the key `refused`: for each term, the highest attempt of a `givesUp` that was refused.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusals(BTreeMap<u64, u32>);

impl Refusals {
    /// Limit of the terms that are kept. Earlier ones have long ended, so a `givesUp` that names them has no effect anyway.
    const MAX_KEPT_TERMS: usize = 256;

    /// The highest attempt that was refused in this term; 0 if none was.
    pub fn of(&self, term: u64) -> u32 {
        self.0.get(&term).copied().unwrap_or(0)
    }

    pub fn add(&mut self, term: u64, attempt: u32) {
        self.0.insert(term, attempt.max(self.of(term)));
        if self.0.len() > Self::MAX_KEPT_TERMS {
            self.0.pop_first();
        }
    }
}

/// Role of a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SiteRole {
    /// Clients write to this site.
    Active,
    /// This site follows the active one.
    Follower,
}

/// Claims of all mirrors into a target, by mirror ID.
pub type Claims = BTreeMap<String, Claim>;

/// The part of the target that one mirror writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Claim {
    /// Prefixes in the target.
    pub prefixes: Vec<String>,
    /// Cluster ID of the mirror's source.
    #[serde(with = "hex")]
    pub source: ClusterId,
    /// Where the mirror's keys originally come from.
    #[serde(default)]
    pub origins: Vec<Origin>,
}

/// Separates the value from its checksum.
const SUM_SEPARATOR: &str = ",\"sum\":\"";
/// Hex digits of the checksum: four bytes are enough to detect edits by hand.
const SUM_DIGITS: usize = 8;

impl Checkpoint {
    /// The stored value.
    pub fn text(&self) -> Vec<u8> {
        self.with_sum("")
    }

    /// The stored value of a withdrawal, which must differ from that of its transaction even if all fields are equal. The
    /// difference is a space before the checksum, because the format of 0.1.0 (format 1) allows no unknown field.
    pub(crate) fn withdrawal_text(&self) -> Vec<u8> {
        self.with_sum(" ")
    }

    fn with_sum(&self, padding: &str) -> Vec<u8> {
        let json = to_json(self);
        let body = format!("{}{padding}", json.strip_suffix('}').unwrap_or(&json));
        format!("{body}{SUM_SEPARATOR}{}\"}}", short_digest(&body, SUM_DIGITS)).into_bytes()
    }

    /// Parses a stored value.
    pub fn parse(value: &[u8]) -> Result<Self, Unreadable> {
        let text = std::str::from_utf8(value).map_err(|_| Unreadable::Form("it is not UTF-8".to_owned()))?;
        let (body, sum) = text.rsplit_once(SUM_SEPARATOR).ok_or(Unreadable::Sum)?;
        if sum.strip_suffix("\"}") != Some(&short_digest(body, SUM_DIGITS)) {
            return Err(Unreadable::Sum);
        }
        serde_json::from_str(&format!("{body}}}")).map_err(|error| Unreadable::Form(error.to_string()))
    }
}

impl Scan {
    /// A scan at its beginning.
    pub fn new(began: u64) -> Self {
        Self {
            cursor: None,
            revision: 0,
            owned: Vec::new(),
            written: Vec::new(),
            began,
            deleted: 0,
            approved: false,
        }
    }
}

impl Position {
    /// The current scan, if any.
    pub fn scan(&self) -> Option<&Scan> {
        match self {
            Self::First(scan) | Self::Resync(scan) => Some(scan),
            Self::Stream { .. } => None,
        }
    }

    /// The revision of the position.
    pub fn revision(&self) -> i64 {
        match self {
            Self::Stream { revision, .. } => *revision,
            Self::First(scan) | Self::Resync(scan) => scan.revision,
        }
    }

    /// The last revision that the target has completely; 0 during a scan, because then the target equals no revision.
    pub fn whole(&self) -> i64 {
        match self {
            Self::Stream { revision, offset: 0 } => *revision,
            Self::Stream { revision, .. } => *revision - 1,
            Self::First(_) | Self::Resync(_) => 0,
        }
    }

    /// The last revision whose changes are no longer needed.
    pub fn known(&self) -> i64 {
        self.scan().map_or_else(|| self.whole(), |scan| scan.revision)
    }

    /// Name of the phase.
    pub fn phase(&self) -> &'static str {
        match self {
            Self::Stream { .. } => "stream",
            Self::First(_) => "first",
            Self::Resync(_) => "resync",
        }
    }
}

macro_rules! one_line {
    ($type:ty) => {
        impl $type {
            /// The stored value.
            pub fn text(&self) -> Vec<u8> {
                to_json(self).into_bytes()
            }

            /// Parses a stored value.
            pub fn parse(value: &[u8]) -> Result<Self, Unreadable> {
                serde_json::from_slice(value).map_err(|error| Unreadable::Form(error.to_string()))
            }
        }
    };
}
one_line!(Owner);
one_line!(SiteRecord);
one_line!(Opening);
one_line!(Refusals);
one_line!(Ledger);
one_line!(Configs);

/// The stored value of the key `claims`.
pub(crate) fn claims_text(claims: &Claims) -> Vec<u8> {
    to_json(claims).into_bytes()
}

/// Parses the key `claims`.
pub fn parse_claims(value: &[u8]) -> Result<Claims, Unreadable> {
    serde_json::from_slice(value).map_err(|error| Unreadable::Form(error.to_string()))
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde gives a reference")]
fn is_zero(revision: &i64) -> bool {
    *revision == 0
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::config::Config;

    fn checkpoint(position: Position) -> Checkpoint {
        let source = SourceIdentity { cluster: ClusterId(0x6ff7_ad02_6669_1698), term: 3, applied: 156 };
        let config = StoredConfig::of(&Config::whole());
        Checkpoint {
            counter: 7,
            position,
            last_change: None,
            source,
            config,
            policy: InitialSyncPolicy::default(),
            checked_through: 0,
        }
    }

    #[test]
    fn a_checkpoint_is_a_line_that_a_person_can_read() {
        let text = checkpoint(Position::Stream { revision: 3_020_127, offset: 0 }).text();
        expect![[r#"{"counter":7,"position":{"phase":"stream","revision":3020127,"offset":0},"source":{"cluster":"6ff7ad0266691698","term":3,"applied":156},"config":{"mappings":[{"source":"","target":""}],"ignore":[],"ignoreAt":"source","leases":"strip"},"policy":{"overwrite":false,"prune":false},"sum":"e3233a65"}"#]]
            .assert_eq(&String::from_utf8(text).unwrap());
    }

    #[test]
    fn every_checkpoint_comes_back() {
        let area = Area { config: StoredConfig::Hash("ab".to_owned()), below: None };
        let cursor = Some(b"/a\xff".to_vec());
        let scan = Scan { cursor, revision: 9, owned: vec![area], written: vec![4], ..Scan::new(3) };
        for position in [
            Position::Stream { revision: 1, offset: 2 },
            Position::First(scan.clone()),
            Position::Resync(Scan { cursor: None, ..scan }),
        ] {
            let last_change = Some(LastChange::of(1, b"k", None));
            let checkpoint = Checkpoint { checked_through: 77, last_change, ..checkpoint(position) };
            assert_ne!(checkpoint.withdrawal_text(), checkpoint.text());
            assert_eq!(Checkpoint::parse(&checkpoint.withdrawal_text()).as_ref(), Ok(&checkpoint));
            assert_eq!(Checkpoint::parse(&checkpoint.text()), Ok(checkpoint));
        }
    }

    #[test]
    fn an_edited_checkpoint_is_found() {
        let text =
            String::from_utf8(checkpoint(Position::Stream { revision: 12, offset: 0 }).text()).unwrap();
        let edited = text.replace("\"revision\":12", "\"revision\":11");
        assert_eq!(Checkpoint::parse(edited.as_bytes()), Err(Unreadable::Sum));
        for garbage in ["", "{}", "12", "\u{fffd}", &text[1..], &text[..text.len() - 3]] {
            assert!(Checkpoint::parse(garbage.as_bytes()).is_err(), "{garbage}");
        }
    }

    #[test]
    fn a_site_that_lacks_what_is_optional_is_read() {
        let site = SiteRecord::parse(br#"{"term":2,"role":"active"}"#).unwrap();
        assert_eq!((site.term, site.role, site.peer.as_str()), (2, SiteRole::Active, ""));
        assert!(Owner::parse(br#"{"epoch":"a","role":"king"}"#).is_err());
    }
}
