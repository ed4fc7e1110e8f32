//! Decides about the EtcdUsers of one cluster: what each is granted ([`consent`]), how etcd gets there ([`changes`]), what its Secret
//! holds ([`secret`]), how much it stores ([`usage`]), its [`status`], and when members restart for what it has lost ([`withdrawals`]).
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
//! - U-9: a member whose Pod is older than the loss of a right to read, or than the revocation of a certificate, is restarted: etcd checks
//!   a watch only when it is created. The roll-out begins at once after a withdrawn consent or a request for a revocation, and otherwise
//!   within a day. Until it has ended, the status says so. Without auth only certificates count.
//! - U-10: such roll-outs are ten minutes apart, because each change of leader renews all leases. Tenants can start one a day by their
//!   requests, and one a day by their edits; or one in each maintenance window instead. Only U-11 does not wait.
//! - U-11: each revoked certificate is an empty role in etcd until it expires, and so is in every later backup. A cluster that starts from
//!   a backup has no member in its Service whose Pod is older than the list with these certificates.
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
pub mod withdrawals;
