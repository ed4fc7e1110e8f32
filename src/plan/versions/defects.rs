//! The known defects of the etcd version that a cluster runs, and the edit that fixes them.

use kube::ResourceExt;
use quorate_api::cluster::{ClusterState, EtcdCluster, EtcdClusterSpec, EtcdClusterStatus};
use quorate_etcd::defects::{Defect, describe};
use quorate_etcd::version::Version;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownDefects {
    /// The oldest version with defects that a member runs, or will run.
    pub version: Version,
    /// The version to set. Setting it does not revert an upgrade or downgrade that is under way.
    pub fixed_in: Version,
    /// The defects that matter with this cluster's settings.
    pub defects: Vec<Defect>,
    /// Whether EtcdUsers can exceed their permissions.
    pub affects_users: bool,
}

impl KnownDefects {
    pub fn of(spec: &EtcdClusterSpec, status: &EtcdClusterStatus) -> Option<Self> {
        let mut versions: Vec<&String> =
            status.members.iter().filter_map(|member| member.version.as_ref()).collect();
        // With a digest, only the members know which patch the image has.
        versions.extend(
            status.version.iter().filter(|chosen| chosen.digest.is_none()).map(|chosen| &chosen.resolved),
        );
        let has_auth = spec.has_auth(Some(status));
        let has_tenants = spec.wants_auth(Some(status)) && spec.has_tenants();
        let all = versions.into_iter().filter_map(|text| text.parse().ok()).map(|version| {
            let defects: Vec<Defect> =
                Defect::of(version).filter(|defect| has_auth || !defect.bypasses_auth()).collect();
            let affects_users = has_tenants && defects.iter().any(|defect| defect.bypasses_auth());
            let asked = Version::resolve(&spec.version).unwrap_or(version);
            Self { version, fixed_in: asked.minor.newest().max(asked), defects, affects_users }
        });
        all.filter(|known| !known.defects.is_empty()).min_by_key(|known| known.version)
    }

    /// A message about what the defects can cause.
    pub fn problem(&self) -> String {
        let users = if self.affects_users { "EtcdUsers can read each other's keys. " } else { "" };
        format!("{users}In etcd {}, {}.", self.version, describe(&self.defects))
    }

    /// The advice for the cluster's current state, and a command if one command suffices.
    pub fn remedy(&self, cluster: &EtcdCluster) -> (String, Option<String>) {
        let spec = &cluster.spec;
        let newest = self.fixed_in;
        let opening =
            if spec.state == ClusterState::Hibernated { "After the cluster has woken, set" } else { "Set" };
        if spec.image.as_ref().is_some_and(|image| image.digest.is_some()) {
            return (
                format!("{opening} spec.version to {newest}, and spec.image.digest to that of its image."),
                None,
            );
        }
        let chosen = cluster.status.as_ref().and_then(|status| status.version.as_ref());
        let is_chosen = match chosen {
            Some(chosen) if chosen.requested == spec.version => chosen.resolved == newest.to_string(),
            Some(_) | None => Version::resolve(&spec.version).is_ok_and(|asked| asked == newest),
        };
        if is_chosen {
            return (format!("That ends when all members have restarted with {newest}."), None);
        }
        let effect = if spec.replicas == 1 { "the only member" } else { "one member at a time" };
        let command = format!(
            r#"kubectl patch ec {} -n {} --type=merge -p '{{"spec":{{"version":"{newest}"}}}}'"#,
            cluster.name_any(),
            cluster.namespace().unwrap_or_default()
        );
        (format!("{opening} spec.version to {newest}, which restarts {effect}."), Some(command))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The report for a cluster that has resolved "3.6" to one patch, and whose member runs another.
    fn report(spec: &Value, resolved: &str, runs: &str) -> String {
        let status = json!({
            "version": {"requested": "3.6", "resolved": resolved, "digest": spec.pointer("/image/digest")},
            "members": [{"name": "main-0", "role": "leader", "health": "Healthy", "version": runs}],
        });
        let cluster: EtcdCluster =
            serde_json::from_value(json!({"metadata": {"name": "main"}, "spec": spec, "status": status}))
                .unwrap();
        let known = KnownDefects::of(&cluster.spec, cluster.status.as_ref().unwrap());
        known.map_or_default(|known| format!("{} {}", known.problem(), known.remedy(&cluster).0))
    }

    #[test]
    fn holes_in_auth_are_reported_only_with_auth() {
        let access = json!({"namespaces": [{"name": "shop", "prefixes": ["/shop/"]}]});
        for (spec, beginning) in [
            (json!({"auth": {"enabled": false}, "access": access}), "In etcd 3.6.16, a power failure"),
            (json!({"auth": {"enabled": true}}), "In etcd 3.6.16, a user who"),
            (json!({"auth": {"enabled": true}, "access": access}), "EtcdUsers can read"),
        ] {
            assert!(report(&spec, "3.6.16", "3.6.16").starts_with(beginning), "{spec}");
            assert_eq!(report(&spec, "3.6.18", "3.6.18"), "");
        }
    }

    #[test]
    fn the_remedy_fits_the_state() {
        let digest = json!({"image": {"digest": "sha256:1"}});
        assert_eq!(report(&digest, "3.6.16", "3.6.18"), "");
        for (spec, resolved, remedy) in [
            (json!({}), "3.6.16", "Set spec.version to 3.6.18, which restarts one member at a time."),
            (
                json!({"state": "Hibernated", "replicas": 1}),
                "3.6.16",
                "woken, set spec.version to 3.6.18, which restarts the only member.",
            ),
            (json!({}), "3.6.18", "have restarted with 3.6.18."),
            (json!({"version": "3.7"}), "3.6.16", "have restarted with 3.7.5."),
            (digest, "3.6.18", "and spec.image.digest to that of its image."),
        ] {
            let report = report(&spec, resolved, "3.6.16");
            assert!(report.ends_with(remedy), "{report}");
        }
    }
}
