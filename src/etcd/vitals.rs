//! How fast the members are, measured at the same time, and which of them is slow.
//!
//! A member is slow only in comparison with all others, so a cause that they share makes none slow.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::metrics::Requests;

/// A member is slow if it takes this many times as long as each of the others.
const SLOWNESS_FACTOR: u32 = 5;
/// A member whose times are shorter is never slow. etcd's manual asks for syncs of 10 ms.
pub const MIN_SLOW_LATENCY: Duration = Duration::from_millis(50);
/// A member that gets more than a quarter of a core is slow because of its load, which would follow the leadership and the clients.
const STARVED_MILLICORES: u64 = 250;
/// This many samples in a row must agree.
pub const REQUIRED_SAMPLES: usize = 3;
/// From this latency on clients begin to fail, since a write takes several times as long. One sample less is then enough.
pub const SEVERE_LATENCY: Duration = Duration::from_millis(400);
/// The size of the read by which the operator checks a member. The operator's other routine requests are empty.
const CHECK_BYTES: u64 = 5;

/// The mean times of one member during about two seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Vitals {
    /// The time to open a connection. The kernel answers that, so it shows the network alone.
    pub connect: Duration,
    /// The time for the process to answer a request that needs neither the disk nor a lock.
    pub answer: Duration,
    /// The time to sync the log; `None` if the metrics lack it.
    pub sync: Option<Duration>,
    pub millicores: Option<u64>,
    /// Whether the member makes a backup, a hash or a defragmentation, or transfers its database.
    pub is_occupied: bool,
    /// The request counters at the beginning and at the end; `None` if the metrics lack them.
    pub requests: Option<(Requests, Requests)>,
}

/// The vitals of the members that could be reached, by name.
pub type Sample = BTreeMap<String, Vitals>;

/// What makes a member slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bottleneck {
    Disk,
    /// The node gives the member too little CPU.
    Cpu,
    /// The member uses all the CPU that its limit allows.
    CpuLimit,
    Network,
}

/// A slow member, with its time and the longest of the others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slow {
    pub member: String,
    pub bottleneck: Bottleneck,
    pub own: Duration,
    pub others: Duration,
}

/// What a member may use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    pub millicores: Option<u64>,
    pub memory_bytes: Option<u64>,
    /// The interval of etcd's heartbeats, which its users set to the longest round trip that they expect.
    pub heartbeat: Duration,
}

/// The limits of etcd's container in a Pod.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PodLimits {
    pub millicores: Option<u64>,
    pub memory_bytes: Option<u64>,
}

/// The limits of all members. A LimitRange, a VerticalPodAutoscaler or a policy may give a Pod other limits than the spec has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberLimits {
    pub spec: Limits,
    pub pods: BTreeMap<String, PodLimits>,
}

impl MemberLimits {
    /// The limits of the member's Pod, or of the spec if the Pod is unknown.
    pub fn of(&self, member: &str) -> Limits {
        self.pods.get(member).map_or(self.spec, |pod| Limits {
            millicores: pod.millicores,
            memory_bytes: pod.memory_bytes,
            ..self.spec
        })
    }
}

/// The conclusions from the last samples.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Examination {
    /// The member that was slow in all samples.
    pub slow: Option<Slow>,
    /// The members that were measured in all samples, and slow in none.
    pub fast: BTreeSet<String>,
    /// The members that are known to have had no client but the operator.
    pub without_clients: BTreeSet<String>,
    /// The members that are close to their memory limit.
    pub short_of_memory: BTreeSet<String>,
    /// The members that have copied the leader's database several times of late, without a restart.
    pub keeps_copying: BTreeSet<String>,
}

impl Examination {
    #[must_use]
    pub fn is_slow(&self, member: &str) -> bool {
        self.slow.as_ref().is_some_and(|slow| slow.member == member)
    }

