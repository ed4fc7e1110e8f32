//! What a switchover does about leases, and about the locks and elections that clients build on them.
//!
//! A client believes that it holds a lock until it fails to renew its lease. The fence alone does not end that belief: etcd checks
//! a renewal only against the keys that the lease has now, so a lease whose keys were moved can be renewed for ever.
//!
//! - **Invariant (L1), one holder:** after a planned switchover no two clients believe that they hold one lock. With `Strip` the old
//!   site's leases are revoked before the new site's copies begin to expire ([`sessions`]). With `Recreate` the fence denies their
//!   renewal, and the copies live longer than a client waits for that ([`copies`]).
//! - **Invariant (L2), no early expiry:** no key expires at the new site before it would have at the old one. With `Strip` a key gets
//!   the whole TTL of its class. In a switchover it gets the time that was left, unless it is a contender ([`sessions`]). The
//!   readiness check names the keys that `Skip` leaves out, and the cases in which L1 does not hold ([`warnings`]).
//! - **Invariant (L3), the order stays:** the holder and the waiters of a lock keep their order, and no two of them have the same
//!   `create_revision`, which would make both owners ([`queues`], [`order`]).
//! - **Invariant (L4), no key lives for ever:** the copies of leased keys expire once their site is no follower, also if the old
//!   site's leases cannot be revoked.
//! - **Invariant (L5), other keys stay:** only a lease without keys is revoked.

pub(crate) mod copies;
pub mod listing;
pub(crate) mod order;
pub mod queues;
pub mod sessions;
pub mod warnings;
