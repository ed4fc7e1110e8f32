//! Reads of storage classes.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::storage::v1::StorageClass;
use kube::Api;
use quorate_api::replacement::Phase;
use quorate_plan::desired::Desired;
use quorate_plan::observed::member_volume::Volume;
use quorate_plan::observed::replacement::Replacement;

use crate::context::Context;
use crate::failure::ObserveError;
use crate::read::get;

/// What is known about the classes of the members' volumes.
#[derive(Default)]
pub(super) struct VolumeClasses {
    /// A class that does not exist, and for which a volume waits.
    pub(super) missing: Option<String>,
    pub(super) expandable: BTreeSet<String>,
}

/// Finds a storage class that does not exist, and the classes that allow expansion. They are read only while a volume is unbound
/// or too small, or the quota may grow, so that other clusters do not need the permission to read them.
pub(super) async fn read_classes_of_volumes(
    context: &Context,
    desired: &Desired,
    volumes: &BTreeMap<String, Volume>,
) -> Result<VolumeClasses, ObserveError> {
    let mut missing = None;
    let mut expandable = BTreeSet::new();
    let storage = &desired.spec.storage;
    let maintenance = &desired.spec.maintenance;
    let may_grow = maintenance.grow_quota_to.is_some() || desired.grown_quota().is_some();
    let needs_class = |volume: &&Volume| !volume.bound || volume.is_smaller_than(&storage.size) || may_grow;
    let names = volumes.values().filter(needs_class).filter_map(|volume| volume.storage_class.clone());
    let names: BTreeSet<String> = names.filter(|class| !class.is_empty()).collect();
    let api: Api<StorageClass> = Api::all(context.client.clone());
    for name in names {
        match read_storage_class(context, &api, &name).await? {
            ClassState::Missing => {
                let waits = |volume: &Volume| !volume.bound && volume.storage_class.as_ref() == Some(&name);
                if volumes.values().any(waits) {
                    missing = Some(name);
                }
            }
            ClassState::Expandable => drop(expandable.insert(name)),
            ClassState::Fixed => {}
        }
    }
    Ok(VolumeClasses { missing, expandable })
}

/// Finds storage classes that do not exist, of those that pending replacements request, and that of the spec if members should
/// move to it.
pub(super) async fn find_missing_classes(
    context: &Context,
    desired: &Desired,
    volumes: &BTreeMap<String, Volume>,
    replacements: &[Replacement],
) -> Result<BTreeSet<String>, ObserveError> {
    let waiting = replacements.iter().filter(|replacement| replacement.phase() == Phase::Pending);
    let names =
        waiting.filter_map(|replacement| replacement.spec.storage.as_ref()?.storage_class_name.clone());
    let is_any_outdated = volumes.values().any(|volume| volume.is_outdated(desired));
    let class_of_spec =
        desired.spec.storage.storage_class_name.clone().filter(|class| is_any_outdated && !class.is_empty());
    let names: BTreeSet<String> = names.chain(class_of_spec).collect();
    let api: Api<StorageClass> = Api::all(context.client.clone());
    let mut missing = BTreeSet::new();
    for name in names {
        if matches!(read_storage_class(context, &api, &name).await?, ClassState::Missing) {
            missing.insert(name);
        }
    }
    Ok(missing)
}

/// Whether a storage class exists and allows expansion.
enum ClassState {
    Missing,
    Fixed,
    Expandable,
}

/// If the operator may not read storage classes, the class counts as expandable: the apiserver refuses the expansion if
/// the class does not allow it, and the scheduler reports a class that does not exist.
async fn read_storage_class(
    context: &Context,
    api: &Api<StorageClass>,
    name: &str,
) -> Result<ClassState, ObserveError> {
    Ok(match get(context, api, name).await {
        Ok(None) => ClassState::Missing,
        Ok(Some(class)) if class.allow_volume_expansion == Some(true) => ClassState::Expandable,
        Ok(Some(_)) => ClassState::Fixed,
        Err(error) if error.is_forbidden() => ClassState::Expandable,
        Err(error) => return Err(error),
    })
}
