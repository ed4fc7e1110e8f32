//! Reports beforehand what a switchover does to leased keys, and which locks it cannot protect. This module makes no requests.

use std::collections::BTreeMap;

use quorate_report::grouped;

use super::listing::LeaseInfo;
use super::queues::{MAX_QUEUE_LENGTH, queue_of};
use crate::config::LeasePolicy;
use crate::keyspace::{Fate, Keyspace, Side};
use crate::text::shown;

/// What keeps the old site's clients from renewing their leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewals {
    /// The fence of roles denies renewals.
    Denied,
    /// Renewals succeed, because there is no fence of roles.
    Unfenced,
    /// Renewals succeed, because this release of etcd does not check their permissions.
    Unchecked,
}

/// The warnings about some of the active site's leases.
pub fn warnings_about_leases(
    policy: LeasePolicy,
    renewals: Renewals,
    leases: &[LeaseInfo],
    keyspace: &Keyspace,
) -> Vec<String> {
    let mut warnings = Vec::from_iter(describe_skipped_keys(policy, leases, keyspace));
    warnings.extend(describe_ignored_lock(leases, keyspace));
    let mut locks = BTreeMap::<&[u8], Vec<&LeaseInfo>>::new();
    for lease in leases {
        for prefix in lease.mirrored_keys(keyspace, Side::Source).filter_map(|key| queue_of(key, lease.id)) {
            locks.entry(prefix).or_default().push(lease);
        }
    }
    let unprotected = locks.iter().find_map(|(prefix, contenders)| {
        let why = why_unprotected(policy, renewals, contenders, keyspace)?;
        Some(format!(
            "The lock or election {} can have two holders after a switchover: {why}.",
            shown(prefix)
        ))
    });
    warnings.extend(unprotected);
    warnings
}

fn describe_ignored_lock(leases: &[LeaseInfo], keyspace: &Keyspace) -> Option<String> {
    let locks = leases.iter().flat_map(|lease| {
        let ignored = lease.listed_keys().iter().filter(|key| keyspace.of_source(key) == Fate::Ignored);
        ignored.filter_map(|key| queue_of(key, lease.id))
    });
    Some(format!(
        "The lock or election {} is held, but an ignore pattern keeps it from the other site, where it is free. Remove the pattern, unless each site has its own lock.",
        shown(locks.min()?)
    ))
}

fn describe_skipped_keys(policy: LeasePolicy, leases: &[LeaseInfo], keyspace: &Keyspace) -> Option<String> {
    if policy != LeasePolicy::Skip {
        return None;
    }
    let count: usize = leases.iter().map(|lease| lease.mirrored_keys(keyspace, Side::Source).count()).sum();
    // Only the first digit, so that the status does not change with every check.
    let count = count - count % 10_usize.pow(count.checked_ilog10()?);
    let keys = if count == 1 { "key" } else { "keys" };
    Some(format!(
        "At least {} {keys} with a lease would be missing after a switchover; leases: Strip copies them.",
        grouped(count)
    ))
}

fn why_unprotected(
    policy: LeasePolicy,
    renewals: Renewals,
    contenders: &[&LeaseInfo],
    keyspace: &Keyspace,
) -> Option<&'static str> {
    let has_other_keys =
        |lease: &&LeaseInfo| lease.mirrored_keys(keyspace, Side::Source).count() < lease.listed_keys().len();
    match (policy, renewals) {
        (LeasePolicy::Skip, _) => Some("with leases: Skip it is free at once. Use Strip or Recreate"),
        (LeasePolicy::Strip, _) if contenders.iter().any(has_other_keys) => Some(
            "its lease also has keys outside the mirror, so it is not revoked. Give the lock a lease of its own",
        ),
        (LeasePolicy::Recreate, Renewals::Unfenced) => Some(
            "clients that stay at the old site can renew their leases. Stop them, or use a fence of roles",
        ),
        (LeasePolicy::Recreate, Renewals::Unchecked) => {
            Some("this etcd lets fenced clients renew their leases. Upgrade it to 3.5.28, 3.6.9 or newer")
        }
        (LeasePolicy::Recreate, Renewals::Denied) if contenders.len() > MAX_QUEUE_LENGTH => {
            Some("it has too many waiters to keep their order. Stop its clients for the switchover")
        }
        (LeasePolicy::Strip, _) | (LeasePolicy::Recreate, Renewals::Denied) => None,
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::config::Config;
    use crate::switchover::leases::listing::AttachedKeys;

    fn lease(ttl: i64, keys: &[&str]) -> LeaseInfo {
        let keys = AttachedKeys::Listed(keys.iter().map(|key| key.as_bytes().to_vec()).collect());
        LeaseInfo { remaining_ttl: 1, id: 10, granted_ttl: ttl, keys }
    }

    fn said(policy: LeasePolicy, renewals: Renewals, leases: &[LeaseInfo]) -> String {
        let keyspace = Config { ignore: vec!["/local".to_owned()], ..Config::whole() }.keyspace().unwrap();
        warnings_about_leases(policy, renewals, leases, &keyspace).join("\n")
    }

    #[test]
    fn ordinary_locks_get_no_warning() {
        let leases = [lease(300, &["/lock/a"]), lease(3600, &["/local"]), lease(3600, &[])];
        assert_eq!(said(LeasePolicy::Strip, Renewals::Unfenced, &leases), "");
        assert_eq!(said(LeasePolicy::Recreate, Renewals::Denied, &leases), "");
    }

    #[test]
    fn skipped_keys_are_counted() {
        let leases = vec![lease(604_800, &["/token", "/event", "/local"]); 617];
        assert_eq!(said(LeasePolicy::Strip, Renewals::Denied, &leases), "");
        expect![
            "At least 1,000 keys with a lease would be missing after a switchover; leases: Strip copies them."
        ]
        .assert_eq(&said(LeasePolicy::Skip, Renewals::Denied, &leases));
    }

    #[test]
    fn an_ignored_lock_that_is_held_is_named() {
        let keyspace = Config { ignore: vec!["/locks/.*".to_owned()], ..Config::whole() }.keyspace().unwrap();
        let said = |key| {
            warnings_about_leases(LeasePolicy::Strip, Renewals::Denied, &[lease(10, &[key])], &keyspace)
                .concat()
        };
        assert!(said("/locks/job/a").starts_with("The lock or election /locks/job/ is held"));
        assert_eq!(said("/locks/heartbeat"), "");
    }

    #[test]
    fn each_limit_of_the_protection_of_locks_is_named() {
        let lock = || vec![lease(10, &["/lock/a"])];
        for (policy, renewals, leases, why) in [
            (LeasePolicy::Skip, Renewals::Denied, lock(), "free at once"),
            (
                LeasePolicy::Strip,
                Renewals::Denied,
                vec![lease(10, &["/lock/a", "/local"])],
                "outside the mirror",
            ),
            (LeasePolicy::Recreate, Renewals::Unfenced, lock(), "fence of roles"),
            (LeasePolicy::Recreate, Renewals::Unchecked, lock(), "3.6.9"),
            (LeasePolicy::Recreate, Renewals::Denied, vec![lease(10, &["/lock/a"]); 257], "too many waiters"),
        ] {
            let said = said(policy, renewals, &leases);
            assert!(said.contains("/lock/ can have two holders") && said.contains(why), "{said}");
        }
    }
}
