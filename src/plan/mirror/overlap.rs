//! Finds conflicts between mirrors: a replication loop, two mirrors into one range, or a mirror from a cluster into itself.
//!
//! Only EtcdMirrors of this Kubernetes cluster are compared here. Agents find the mirrors of other ones by the claims
//! that the engine stores in etcd. Of two mirrors in conflict the younger one is refused, so that a mirror that works
//! continues.

use std::borrow::Borrow;

use quorate_api::reason::Reason;

use super::observed::{MirrorOutline, SiteEtcd};

/// Why a mirror must not run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Conflict {
    /// SameCluster, ClaimOverlaps or MirrorLoop.
    pub reason: Reason,
    /// What was seen, and what the user can do.
    pub message: String,
}

/// A key prefix in a cluster.
#[derive(Clone, Debug, PartialEq)]
struct Range<'a> {
    etcd: &'a SiteEtcd,
    prefix: String,
}

/// The reason why `mirror` must not run together with `others`, if there is one.
pub(crate) fn conflict(mirror: &MirrorOutline, others: &[impl Borrow<MirrorOutline>]) -> Option<Conflict> {
    let older: Vec<&MirrorOutline> = others
        .iter()
        .map(Borrow::borrow)
        .filter(|other| is_older(other, mirror) && !is_twin(other, mirror))
        .collect();
    same_cluster(mirror)
        .or_else(|| find_older_claim(mirror, &older))
        .or_else(|| same_id(mirror, &older))
        .or_else(|| replication_loop(mirror, &older))
}

fn same_cluster(mirror: &MirrorOutline) -> Option<Conflict> {
    let [first, second] = mirror.sites.as_slice() else { return None };
    is_same_etcd(first, second).then(|| Conflict {
        reason: Reason::SameCluster,
        message: format!(
            "The sites {} and {} are the same etcd cluster, which cannot follow itself. Nothing is copied. Change one \
             of them in spec.sites.",
            first.site, second.site
        ),
    })
}

/// An older mirror writes to the same range.
fn find_older_claim(mirror: &MirrorOutline, older: &[&MirrorOutline]) -> Option<Conflict> {
    let writes_same_range = |other: &&&MirrorOutline| {
        let theirs: Vec<(Range, Range)> = mapped_ranges(other);
        mapped_ranges(mirror)
            .iter()
            .any(|(_, ours)| theirs.iter().any(|(_, theirs)| ranges_overlap(ours, theirs)))
    };
    let other = older.iter().find(writes_same_range)?;
    Some(Conflict {
        reason: Reason::ClaimOverlaps,
        message: format!(
            "The EtcdMirror {}/{}, which is older, writes to the same range of keys as this one. Nothing is copied. Use \
             disjoint prefixes in spec.mappings of both, or delete one of them.",
            other.namespace, other.name
        ),
    })
}

/// An older mirror has the same ID and target: their agents would use one checkpoint, and stop each other without end.
fn same_id(mirror: &MirrorOutline, older: &[&MirrorOutline]) -> Option<Conflict> {
    let target =
        |mirror: &MirrorOutline| mirror.sites.iter().find(|etcd| etcd.site != mirror.active).cloned();
    let ours = target(mirror)?;
    let shares_checkpoint = |other: &&&MirrorOutline| {
        other.id == mirror.id && target(other).is_some_and(|theirs| is_same_etcd(&ours, &theirs))
    };
    let other = older.iter().find(shares_checkpoint)?;
    Some(Conflict {
        reason: Reason::ClaimOverlaps,
        message: format!(
            "The EtcdMirror {}/{}, which is older, has the same target and the same spec.id {}, by which the checkpoint is \
             stored there. Nothing is copied. Create this one again with another spec.id.",
            other.namespace, other.name, mirror.id
        ),
    })
}

/// Older mirrors copy the keys that this one writes back to where this one reads. So only the youngest mirror of a loop is
/// refused.
fn replication_loop(mirror: &MirrorOutline, older: &[&MirrorOutline]) -> Option<Conflict> {
    for (source, target) in mapped_ranges(mirror) {
        let mut path: Vec<&MirrorOutline> = Vec::new();
        if leads_back(&source, &target, older, &mut path) {
            let names: Vec<String> =
                path.iter().map(|other| format!("{}/{}", other.namespace, other.name)).collect();
            return Some(Conflict {
                reason: Reason::MirrorLoop,
                message: format!(
                    "Together with {} this EtcdMirror would form a replication loop: its changes would return to its own \
                     source. Nothing is copied. To switch between two sites, use one EtcdMirror and change spec.active; \
                     else use other prefixes for each direction in spec.mappings.",
                    names.join(", ")
                ),
            });
        }
    }
    None
}

/// Whether keys in the range `at` reach `goal` through other mirrors, each of which is used once at most. If so, `path` lists
/// those mirrors.
fn leads_back<'a>(
    goal: &Range,
    at: &Range,
    others: &[&'a MirrorOutline],
    path: &mut Vec<&'a MirrorOutline>,
) -> bool {
    for other in others.iter().copied() {
        if path.iter().any(|used| std::ptr::eq(*used, other)) {
            continue;
        }
        for (source, target) in mapped_ranges(other) {
            let Some(next) = target_range(at, &source, &target) else { continue };
            path.push(other);
            if ranges_overlap(&next, goal) || leads_back(goal, &next, others, path) {
                return true;
            }
            path.pop();
        }
    }
    false
}

