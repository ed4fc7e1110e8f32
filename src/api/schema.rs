//! The CRDs as they are installed.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;

/// All CRDs of Quorate.
pub fn all_crds() -> Vec<CustomResourceDefinition> {
    [super::cluster::definition(), super::replacement::definition(), super::mirror::definition()]
        .into_iter()
        .chain(super::backup::definitions())
        .chain([super::restore::definition()])
        .collect()
}
