//! The kinds of objects that the operator writes.

use std::fmt::{Display, Formatter};

use kube::core::GroupVersionKind;
use quorate_api::GROUP;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ObjectKind {
    ConfigMap,
    CronJob,
    Deployment,
    EndpointSlice,
    EtcdCluster,
    EtcdMemberReplacement,
    EtcdRestore,
    Job,
    PersistentVolumeClaim,
    Pod,
    PodDisruptionBudget,
    Secret,
    Service,
}

impl ObjectKind {
    /// The value of `kind` in a manifest.
    pub fn name(self) -> &'static str {
        match self {
            Self::ConfigMap => "ConfigMap",
            Self::CronJob => "CronJob",
            Self::Deployment => "Deployment",
            Self::EndpointSlice => "EndpointSlice",
            Self::EtcdCluster => "EtcdCluster",
            Self::EtcdMemberReplacement => "EtcdMemberReplacement",
            Self::EtcdRestore => "EtcdRestore",
            Self::Job => "Job",
            Self::PersistentVolumeClaim => "PersistentVolumeClaim",
            Self::Pod => "Pod",
            Self::PodDisruptionBudget => "PodDisruptionBudget",
            Self::Secret => "Secret",
            Self::Service => "Service",
        }
    }

    pub fn gvk(self) -> GroupVersionKind {
        let (group, version) = match self {
            Self::ConfigMap | Self::PersistentVolumeClaim | Self::Pod | Self::Secret | Self::Service => {
                ("", "v1")
            }
            Self::CronJob | Self::Job => ("batch", "v1"),
            Self::Deployment => ("apps", "v1"),
            Self::EndpointSlice => ("discovery.k8s.io", "v1"),
            Self::EtcdCluster | Self::EtcdMemberReplacement | Self::EtcdRestore => (GROUP, "v1alpha1"),
            Self::PodDisruptionBudget => ("policy", "v1"),
        };
        GroupVersionKind::gvk(group, version, self.name())
    }
}

impl Display for ObjectKind {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(self.name())
    }
}
