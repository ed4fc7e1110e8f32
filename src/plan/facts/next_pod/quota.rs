//! Whether a Pod fits into the ResourceQuotas of its namespace once its predecessor is gone. A dry run counts both Pods, and its refusal
//! names only the first quota that is exceeded (k8s.io/apiserver, plugin/resourcequota/controller.go).

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Container, PodSpec, ResourceQuota};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::ResourceExt;
use quorate_api::quantity::parse_billionths;

use crate::observed::next_pod::Obstacle;

/// Amounts in billionths, by the names that quotas use for resources.
type Usage = BTreeMap<String, u128>;

const ONE_IN_BILLIONTHS: u128 = 1_000_000_000;

/// The apiserver's report about the first quota that a Pod exceeds.
#[derive(Debug, PartialEq, Eq)]
pub struct Exceeded {
    pub quota: String,
    /// The admitted Pod's requests for the exceeded resources.
    requested: Usage,
}

impl Exceeded {
    /// Reads `… exceeded quota: team, requested: limits.cpu=1,pods=1, used: …`. The refusal has no structured form.
    pub fn parse(message: &str) -> Option<Self> {
        let (quota, rest) = message.split_once("exceeded quota: ")?.1.split_once(", requested: ")?;
        let amounts = rest.split_once(", used: ")?.0.split(',').filter_map(|pair| {
            let (resource, amount) = pair.split_once('=')?;
            Some((resource.to_owned(), parse_billionths(amount)?))
        });
        Some(Self { quota: quota.to_owned(), requested: amounts.collect() })
    }
}

/// The next Pod, with the defaults that admission added to the current one, because a refused dry run does not return the admitted Pod.
/// Tolerations and the priority class are copied only if the spec is unchanged: after an edit, the user may have removed them.
pub fn with_defaults_of(current: &PodSpec, mut next: PodSpec, is_same_spec: bool) -> PodSpec {
    for container in next.init_containers.iter_mut().flatten().chain(&mut next.containers) {
        let own = container.resources.get_or_insert_default();
        let limits = own.limits.get_or_insert_default();
        let requests = own.requests.get_or_insert_default();
        // The apiserver does this before admission.
        add_missing(requests, Some(limits));
        let mut current_containers = current.init_containers.iter().flatten().chain(&current.containers);
        if let Some(admitted) =
            current_containers.find(|one| one.name == container.name).and_then(|one| one.resources.as_ref())
        {
            add_missing(limits, admitted.limits.as_ref());
            add_missing(requests, admitted.requests.as_ref());
        }
    }
    if is_same_spec {
        next.tolerations.get_or_insert_default().extend(current.tolerations.iter().flatten().cloned());
        next.priority_class_name.clone_from(&current.priority_class_name);
    }
    next.overhead.clone_from(&current.overhead);
    next
}

fn add_missing(own: &mut BTreeMap<String, Quantity>, defaults: Option<&BTreeMap<String, Quantity>>) {
    for (resource, amount) in defaults.into_iter().flatten() {
        own.entry(resource.clone()).or_insert_with(|| amount.clone());
    }
}

/// Checks that used − current + next ≤ hard, for each quota that applies to the next Pod.
pub fn check(
    quotas: &[ResourceQuota],
    exceeded: &Exceeded,
    current: &PodSpec,
    next: &PodSpec,
) -> Result<(), Obstacle> {
    let mut needed = pod_usage(next);
    needed.extend(exceeded.requested.clone());
    for quota in
        quotas.iter().filter(|quota| quota_applies(quota, next) || quota.name_any() == exceeded.quota)
    {
        let freed = if quota_applies(quota, current) { pod_usage(current) } else { Usage::new() };
        let status = quota.status.clone().unwrap_or_default();
        let hard = parse_amounts(status.hard.as_ref());
        let used = parse_amounts(status.used.as_ref());
        for (resource, limit) in hard {
            let amount_in = |usage: &Usage| usage.get(&resource).copied().unwrap_or_default();
            let used_afterwards =
                amount_in(&used).saturating_sub(amount_in(&freed)).saturating_add(amount_in(&needed));
            if amount_in(&needed) > 0 && used_afterwards > limit {
                return Err(Obstacle::Quota { quota: quota.name_any(), resource });
            }
        }
    }
    Ok(())
}

