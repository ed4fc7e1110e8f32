//! EtcdRestore: a drill of the backup, then an order to the cluster (`RestoreOrder`), which does the rest.
//!
//! | phase | seen | next |
//! |---|---|---|
//! | Checking | anything wrong | Rejected |
//! | Checking | etcd serves the backup in a Pod of its own | `status.backup` says which one it was; Stopping, or Checked without `givesUp` |
//! | Stopping | no order, or members have Pods | the order `Stop`; Failed after ten minutes |
//! | Stopping | no member has a Pod | the order `Start`; Restoring |
//! | Restoring | the order has failed, and the cluster has its former ID | Failed |
//! | Restoring | the cluster has begun anew for this object, has a new ID and serves | Complete |
//!
//! **Invariants:**
//! - The cluster gets no order before `status.backup` is stored, and every order names exactly that backup.
//! - An order is written only on the EtcdCluster as it was read, and never over that of another EtcdRestore that runs.
//! - Complete, Checked, Rejected and Failed are final.
//! - Each step follows from what is read anew, so a lost order is written again, and a crash loses nothing.

mod observe;
mod plan;
mod reconcile;
mod status;

#[cfg(test)]
mod tests;
