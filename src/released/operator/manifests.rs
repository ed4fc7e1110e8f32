//! The modules of `quorate::operator` that make manifests.

pub mod manifest { pub use quorate_plan::manifests::common::{NO_LINKERD, NO_MESH, USER, controller, digest, fingerprint, is_as_sealed,
    is_controlled_by, judged, labels, name_of, owner, run_as, says_all, sealed, secrets}; }
pub mod manifests {
    pub use quorate_plan::manifests::{labels, metadata, owner, says_all};
    pub mod affinity { pub use quorate_plan::manifests::affinity::{admits, chooses_nodes}; }
    pub mod guard { pub use quorate_plan::manifests::guard::{PROGRAM, mounted}; }
    pub mod network { pub use quorate_plan::manifests::network::{Budget, all}; }
    pub mod pod { pub use quorate_plan::manifests::pod::{PodIdentity, PodIdentity as Member, pod, role_labels, template_hash}; }
    pub mod restore { pub use quorate_plan::manifests::restore::{CONTAINER, SURVIVOR, read_only}; }
    pub mod trial { pub use quorate_plan::manifests::trial::{trial, with_resources_of_member}; }
    pub mod volume { pub use quorate_plan::manifests::volume::{Special, VolumeRecord, VolumeRecord as Known, is_owned, record, volume}; }
}
pub mod snapshots { pub use quorate_plan::manifests::backup_store::{StoreAccess, StoreAccess as Access, access, gather, identify, literal,
    mark, variable, words}; }