/// Source range and target range of each mapping.
fn mapped_ranges(mirror: &MirrorOutline) -> Vec<(Range<'_>, Range<'_>)> {
    let source = mirror.sites.iter().find(|etcd| etcd.site == mirror.active);
    let target = mirror.sites.iter().find(|etcd| etcd.site != mirror.active);
    let (Some(source), Some(target)) = (source, target) else { return Vec::new() };
    if mirror.mappings.is_empty() {
        let whole = |etcd| Range { etcd, prefix: String::new() };
        return vec![(whole(source), whole(target))];
    }
    let mappings = mirror.mappings.iter().filter_map(|prefixes| {
        let range = |etcd: &'_ SiteEtcd| prefixes.get(&etcd.site).cloned();
        Some((Range { etcd: source, prefix: range(source)? }, Range { etcd: target, prefix: range(target)? }))
    });
    mappings.collect()
}

/// The range that the keys of `range` are copied to by this mapping; `None` if they are not copied.
fn target_range<'a>(range: &Range, source: &Range, target: &Range<'a>) -> Option<Range<'a>> {
    if !is_same_etcd(range.etcd, source.etcd) {
        return None;
    }
    let inside = range.prefix.strip_prefix(&source.prefix);
    let whole = source.prefix.starts_with(&range.prefix).then_some("");
    let rest = inside.or(whole)?;
    Some(Range { etcd: target.etcd, prefix: format!("{}{rest}", target.prefix) })
}

fn ranges_overlap(one: &Range, other: &Range) -> bool {
    is_same_etcd(one.etcd, other.etcd)
        && (one.prefix.starts_with(&other.prefix) || other.prefix.starts_with(&one.prefix))
}

/// Whether two sites are known to be the same etcd. Equal cluster IDs prove nothing: all etcds with default flags have one ID.
fn is_same_etcd(one: &SiteEtcd, other: &SiteEtcd) -> bool {
    let same_reference = one.cluster.is_some() && one.cluster == other.cluster;
    // A short host name leads to another etcd in each namespace.
    let ids_differ =
        one.cluster_id.is_some() && other.cluster_id.is_some() && one.cluster_id != other.cluster_id;
    same_reference || (!ids_differ && !one.endpoints.is_disjoint(&other.endpoints))
}

/// Whether two EtcdMirrors are the declarations of one pair.
fn is_twin(one: &MirrorOutline, other: &MirrorOutline) -> bool {
    let declares = |mirror: &MirrorOutline, other: &MirrorOutline| {
        mirror.agent_site.as_ref().is_some_and(|site| other.sites.iter().any(|place| place.site == *site))
    };
    one.id == other.id && one.agent_site != other.agent_site && declares(one, other) && declares(other, one)
}