fn parse_amounts(quantities: Option<&BTreeMap<String, Quantity>>) -> Usage {
    let parse =
        |(resource, amount): (&String, &Quantity)| Some((resource.clone(), parse_billionths(&amount.0)?));
    quantities.into_iter().flatten().filter_map(parse).collect()
}

/// The amounts that a quota charges for a Pod (Kubernetes, pkg/quota/v1/evaluator/core/pods.go).
fn pod_usage(pod: &PodSpec) -> Usage {
    let mut usage =
        Usage::from([("pods".to_owned(), ONE_IN_BILLIONTHS), ("count/pods".to_owned(), ONE_IN_BILLIONTHS)]);
    let mut requests = peak_container_usage(pod, requests_of);
    let mut limits = peak_container_usage(pod, limits_of);
    for (resource, amount) in parse_amounts(pod.overhead.as_ref()) {
        limits.entry(resource.clone()).and_modify(|limit| *limit = limit.saturating_add(amount));
        add_usage(&mut requests, &Usage::from([(resource, amount)]));
    }
    usage.extend(limits.into_iter().map(|(resource, amount)| (format!("limits.{resource}"), amount)));
    usage.extend(requests.iter().map(|(resource, amount)| (format!("requests.{resource}"), *amount)));
    usage.extend(requests);
    usage
}

fn requests_of(container: &Container) -> Usage {
    parse_amounts(container.resources.as_ref().and_then(|resources| resources.requests.as_ref()))
}

fn limits_of(container: &Container) -> Usage {
    parse_amounts(container.resources.as_ref().and_then(|resources| resources.limits.as_ref()))
}

/// The most that the containers need at the same time. Init containers run one after another, beside the sidecars before them.
fn peak_container_usage(pod: &PodSpec, usage_of: fn(&Container) -> Usage) -> Usage {
    let mut running = Usage::new();
    let mut stages = Vec::new();
    for container in pod.init_containers.iter().flatten() {
        let mut stage = running.clone();
        add_usage(&mut stage, &usage_of(container));
        if container.restart_policy.as_deref() == Some("Always") {
            running.clone_from(&stage);
        }
        stages.push(stage);
    }
    for container in &pod.containers {
        add_usage(&mut running, &usage_of(container));
    }
    for (resource, amount) in stages.into_iter().flatten() {
        let peak = running.entry(resource).or_default();
        *peak = amount.max(*peak);
    }
    running
}

fn add_usage(sum: &mut Usage, more: &Usage) {
    for (resource, amount) in more {
        let sum = sum.entry(resource.clone()).or_default();
        *sum = sum.saturating_add(*amount);
    }
}

/// Whether a Pod is in all scopes of a quota.
fn quota_applies(quota: &ResourceQuota, pod: &PodSpec) -> bool {
    let Some(spec) = &quota.spec else { return true };
    let rules = spec.scope_selector.iter().flat_map(|selector| selector.match_expressions.iter().flatten());
    let mut all = rules
        .map(|rule| (&rule.scope_name, rule.operator.as_str(), rule.values.as_deref().unwrap_or_default()))
        .chain(spec.scopes.iter().flatten().map(|scope| (scope, "Exists", [].as_slice())));
    all.all(|(scope, operator, values)| is_in_scope(pod, scope, operator, values))
}

fn is_in_scope(pod: &PodSpec, scope: &str, operator: &str, values: &[String]) -> bool {
    let class = pod.priority_class_name.as_ref().filter(|class| !class.is_empty());
    let is_best_effort = || {
        let mut all =
            peak_container_usage(pod, requests_of).into_iter().chain(peak_container_usage(pod, limits_of));
        !all.any(|(resource, amount)| amount > 0 && (resource == "cpu" || resource == "memory"))
    };
    match (scope, operator) {
        ("Terminating", _) => pod.active_deadline_seconds.is_some(),
        ("NotTerminating", _) => pod.active_deadline_seconds.is_none(),
        ("BestEffort", _) => is_best_effort(),
        ("NotBestEffort", _) => !is_best_effort(),
        ("PriorityClass", "Exists") => class.is_some(),
        ("PriorityClass", "DoesNotExist") => class.is_none(),
        ("PriorityClass", "In") => class.is_some_and(|class| values.contains(class)),
        ("PriorityClass", "NotIn") => class.is_none_or(|class| !values.contains(class)),
        ("CrossNamespacePodAffinity", _) => has_affinity_across_namespaces(pod),
        // The other scopes are for claims.
        _ => false,
    }
}