    /// Draws the conclusions from the last [`REQUIRED_SAMPLES`] samples. Fewer prove nothing, unless they show [`SEVERE_LATENCY`].
    pub fn judge(&mut self, samples: &[Sample], limits: &MemberLimits) {
        let last = |count: usize| samples.get(samples.len().checked_sub(count)?..);
        let is_severe =
            |sample: &Sample| find_slow_member(sample, limits).is_some_and(|slow| slow.own >= SEVERE_LATENCY);
        let last = last(REQUIRED_SAMPLES - 1)
            .filter(|last| last.iter().all(is_severe))
            .or(last(REQUIRED_SAMPLES))
            .unwrap_or_default();
        let slow_per_sample: Vec<Option<Slow>> =
            last.iter().map(|sample| find_slow_member(sample, limits)).collect();
        let is_member =
            |name: &str, slow: &Option<Slow>| slow.as_ref().is_some_and(|slow| slow.member == name);
        self.slow = slow_per_sample
            .last()
            .cloned()
            .flatten()
            .filter(|last| slow_per_sample.iter().all(|one| is_member(&last.member, one)));
        let is_measured = |name: &str, sample: &Sample| {
            sample.len() > 1 && sample.get(name).is_some_and(|own| own.sync.is_some() && !own.is_occupied)
        };
        let is_fast = |name: &&String| {
            last.iter().all(|sample| is_measured(name, sample))
                && !slow_per_sample.iter().any(|one| is_member(name, one))
        };
        self.fast = last.iter().flat_map(Sample::keys).filter(is_fast).cloned().collect();
        let names = samples.last().into_iter().flat_map(Sample::keys);
        self.without_clients =
            names.filter(|name| has_clients(samples, name) == Some(false)).cloned().collect();
    }

    /// Updates `short_of_memory` from the bytes that a member's Go runtime holds. The warning ends at a lower level than it begins, so
    /// that it does not come and go.
    pub fn update_memory_warning(&mut self, member: &str, bytes: u64, limit: u64) {
        if is_near_limit(bytes, limit) {
            self.short_of_memory.insert(member.to_owned());
        } else if bytes <= limit / 5 * 4 {
            self.short_of_memory.remove(member);
        }
    }
}

/// Whether a Go runtime that holds this many bytes is short of memory, which it is from 85 % of the limit on. Garbage may fill four
/// fifths of the limit (`GOMEMLIMIT`), but Go exceeds that only with what is in use.
pub fn is_near_limit(bytes: u64, limit: u64) -> bool {
    bytes >= limit / 20 * 17
}

/// Whether a member has had other clients than the operator during or between the samples; `None` if no sample has its counters. etcd
/// has no metric for connections, so a client that neither sends a request nor has a stream open is not seen. A slow member does not
/// delay such a client either.
fn has_clients(samples: &[Sample], member: &str) -> Option<bool> {
    let counters: Vec<_> = samples.iter().filter_map(|sample| sample.get(member)?.requests).collect();
    let ((first, _), (_, last)) = (counters.first()?, counters.last()?);
    // The operator's own watches end within a second.
    let has_streams = counters.iter().all(|(before, after)| before.open > 0 && after.open > 0);
    // The reads of other libraries than Go's differ from the operator's checks only by their size. A comparison of the revisions also
    // reads keys, but for a short time, and after a watch.
    let reads_keys = |(before, after): &(Requests, Requests)| {
        // The two counters are not read at the same instant.
        let checks = after.ranges.saturating_sub(before.ranges).saturating_add(2);
        after.watches == before.watches
            && after.received_bytes.saturating_sub(before.received_bytes) > checks.saturating_mul(CHECK_BYTES)
    };
    let has_readers = counters.len() >= REQUIRED_SAMPLES && counters.iter().all(reads_keys);
    Some(first.of_applications != last.of_applications || has_streams || has_readers)
}

