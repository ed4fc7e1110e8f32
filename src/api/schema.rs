//! The CRDs as they are installed.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;

/// All CRDs of Quorate.
pub fn all_crds() -> Vec<CustomResourceDefinition> {
    [crate::cluster::definition(), crate::replacement::definition(), crate::mirror::definition()]
        .into_iter()
        .chain(crate::backup::definitions())
        .chain([crate::restore::definition(), crate::user::definition()])
        .collect()
}