fn is_older(one: &MirrorOutline, other: &MirrorOutline) -> bool {
    (one.created, &one.namespace, &one.name) < (other.created, &other.namespace, &other.name)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use jiff::Timestamp;

    use super::*;

    fn place(cluster: &str) -> SiteEtcd {
        let (cluster, endpoints) = match cluster.strip_prefix("http") {
            Some(_) => (None, BTreeSet::from([cluster.to_owned()])),
            None => (Some(("team".to_owned(), cluster.to_owned())), BTreeSet::new()),
        };
        SiteEtcd { site: String::new(), cluster, endpoints, cluster_id: None }
    }

    /// A mirror created in second `age`, from one cluster to another, with mappings such as `/a/=/b/`.
    fn pair(age: i64, from: &str, to: &str, mappings: &[&str]) -> MirrorOutline {
        let mapping = |text: &&str| {
            let (source, target) = text.split_once('=').unwrap();
            BTreeMap::from([("a".to_owned(), source.to_owned()), ("b".to_owned(), target.to_owned())])
        };
        MirrorOutline {
            namespace: "team".to_owned(),
            name: format!("m{age}"),
            created: Timestamp::from_second(age).ok(),
            id: "default".to_owned(),
            sites: vec![
                SiteEtcd { site: "a".to_owned(), ..place(from) },
                SiteEtcd { site: "b".to_owned(), ..place(to) },
            ],
            active: "a".to_owned(),
            agent_site: None,
            mappings: mappings.iter().map(mapping).collect(),
        }
    }

    fn found(pair: &MirrorOutline, others: &[MirrorOutline]) -> Option<Reason> {
        conflict(pair, others).map(|conflict| conflict.reason)
    }

    #[test]
    fn a_cluster_does_not_follow_itself() {
        assert_eq!(found(&pair(1, "main", "main", &[]), &[]), Some(Reason::SameCluster));
        assert_eq!(found(&pair(1, "http://x:1", "http://x:1", &[]), &[]), Some(Reason::SameCluster));
    }

    #[test]
    fn equal_cluster_ids_do_not_make_two_etcds_one() {
        let with_id = |mut mirror: MirrorOutline, id: &str| {
            mirror.sites.iter_mut().for_each(|site| site.cluster_id = Some(id.to_owned()));
            mirror
        };
        let seen = |age, from, to| with_id(pair(age, from, to, &[]), "424b");
        assert_eq!(found(&seen(1, "main", "http://x:1"), &[]), None);
        assert_eq!(found(&seen(2, "http://a:1", "http://b:1"), &[seen(1, "x", "y")]), None);
        assert_eq!(found(&seen(1, "main", "main"), &[]), Some(Reason::SameCluster));
        assert_eq!(found(&seen(1, "http://x:1", "http://x:1"), &[]), Some(Reason::SameCluster));
        let older = |to| [with_id(pair(1, "x", to, &[]), "1860")];
        assert_eq!(found(&seen(2, "y", "t"), &older("t")), Some(Reason::ClaimOverlaps), "t was restored");
        assert_eq!(found(&seen(2, "y", "http://etcd:1"), &older("http://etcd:1")), None, "two namespaces");
    }

    #[test]
    fn of_two_that_write_one_range_the_younger_is_refused() {
        let old = pair(1, "x", "t", &["/a/=/a/"]);
        let new = pair(2, "y", "t", &["/b/=/a/b/"]);
        assert_eq!(found(&new, std::slice::from_ref(&old)), Some(Reason::ClaimOverlaps));
        assert_eq!(found(&old, &[new]), None);
        let beside = MirrorOutline { id: "other".to_owned(), ..pair(2, "y", "t", &["/b/=/b/"]) };
        assert_eq!(found(&beside, &[old]), None, "fan-in of disjoint ranges");
    }

    #[test]
    fn of_two_with_one_id_and_one_target_the_younger_is_refused() {
        let old = pair(1, "x", "t", &["/a/=/a/"]);
        let new = pair(2, "y", "t", &["/b/=/b/"]);
        let message = conflict(&new, std::slice::from_ref(&old)).unwrap().message;
        assert!(message.contains("team/m1") && message.contains("spec.id default"), "{message}");
        assert_eq!(found(&old, &[new]), None);
        assert_eq!(found(&pair(2, "t", "z", &["/b/=/b/"]), &[old]), None, "a chain has two targets");
    }

    #[test]
    fn both_directions_at_once_are_a_circle_unless_their_ranges_are_apart() {
        let there = pair(1, "x", "y", &[]);
        assert_eq!(found(&pair(2, "y", "x", &[]), std::slice::from_ref(&there)), Some(Reason::MirrorLoop));
        // /a/k of y becomes /b/k in x, and comes back to y as /b/k, which is not copied again.
        assert_eq!(found(&pair(2, "y", "x", &["/a/=/b/"]), std::slice::from_ref(&there)), None);
        assert_eq!(
            found(&pair(2, "y", "x", &["/a/=/a/b/"]), std::slice::from_ref(&there)),
            Some(Reason::MirrorLoop)
        );
        let there = pair(1, "x", "y", &["/a/=/a/"]);
        let back = pair(2, "y", "x", &["/b/=/b/"]);
        assert_eq!(found(&back, &[there]), None);
    }

    #[test]
    fn the_two_declarations_of_a_pair_do_not_conflict() {
        let at =
            |age, site: &str| MirrorOutline { agent_site: Some(site.to_owned()), ..pair(age, "x", "y", &[]) };
        assert_eq!(found(&at(2, "b"), &[at(1, "a")]), None);
        assert_eq!(found(&MirrorOutline { active: "b".to_owned(), ..at(2, "b") }, &[at(1, "a")]), None);
        assert_eq!(found(&at(2, "a"), &[at(1, "a")]), Some(Reason::ClaimOverlaps));
        assert_eq!(found(&at(2, "a"), &[pair(1, "x", "y", &[])]), Some(Reason::ClaimOverlaps));
    }

    #[test]
    fn a_chain_is_no_circle_until_it_is_closed() {
        let chain = [pair(1, "x", "y", &["/=/"]), pair(2, "y", "z", &["/a/=/b/"])];
        assert_eq!(found(&chain[1], &chain[..1]), None);
        assert_eq!(found(&pair(3, "z", "x", &["/b/=/a/"]), &chain), Some(Reason::MirrorLoop));
        assert_eq!(found(&pair(3, "z", "x", &["/b/=/c/"]), &chain), None);
        assert_eq!(
            found(&chain[0], &[chain[1].clone(), pair(3, "z", "x", &["/b/=/a/"])]),
            None,
            "the oldest continues"
        );
        assert_eq!(
            found(&chain[1], &[chain[0].clone(), pair(3, "z", "x", &["/b/=/a/"])]),
            None,
            "and so does the second"
        );
    }

    #[test]
    fn a_mirror_whose_active_site_changed_copies_the_other_way() {
        let mut switched = pair(2, "y", "x", &[]);
        switched.active = "b".to_owned();
        let there = pair(1, "x", "y", &[]);
        assert_eq!(found(&switched, &[there]), Some(Reason::ClaimOverlaps));
    }
}