/// The slow member of one sample. A slow network also delays answers, and a lack of CPU also delays syncs, hence the order.
pub fn find_slow_member(sample: &Sample, limits: &MemberLimits) -> Option<Slow> {
    let outlier = |least: Duration, time: fn(&Vitals) -> Option<Duration>| {
        let (member, vitals) = sample.iter().max_by_key(|(_, vitals)| time(vitals))?;
        let others = sample.iter().filter(|(name, _)| *name != member).map(|(_, other)| time(other));
        let own = time(vitals)?;
        let others = others.collect::<Option<Vec<_>>>()?.into_iter().max()?;
        (own >= least.max(others * SLOWNESS_FACTOR)).then_some((member, vitals, own, others))
    };
    let of = |bottleneck, (member, vitals, own, others): (&String, &Vitals, _, _)| {
        (!vitals.is_occupied).then(|| Slow { member: member.clone(), bottleneck, own, others })
    };
    if let Some(found) =
        outlier(MIN_SLOW_LATENCY.max(limits.spec.heartbeat * 3 / 2), |vitals| Some(vitals.connect))
    {
        return of(Bottleneck::Network, found);
    }
    if let Some(found @ (member, vitals, ..)) =
        outlier(MIN_SLOW_LATENCY, |vitals| Some(vitals.answer.saturating_sub(vitals.connect)))
    {
        // A member that is too slow to send its metrics uses little.
        let used = vitals.millicores.unwrap_or_default();
        return match limits.of(member).millicores {
            Some(limit) if used >= limit / 5 * 4 => of(Bottleneck::CpuLimit, found),
            Some(_) | None if used < STARVED_MILLICORES => of(Bottleneck::Cpu, found),
            Some(_) | None => None,
        };
    }
    of(Bottleneck::Disk, outlier(MIN_SLOW_LATENCY, |vitals| vitals.sync)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits =
        Limits { millicores: None, memory_bytes: None, heartbeat: Duration::from_millis(100) };

    fn of_spec(spec: Limits) -> MemberLimits {
        MemberLimits { spec, pods: BTreeMap::new() }
    }

    /// The milliseconds to connect, answer and sync, and the millicores.
    fn vitals([connect, answer, sync, millicores]: [u64; 4]) -> Vitals {
        let [connect, answer, sync] = [connect, answer, sync].map(Duration::from_millis);
        Vitals { connect, answer, sync: Some(sync), millicores: Some(millicores), ..Vitals::default() }
    }

    fn sample(a: Vitals, others: [u64; 4]) -> Sample {
        [("a", a), ("b", vitals(others)), ("c", vitals(WELL))]
            .map(|(name, one)| (name.to_owned(), one))
            .into()
    }

    const WELL: [u64; 4] = [1, 2, 3, 20];

    #[test]
    fn a_member_is_slow_only_by_a_cause_of_its_own() {
        let limited = Limits { millicores: Some(500), ..LIMITS };
        let far = Limits { heartbeat: Duration::from_millis(300), ..LIMITS };
        for (own, other, limits, wanted) in [
            (WELL, WELL, LIMITS, None),
            ([1, 2, 200, 20], WELL, LIMITS, Some(Bottleneck::Disk)),
            ([1, 2, 40, 20], WELL, LIMITS, None),
            ([1, 2, 200, 20], [1, 2, 60, 20], LIMITS, None),
            ([1, 400, 300, 20], WELL, LIMITS, Some(Bottleneck::Cpu)),
            ([1, 400, 300, 900], WELL, LIMITS, None),
            ([1, 80, 3, 490], WELL, limited, Some(Bottleneck::CpuLimit)),
            ([250, 252, 3, 20], WELL, LIMITS, Some(Bottleneck::Network)),
            ([250, 252, 3, 20], WELL, far, None),
            ([80, 82, 3, 20], WELL, LIMITS, None),
        ] {
            let found = find_slow_member(&sample(vitals(own), other), &of_spec(limits))
                .map(|slow| (slow.member, slow.bottleneck));
            assert_eq!(found, wanted.map(|wanted| ("a".to_owned(), wanted)), "{own:?} {other:?}");
        }
        let occupied = Vitals { is_occupied: true, ..vitals([1, 2, 200, 20]) };
        assert_eq!(find_slow_member(&sample(occupied, WELL), &of_spec(LIMITS)), None);
        assert_eq!(
            find_slow_member(&[("a".to_owned(), vitals([1, 2, 200, 20]))].into(), &of_spec(LIMITS)),
            None
        );
    }

    #[test]
    fn a_verdict_needs_three_samples_that_agree() {
        let [ill, well] = [[1, 2, 200, 20], WELL].map(|own| sample(vitals(own), WELL));
        let unknown = sample(Vitals { sync: None, ..vitals(WELL) }, WELL);
        let verdict = |samples: &[&Sample]| {
            let mut examination = Examination::default();
            examination.judge(&samples.iter().copied().cloned().collect::<Vec<_>>(), &of_spec(LIMITS));
            (examination.slow.is_some(), examination.fast.contains("a"))
        };
        assert_eq!(verdict(&[&well, &ill, &ill, &ill]), (true, false));
        assert_eq!(verdict(&[&ill, &well, &well, &well]), (false, true));
        let grave = sample(vitals([1, 2, 800, 20]), WELL);
        assert_eq!(verdict(&[&well, &grave, &grave]), (true, false));
        for open in [
            &[&ill, &ill][..],
            &[&grave],
            &[&ill, &grave],
            &[&well, &well],
            &[&ill, &well, &ill],
            &[&well, &unknown, &well],
        ] {
            assert_eq!(verdict(open), (false, false));
        }
    }

    #[test]
    fn a_member_is_judged_by_the_cpu_limit_of_its_own_pod() {
        let cause = |in_spec, pod: &str, millicores| {
            let pods = [(pod.to_owned(), PodLimits { millicores, memory_bytes: None })].into();
            let limits = MemberLimits { spec: Limits { millicores: in_spec, ..LIMITS }, pods };
            find_slow_member(&sample(vitals([1, 80, 3, 95]), WELL), &limits).map(|slow| slow.bottleneck)
        };
        assert_eq!(cause(None, "a", Some(100)), Some(Bottleneck::CpuLimit));
        assert_eq!(cause(None, "b", Some(100)), Some(Bottleneck::Cpu));
        assert_eq!(cause(Some(100), "a", None), Some(Bottleneck::Cpu));
    }

    #[test]
    fn a_member_has_no_clients_only_if_its_counters_show_that() {
        let checked = Requests { ranges: 4, received_bytes: 20, ..Requests::default() };
        let idle = Some((Requests::default(), checked));
        let written =
            Some((Requests { of_applications: 1, ..checked }, Requests { of_applications: 1, ..checked }));
        let watched = Some((Requests { open: 1, ..checked }, Requests { open: 1, ..checked }));
        let read = Some((Requests::default(), Requests { received_bytes: 60, ..checked }));
        let compared =
            Some((Requests::default(), Requests { watches: 1, open: 1, received_bytes: 60, ..checked }));
        for (case, counters, has_none) in [
            ("only the operator's checks", vec![idle, idle, idle], true),
            ("one reading has failed", vec![idle, None, idle], true),
            ("a comparison of the revisions", vec![compared, read, read], true),
            ("a short burst of reads", vec![read, read], true),
            ("a write between two samples", vec![idle, written], false),
            ("a quiet watch", vec![watched, watched], false),
            ("a client that only reads", vec![read, read, read], false),
            ("no metrics", vec![None, None, None], false),
        ] {
            let with = |requests| sample(Vitals { requests, ..vitals([1, 2, 800, 20]) }, WELL);
            let mut examination = Examination::default();
            examination.judge(&counters.into_iter().map(with).collect::<Vec<_>>(), &of_spec(LIMITS));
            assert_eq!(examination.without_clients.contains("a"), has_none, "{case}");
        }
    }

    #[test]
    fn a_warning_about_memory_ends_below_the_level_at_which_it_begins() {
        let mut examination = Examination::default();
        let warns = [82, 90, 82, 80].map(|bytes| {
            examination.update_memory_warning("a", bytes, 100);
            examination.short_of_memory.contains("a")
        });
        assert_eq!(warns, [false, true, true, false]);
    }
}
