//! Decides about the EtcdUsers of one cluster: what each is granted ([`consent`]), how etcd gets there ([`changes`]), what its Secret
//! holds ([`secret`]), how much it stores ([`usage`]), and its [`status`].
//!
//! # Invariants
//!
//! - U-1: a permission is granted only within the consent of the cluster's owner, and never on Quorate's own keys.
//! - U-2: a user or role is changed only if etcd has its marker: an empty role that is added first, while neither exists, and deleted
//!   last. It is part of every backup, so a restore cannot bring back a deleted user for good.
//! - U-3: a certificate is issued only for a user that was seen with its marker, in the cluster of the present ID.
//! - U-4: no permission to write is granted on keys that a mirror has fenced. The fences are read after the roles, and again after the
//!   changes.
//! - U-5: nothing changes in etcd during a handover, because the guests' EtcdCluster may have EtcdUsers, too.
//! - U-8: a cluster that begins with auth has no member in its Service before auth is on and its users match their specs. In the data
//!   of a backup they have neither role nor password until then. A user whose own objects cannot be written has no access, and is not waited for.
//! - U-12: while etcd does not enforce permissions ([`enforcement`]), no EtcdUser is Ready, and one that etcd does not have yet gets no
//!   credentials, unless the cluster's owner has announced a migration.
//!
//! U-6 and U-7, on revoked certificates, are in [`crate::tls::revocation`].

pub mod changes;
pub mod consent;
pub mod enforcement;
pub mod secret;
pub mod status;
pub mod usage;
