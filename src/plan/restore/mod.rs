//! EtcdRestore: a restore test of the backup, then an order to the cluster (`RestoreOrder`), which does the rest.
//!
//! | phase | seen | next |
//! |---|---|---|
//! | Checking | anything wrong | Rejected |
//! | Checking | etcd serves the backup in a Pod of its own | `status.backup` says which one it was; Stopping, or Checked without `givesUp` |
//! | none | `from.survivor` names a voter with a volume, and there is no quorum | Stopping |
//! | Stopping | no order, or members have Pods | the order `Stop`; Failed after ten minutes |
//! | Stopping | no member has a Pod | the order `Start`; Restoring |
//! | Restoring | the order has failed, and the cluster has its former ID | Failed |
//! | Restoring | the cluster has begun anew for this object, has a new ID and serves | Complete |
//!
//! **Invariants:**
//! - The cluster gets no order before the check is stored (`status.backup`; for a survivor, the phase), and every order names exactly
//!   the backup or volume that was checked.
//! - An order is written only on the EtcdCluster as it was read, and never over that of another EtcdRestore that runs.
//! - Complete, Checked, Rejected and Failed are final.
//! - Each step follows from what is read anew, so a lost order is written again, and a crash loses nothing.
//!
//! A survivor may lack acknowledged writes, so with `from.survivor` also:
//! - Only the volume of a voter of this EtcdCluster is taken, and only for the cluster ID in `givesUp`.
//! - No member is stopped, and no order renewed, while a member reads with quorum: a quorum that is back has every write.
//! - The former data stay in use unless etcd has served a copy of that volume. The cluster tests this once its members have
//!   stopped, because a volume in use cannot be copied. The volume itself is only read.
//!
//! Which member is the best survivor, and whether a majority could still live, is decided by the command `recover`
//! ([`recovery`]), which reads the volumes.

pub mod plan;
pub mod pods;
pub mod recovery;
pub mod status;
