//! Reads and writes for an EtcdRestore. `quorate_plan::restore` decides.

mod observe;
mod reconcile;