fn has_affinity_across_namespaces(pod: &PodSpec) -> bool {
    let Some(affinity) = &pod.affinity else { return false };
    let attracting = affinity.pod_affinity.iter().map(|rules| {
        (
            &rules.required_during_scheduling_ignored_during_execution,
            &rules.preferred_during_scheduling_ignored_during_execution,
        )
    });
    let repelling = affinity.pod_anti_affinity.iter().map(|rules| {
        (
            &rules.required_during_scheduling_ignored_during_execution,
            &rules.preferred_during_scheduling_ignored_during_execution,
        )
    });
    let mut terms = attracting.chain(repelling).flat_map(|(required, preferred)| {
        required
            .iter()
            .flatten()
            .chain(preferred.iter().flatten().map(|weighted| &weighted.pod_affinity_term))
    });
    terms.any(|term| term.namespace_selector.is_some() || term.namespaces.iter().flatten().next().is_some())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const REFUSAL: &str = r#"pods "main-0" is forbidden: exceeded quota: count, requested: pods=1, used: pods=3, limited: pods=3"#;

    fn pod(resources: &Value) -> PodSpec {
        let container = |name| json!([{"name": name, "resources": resources}]);
        serde_json::from_value(json!({"initContainers": container("guard"), "containers": container("etcd")}))
            .unwrap()
    }

    /// The quota and resource that keep the next Pod out. Three Pods with 1Gi each use up the quota `count`.
    fn exceeded(other: &Value, next: &Value) -> Option<(String, String)> {
        let count =
            json!({"metadata": {"name": "count"}, "status": {"hard": {"pods": "3"}, "used": {"pods": "3"}}});
        let quotas: Vec<ResourceQuota> = serde_json::from_value(json!([count, other])).unwrap();
        let present = pod(&json!({"limits": {"memory": "1Gi"}, "requests": {"memory": "1Gi"}}));
        let next = with_defaults_of(&present, pod(next), false);
        let obstacle = check(&quotas, &Exceeded::parse(REFUSAL).unwrap(), &present, &next).err()?;
        let Obstacle::Quota { quota, resource } = obstacle else { panic!("{obstacle}") };
        Some((quota, resource))
    }

    fn memory(hard: &str, spec: &Value) -> Value {
        let status = json!({"hard": {"requests.memory": hard}, "used": {"requests.memory": "3Gi"}});
        json!({"metadata": {"name": "memory"}, "spec": spec, "status": status})
    }

    #[test]
    fn a_pod_may_take_what_its_predecessor_frees_and_no_more() {
        let all = json!({});
        let refused = Some(("memory".to_owned(), "requests.memory".to_owned()));
        let limit = |memory| json!({"limits": {"memory": memory}});
        assert_eq!(exceeded(&memory("3Gi", &all), &limit("1Gi")), None);
        assert_eq!(exceeded(&memory("3Gi", &all), &limit("1025Mi")), refused);
        assert_eq!(exceeded(&memory("2560Mi", &all), &json!({})), refused, "a LimitRange has given it 1Gi");
        assert_eq!(exceeded(&memory("2560Mi", &all), &limit("512Mi")), None);
    }

    #[test]
    fn a_toleration_that_an_edit_may_have_removed_does_not_count() {
        let present =
            serde_json::from_value(json!({"containers": [], "tolerations": [{"key": "etcd"}]})).unwrap();
        let inherits =
            |is_same_spec| with_defaults_of(&present, pod(&json!({})), is_same_spec).tolerations.is_some();
        assert_eq!([inherits(true), inherits(false)], [true, false]);
    }

    #[test]
    fn a_quota_for_other_pods_does_not_count() {
        let class = |operator| {
            let rule = json!({"scopeName": "PriorityClass", "operator": operator, "values": ["high"]});
            json!({"scopeSelector": {"matchExpressions": [rule]}})
        };
        for (spec, counts) in [
            (json!({"scopes": ["Terminating"]}), false),
            (json!({"scopes": ["BestEffort"]}), false),
            (json!({"scopes": ["NotTerminating", "NotBestEffort"]}), true),
            (class("In"), false),
            (class("NotIn"), true),
        ] {
            assert_eq!(exceeded(&memory("1Gi", &spec), &json!({})).is_some(), counts, "{spec}");
        }
    }
}
