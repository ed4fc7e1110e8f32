//! How much users and namespaces store, when that is measured, and who loses writes for it.
//!
//! etcd reports no size for a range of keys, so the keys are read. The more data there are, the longer the pause between readings.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use quorate_api::EtcdUser;
use quorate_api::access::NamespaceAccess;
use quorate_api::quantity::parse_bytes;
use quorate_api::reason::Reason;
use quorate_etcd::users::{PermissionKind, Range};

use super::changes::read_only;
use super::consent::{Refusal, Verdict};
use crate::names;

/// How often the keys are measured.
struct Pace {
    /// Shortest pause between two measurements.
    min_pause: Duration,
    /// The bytes that are read in a second on average.
    bytes_per_second: u64,
}

const USUAL_PACE: Pace = Pace { min_pause: Duration::from_mins(1), bytes_per_second: 1 << 20 };
/// The pace while a budget may have been reached, or a user cleans up.
const URGENT_PACE: Pace = Pace { min_pause: Duration::from_secs(5), bytes_per_second: 32 << 20 };
/// How long a user may write after [`names::CLEAN_UP`].
const CLEAN_UP_DURATION: SignedDuration = SignedDuration::from_mins(10);
/// The most leases whose keys are counted.
const MAX_LEASES: usize = 100_000;
/// Smaller changes of a size are not worth a status.
const MIN_REPORTED_CHANGE_BYTES: u64 = 16 << 10;
/// With so many keys on a lease, a put of a user with auth takes milliseconds in etcd's apply loop.
pub(crate) const MANY_LEASED: u64 = 1000;

/// The ranges of keys that are measured.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ranges {
    /// What each user may write, by its name.
    users: BTreeMap<String, Vec<Range>>,
    /// The prefixes and the budget of each namespace that has users and a budget.
    namespaces: BTreeMap<String, (Vec<Range>, u64)>,
}

/// The size of a set of keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    pub bytes: u64,
    /// The largest number of keys that one lease has.
    pub leased: u64,
}

/// The result of a measurement. The keys at which any range begins or ends divide the key space into parts, and each part has its
/// size under its first key.
#[derive(Clone, Debug, Default)]
pub struct Usage {
    pub ranges: Ranges,
    parts: BTreeMap<Vec<u8>, Size>,
}

/// Adds up the sizes of keys.
pub struct Meter {
    usage: Usage,
    leases: HashMap<i64, u64>,
}

impl Ranges {
    /// `verdicts` must not have been restricted by [`restrict_over_budget`] yet.
    pub fn of(consents: &[NamespaceAccess], users: &[EtcdUser], verdicts: &[Verdict]) -> Self {
        let mut ranges = Self::default();
        for (user, verdict) in users.iter().zip(verdicts).filter(|(_, verdict)| !verdict.grants.is_empty()) {
            let written = verdict.grants.iter().filter(|grant| grant.kind != PermissionKind::Read);
            ranges.users.insert(user.user_name(), written.map(|grant| grant.range.clone()).collect());
            if let Some((consent, budget)) = budget_of(consents, user) {
                let prefixes =
                    || (consent.prefixes.iter().map(|prefix| Range::prefix(prefix)).collect(), budget);
                ranges.namespaces.entry(consent.name.clone()).or_insert_with(prefixes);
            }
        }
        ranges
    }

    pub fn has_budget(&self) -> bool {
        !self.namespaces.is_empty()
    }

    pub fn has_budget_for(&self, user: &EtcdUser) -> bool {
        user.metadata.namespace.as_ref().is_some_and(|namespace| self.namespaces.contains_key(namespace))
    }

    pub fn has_other_budgets(&self, other: &Self) -> bool {
        self.namespaces != other.namespaces
    }

    fn all(&self) -> impl Iterator<Item = &Range> {
        self.users.values().chain(self.namespaces.values().map(|(ranges, _)| ranges)).flatten()
    }

    /// The prefixes that cover all ranges. None lies within another.
    pub fn prefixes(&self) -> Vec<Vec<u8>> {
        let sorted: BTreeSet<&Vec<u8>> = self.all().map(|range| &range.key).collect();
        let mut prefixes: Vec<Vec<u8>> = sorted.into_iter().cloned().collect();
        prefixes.dedup_by(|later, earlier| later.starts_with(earlier));
        prefixes
    }
}

fn budget_of<'a>(consents: &'a [NamespaceAccess], user: &EtcdUser) -> Option<(&'a NamespaceAccess, u64)> {
    let consent = consents.iter().find(|consent| Some(&consent.name) == user.metadata.namespace.as_ref())?;
    Some((consent, parse_bytes(consent.budget.as_ref()?).ok()?))
}

/// The first key after a range of one key or of a prefix.
fn range_end(range: &Range) -> Vec<u8> {
    if range.end.is_empty() { [range.key.as_slice(), &[0]].concat() } else { range.end.clone() }
}

impl Meter {
    pub fn new(ranges: Ranges) -> Self {
        let bounds = ranges.all().flat_map(|range| [range.key.clone(), range_end(range)]);
        let parts = bounds.map(|bound| (bound, Size::default())).collect();
        Self { usage: Usage { ranges, parts }, leases: HashMap::new() }
    }

    pub fn add(&mut self, key: &[u8], value_bytes: usize, lease: i64) {
        let Some((_, part)) = self.usage.parts.range_mut::<[u8], _>((Unbounded, Included(key))).next_back()
        else {
            return;
        };
        part.bytes += u64::try_from(key.len() + value_bytes).unwrap_or_default();
        if lease != 0 && (self.leases.len() < MAX_LEASES || self.leases.contains_key(&lease)) {
            let keys = self.leases.entry(lease).or_default();
            *keys += 1;
            part.leased = part.leased.max(*keys);
        }
    }

