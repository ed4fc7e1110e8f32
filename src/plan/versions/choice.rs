//! The etcd versions that spec and status have chosen. How the members' answers change them is in [`crate::versions`].

use quorate_api::cluster::{EtcdCluster, EtcdClusterStatus, VersionStatus};
use quorate_etcd::version::{InvalidVersion, Minor, Version};

use crate::observed::record::Record;

/// A value of `spec.version`, and the version that it resolves to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionChoice {
    /// The value of `spec.version`.
    pub requested: String,
    /// The version that was chosen for it.
    pub version: Version,
    /// `spec.image.digest`, which belongs to `version`.
    pub digest: Option<String>,
}

/// The etcd versions of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release {
    /// The version that new Pods run.
    pub now: VersionChoice,
    /// The lower version that the spec asks for, while the members' data may be too new for it.
    pub next: Option<VersionChoice>,
    /// The lower minor version in whose format etcd was asked, or will be asked, to store its data.
    pub downgrade: Option<Minor>,
}

fn recorded_choice(chosen: &VersionStatus) -> Option<VersionChoice> {
    let version = chosen.resolved.parse().ok()?;
    Some(VersionChoice { requested: chosen.requested.clone(), version, digest: chosen.digest.clone() })
}

impl Release {
    /// The versions of an EtcdCluster. A version that was chosen earlier is kept until `spec.version` changes.
    pub fn of(object: &EtcdCluster) -> Result<Self, InvalidVersion> {
        let status = object.status.as_ref();
        let chosen = status.and_then(|status| status.version.as_ref());
        let requested = object.spec.version.clone();
        let digest = object.spec.image.as_ref().and_then(|image| image.digest.clone());
        let downgrade = chosen.and_then(|chosen| Minor::named(chosen.downgrade.as_deref()?));
        let is_same_request = chosen.is_some_and(|chosen| chosen.requested == requested);
        let version = match chosen {
            // A version that was chosen earlier is kept even if it is below the oldest permitted patch, which applies only to a new choice.
            Some(chosen) if is_same_request => {
                chosen.resolved.parse().or_else(|()| Version::resolve(&chosen.resolved))?
            }
            Some(_) | None => Version::resolve(&requested)?,
        };
        let asked = VersionChoice { requested, version, digest };
        // Before any etcd has run, there are no data, so the spec's version applies at once.
        let has_run = |status: &EtcdClusterStatus| {
            status.cluster_id.is_some() || status.members.iter().any(|member| member.version.is_some())
        };
        // A restore in place keeps its minor version until it has ended, because the cluster may still return to its former data.
        let restores = !is_same_request && Record::of(status).discards_data();
        let former = if (restores || status.is_some_and(has_run)) && !is_same_request {
            chosen.and_then(recorded_choice)
        } else {
            None
        };
        Ok(match former.filter(|former| asked.version.minor != former.version.minor) {
            Some(former) if restores => Self { now: former, next: None, downgrade },
            Some(former) if asked.version.minor < former.version.minor => {
                Self { now: former, next: Some(asked), downgrade }
            }
            Some(_) | None => Self { now: asked, next: None, downgrade },
        })
    }

    /// The versions that the status has recorded, whatever the spec says now.
    pub(crate) fn of_status(status: &EtcdClusterStatus) -> Option<Self> {
        let chosen = status.version.as_ref()?;
        let downgrade = chosen.downgrade.as_deref().and_then(Minor::named);
        Some(Self { now: recorded_choice(chosen)?, next: None, downgrade })
    }

    /// The lowest minor version that members run, or will run next.
    pub fn lowest(&self) -> Minor {
        let next = self.next.as_ref().map(|next| next.version.minor);
        [next, self.downgrade].into_iter().flatten().fold(self.now.version.minor, Minor::min)
    }

    /// These versions as `status.version`, without taking any observation into account.
    pub fn recorded(&self) -> VersionStatus {
        let VersionChoice { requested, version, digest } = self.now.clone();
        VersionStatus {
            requested,
            resolved: version.to_string(),
            digest,
            downgrade: self.downgrade.map(|minor| minor.text().to_owned()),
            running: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn release(spec: &str, status: &serde_json::Value) -> Release {
        let object = json!({
            "apiVersion": "quorate.dev/v1alpha1",
            "kind": "EtcdCluster",
            "metadata": {"name": "main"},
            "spec": {"version": spec, "image": {"digest": "sha256:new"}},
            "status": status,
        });
        Release::of(&serde_json::from_value(object).unwrap()).unwrap()
    }

    #[test]
    fn new_pods_keep_the_present_version_until_the_data_are_ready_for_a_lower_one() {
        let runs = |version: &str| {
            json!({
                "clusterID": "1",
                "version": {"requested": &version[..3], "resolved": version, "digest": "sha256:old"},
            })
        };
        let down = release("3.6", &runs("3.7.3"));
        let VersionChoice { version, digest, .. } = down.now;
        assert_eq!((version.to_string().as_str(), digest.as_deref()), ("3.7.3", Some("sha256:old")));
        assert_eq!(down.next.map(|next| next.version.minor), Some(Minor::V3_6));
        for (spec, status) in [
            ("3.7", runs("3.6.16")),
            ("3.6.15", runs("3.6.16")),
            ("3.6", json!({"version": {"requested": "3.7", "resolved": "3.7.3"}})),
        ] {
            let release = release(spec, &status);
            assert_eq!((release.now.requested.as_str(), release.next), (spec, None));
            assert_eq!(release.now.digest.as_deref(), Some("sha256:new"));
        }
    }
}