    pub fn finish(self) -> Usage {
        self.usage
    }
}

impl Usage {
    /// The size of the keys in these ranges. A key in several of them counts once.
    fn size(&self, ranges: &[Range]) -> Size {
        let mut parts = BTreeMap::new();
        for (range, end) in
            ranges.iter().map(|range| (range, range_end(range))).filter(|(range, end)| range.key < *end)
        {
            parts.extend(self.parts.range::<Vec<u8>, _>((Included(&range.key), Excluded(&end))));
        }
        let add = |all: Size, part: &Size| Size {
            bytes: all.bytes + part.bytes,
            leased: all.leased.max(part.leased),
        };
        parts.into_values().fold(Size::default(), add)
    }

    /// `None` if the user was not measured.
    pub fn of_user(&self, name: &str) -> Option<Size> {
        Some(self.size(self.ranges.users.get(name)?))
    }

    fn of_namespace(&self, name: &str) -> Option<u64> {
        Some(self.size(&self.ranges.namespaces.get(name)?.0).bytes)
    }

    /// By how many bytes each namespace is below its budget; `None` if it is above.
    fn free_bytes_by_namespace(&self) -> impl Iterator<Item = (&String, Option<u64>)> {
        self.ranges
            .namespaces
            .iter()
            .map(|(name, (ranges, budget))| (name, budget.checked_sub(self.size(ranges).bytes)))
    }

    /// Whether a status or a permission would change if these figures replaced the `reported` ones.
    pub fn is_news(&self, reported: &Self) -> bool {
        let budget_states = |usage: &Self| -> Vec<(String, [bool; 2])> {
            let each = usage.ranges.namespaces.iter().map(|(name, (ranges, budget))| {
                (
                    name.clone(),
                    [false, true].map(|was_over| is_over(usage.size(ranges).bytes, *budget, was_over)),
                )
            });
            each.collect()
        };
        let differs = |name: &String| {
            let [before, now] = [reported, self].map(|usage| usage.of_user(name).unwrap_or_default());
            has_size_changed_enough(before.bytes, now.bytes)
                || (before.leased >= MANY_LEASED) != (now.leased >= MANY_LEASED)
        };
        budget_states(self) != budget_states(reported) || self.ranges.users.keys().any(differs)
    }

    /// The pause after this measurement, while clients write. `growth` is the bytes by which etcd's database has grown since.
    /// `is_urgent` asks for the faster pace in any case.
    pub fn measurement_interval(&self, growth: u64, is_urgent: bool) -> Duration {
        let may_be_reached =
            self.free_bytes_by_namespace().any(|(_, free)| free.is_some_and(|free| growth > free));
        let Pace { min_pause, bytes_per_second } =
            if is_urgent || may_be_reached { URGENT_PACE } else { USUAL_PACE };
        min_pause.max(Duration::from_secs(
            self.parts.values().map(|part| part.bytes).sum::<u64>() / bytes_per_second,
        ))
    }
}

/// Whether a namespace counts as over its budget. It may write again only well below the budget, because each change of permissions
/// disturbs all users.
fn is_over(bytes: u64, budget: u64, was_over: bool) -> bool {
    bytes > if was_over { budget / 10 * 9 } else { budget }
}

/// Whether a size has changed enough to replace the `reported` one in a status.
pub(super) fn has_size_changed_enough(reported: u64, now: u64) -> bool {
    reported.abs_diff(now) > if reported == 0 { 0 } else { MIN_REPORTED_CHANGE_BYTES.max(reported / 10) }
}

/// Takes the permission to write from the users of each namespace that exceeds its budget. Until a namespace is measured, the statuses
/// of its users decide. Returns the earliest time at which a user that cleans up must stop.
pub fn restrict_over_budget(
    consents: &[NamespaceAccess],
    users: &[EtcdUser],
    verdicts: &mut [Verdict],
    usage: &Usage,
    now: Timestamp,
) -> Option<Timestamp> {
    let was_over = |user: &&EtcdUser| {
        user.status.as_ref().is_some_and(|status| status.reason == Some(Reason::OverBudget.to_string()))
    };
    let reported_over_budget: BTreeSet<String> =
        users.iter().filter(was_over).filter_map(EtcdUser::namespace).collect();
    let mut ends = Vec::new();
    for (user, verdict) in users.iter().zip(verdicts) {
        let Some((consent, budget_bytes)) = budget_of(consents, user) else { continue };
        let was_over = reported_over_budget.contains(&consent.name);
        let is_over = usage
            .of_namespace(&consent.name)
            .map_or(was_over, |bytes| is_over(bytes, budget_bytes, was_over));
        if !is_over || verdict.grants.iter().all(|grant| grant.kind == PermissionKind::Read) {
            continue;
        }
        let budget = consent.budget.clone().unwrap_or_default();
        verdict.refusal = Some(if let Some(until) = cleans_up_until(user, now) {
            ends.push(until);
            Refusal::CleansUp { budget, until }
        } else {
            verdict.grants = verdict.grants.iter().map(read_only).collect();
            Refusal::OverBudget { budget, user: (consent.name.clone(), user.name_any()) }
        });
    }
    ends.into_iter().min()
}

/// Until when the annotation [`names::CLEAN_UP`] lets the user write. The user's clock may be a little ahead.
fn cleans_up_until(user: &EtcdUser, now: Timestamp) -> Option<Timestamp> {
    let since: Timestamp = user.annotations().get(names::CLEAN_UP)?.trim().parse().ok()?;
    let age = now.duration_since(since);
    if -CLEAN_UP_DURATION / 2 < age && age < CLEAN_UP_DURATION {
        since.checked_add(CLEAN_UP_DURATION).ok()
    } else {
        None
    }
}
