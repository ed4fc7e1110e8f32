//! A Kubernetes apiserver by its rules: rights, policies, UIDs, resourceVersions, conflicts, server-side apply,
//! preconditions of deletes, finalizers of volumes, owner references. It takes whole requests and gives whole answers,
//! so the operator's real client code runs against it.

mod fields;
pub(crate) mod policy;
mod rights;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use policy::Policy;
use quorate_plan::names;
use serde_json::{Value, json};

/// Kind, namespace, name.
pub(crate) type Key = (&'static str, String, String);

#[derive(Clone, Default)]
pub(crate) struct Apiserver {
    objects: BTreeMap<Key, Arc<Object>>,
    version: u64,
    /// The version at which garbage was collected last.
    collected: u64,
    /// Quotas, policies and missing rights that can refuse a write.
    pub(crate) policies: Vec<Policy>,
    /// Whether an admission policy forbids image volumes.
    pub(crate) refuses_image_volumes: bool,
}

#[derive(Clone, Default)]
struct Object {
    value: Value,
    /// The fields that each field manager sent last.
    applied_fields: BTreeMap<String, Value>,
    /// The same as JSON text, computed when it is read first.
    text: OnceLock<String>,
}

/// A request, as far as the operator uses the API.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "properties that do not depend on each other")]
pub(crate) struct Request {
    pub(crate) method: String,
    pub(crate) kind: &'static str,
    pub(crate) namespace: String,
    pub(crate) name: Option<String>,
    pub(crate) status: bool,
    /// Whether it asks for the eviction of the Pod. The body is that of the deletion then.
    pub(crate) evicts: bool,
    /// The part of the object that it is about, such as `resize`; empty for the whole object.
    pub(crate) part: String,
    /// Values that the objects of a list must have, or lack, by their JSON pointers.
    pub(crate) selector: Vec<(String, Option<String>)>,
    /// Whether an apply may take fields from other managers.
    pub(crate) force: bool,
    pub(crate) is_dry_run: bool,
    pub(crate) body: Value,
}

/// HTTP status and body.
pub(crate) type Answer = (u16, Value);

/// Plural, kind and version.
const KINDS: [(&str, &str, &str); 26] = [
    ("serviceaccounts", "ServiceAccount", "v1"),
    ("resourcequotas", "ResourceQuota", "v1"),
    ("persistentvolumes", "PersistentVolume", "v1"),
    ("priorityclasses", "PriorityClass", "scheduling.k8s.io/v1"),
    ("statefulsets", "StatefulSet", "apps/v1"),
    ("endpointslices", "EndpointSlice", "discovery.k8s.io/v1"),
    ("pods", "Pod", "v1"),
    ("persistentvolumeclaims", "PersistentVolumeClaim", "v1"),
    ("services", "Service", "v1"),
    ("configmaps", "ConfigMap", "v1"),
    ("secrets", "Secret", "v1"),
    ("poddisruptionbudgets", "PodDisruptionBudget", "policy/v1"),
    ("storageclasses", "StorageClass", "storage.k8s.io/v1"),
    ("nodes", "Node", "v1"),
    ("events", "Event", "events.k8s.io/v1"),
    ("etcdclusters", "EtcdCluster", "quorate.dev/v1alpha1"),
    ("etcdmemberreplacements", "EtcdMemberReplacement", "quorate.dev/v1alpha1"),
    ("etcdmirrors", "EtcdMirror", "quorate.dev/v1alpha1"),
    ("etcdbackups", "EtcdBackup", "quorate.dev/v1alpha1"),
    ("etcdbackupschedules", "EtcdBackupSchedule", "quorate.dev/v1alpha1"),
    ("etcdrestores", "EtcdRestore", "quorate.dev/v1alpha1"),
    ("etcdusers", "EtcdUser", "quorate.dev/v1alpha1"),
    ("deployments", "Deployment", "apps/v1"),
    ("jobs", "Job", "batch/v1"),
    ("cronjobs", "CronJob", "batch/v1"),
    ("leases", "Lease", "coordination.k8s.io/v1"),
];

/// The UID of an owner that this world does not simulate and that always exists: a StatefulSet, a Deployment.
pub(crate) const OWNER_ELSEWHERE: &str = "owner-elsewhere";

/// The plural in the kind's URLs, and its API version.
fn resource(kind: &str) -> (&'static str, &'static str) {
    let found = KINDS.iter().find(|(_, known, _)| *known == kind);
    found.map_or(("", "v1"), |(plural, _, version)| (*plural, *version))
}

/// The static text for a kind, as keys need it.
pub(crate) fn kind(name: &str) -> Option<&'static str> {
    KINDS.iter().find(|(_, kind, _)| *kind == name).map(|(_, kind, _)| *kind)
}

impl Request {
    pub(crate) fn parse(method: &str, path: &str, query: &str, body: Value) -> Option<Self> {
        let mut parts = path.trim_start_matches('/').split('/');
        let skipped = if parts.next()? == "api" { 1 } else { 2 };
        let mut parts: Vec<&str> = parts.skip(skipped).collect();
        let mut namespace = String::new();
        if parts.first() == Some(&"namespaces") && parts.len() > 2 {
            parts[1].clone_into(&mut namespace);
            parts.drain(..2);
        }
        let (_, kind, _) = KINDS.iter().find(|(plural, ..)| *plural == parts[0])?;
        let terms = |parameter: &str| {
            let selector = query.split('&').find_map(|pair| pair.strip_prefix(parameter)).map(unescaped);
            let term = |term: &str| match term.split_once('=') {
                Some((key, value)) => Some((key.to_owned(), Some(value.to_owned()))),
                None => Some((term.strip_prefix('!')?.to_owned(), None)),
            };
            selector.unwrap_or_default().split(',').filter_map(term).collect::<Vec<_>>()
        };
        let labels = terms("labelSelector=")
            .into_iter()
            .map(|(key, value)| (format!("/metadata/labels/{}", key.replace('/', "~1")), value));
        let fields = terms("fieldSelector=")
            .into_iter()
            .map(|(key, value)| (format!("/{}", key.replace('.', "/")), value));
        let selector = labels.chain(fields).collect();
        let evicts = parts.get(2) == Some(&"eviction");
        let body = if evicts { body["deleteOptions"].clone() } else { body };
        Some(Self {
            method: method.to_owned(),
            kind,
            namespace,
            name: parts.get(1).map(|name| (*name).to_owned()),
            status: parts.get(2) == Some(&"status"),
            evicts,
            part: parts.get(2).copied().unwrap_or_default().to_owned(),
            selector,
            force: query.split('&').any(|pair| pair == "force=true"),
            is_dry_run: query.split('&').any(|pair| pair == "dryRun=All"),
            body,
        })
    }

    /// The request in a line.
    pub(crate) fn words(&self) -> String {
        let slash = if self.part.is_empty() { "" } else { "/" };
        format!("{} {} {}{slash}{}", self.method, self.kind, self.object(), self.part)
    }

    /// Whether it changes the resources of a running Pod.
    fn resizes(&self) -> bool {
        self.part == "resize"
    }

    pub(crate) fn is_write(&self) -> bool {
        self.method != "GET"
    }

    /// The verb of the request as roles name it.
    pub(crate) fn verb(&self) -> &'static str {
        match (self.method.as_str(), &self.name) {
            ("GET", Some(_)) => "get",
            ("GET", None) => "list",
            ("POST", _) => "create",
            ("PATCH", _) => "patch",
            ("PUT", _) => "update",
            _ => "delete",
        }
    }

    /// The name of the object that the request is about.
    pub(crate) fn object(&self) -> String {
        let name = self.name.clone().or_else(|| text(&self.body, "/metadata/name"));
        name.unwrap_or_default()
    }

    pub(crate) fn key(&self) -> Key {
        (self.kind, self.namespace.clone(), self.object())
    }
}

fn unescaped(text: &str) -> String {
    let escaped =
        [("%3D", "="), ("%3d", "="), ("%2F", "/"), ("%2f", "/"), ("%2C", ","), ("%2c", ","), ("%21", "!")];
    escaped.iter().fold(text.to_owned(), |text, (from, to)| text.replace(from, to))
}

/// The text at a JSON pointer.
pub(crate) fn text(object: &Value, pointer: &str) -> Option<String> {
    object.pointer(pointer).and_then(Value::as_str).map(str::to_owned)
}

/// A failure in the apiserver's format.
pub(crate) fn failure(code: u16, reason: &str, message: &str) -> Answer {
    (
        code,
        json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "reason": reason, "code": code, "message": message}),
    )
}

impl Object {
    fn text(&self) -> &str {
        self.text.get_or_init(|| self.value.to_string())
    }
}

impl Apiserver {
    fn of(&self, kind: &'static str) -> impl Iterator<Item = (&Key, &Arc<Object>)> {
        let from = (kind, String::new(), String::new());
        self.objects.range(from..).take_while(move |((of, ..), _)| *of == kind)
    }

    pub(crate) fn all(&self, kind: &'static str) -> impl Iterator<Item = &Value> {
        self.of(kind).map(|(_, object)| &object.value)
    }

    pub(crate) fn get(&self, kind: &'static str, name: &str) -> Option<&Value> {
        self.of(kind).find(|((.., known), _)| known == name).map(|(_, object)| &object.value)
    }

    /// Changes with every write.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// The answer to a read, as text. It is cached, since most objects have not changed since they were read last.
    pub(crate) fn read(&self, request: &Request) -> (u16, String) {
        if let Some((code, refusal)) = self.forbids(request) {
            return (code, refusal.to_string());
        }
        if request.name.is_some() {
            let found = self.objects.get(&request.key());
            return found
                .map_or_else(|| (404, not_found().1.to_string()), |object| (200, object.text().to_owned()));
        }
        let selected = |object: &&Arc<Object>| {
            request
                .selector
                .iter()
                .all(|(at, value)| object.value.pointer(at).and_then(Value::as_str) == value.as_deref())
        };
        let items = self.of(request.kind).map(|(_, object)| object).filter(selected);
        let items: Vec<&str> = items.map(|object| object.text()).collect();
        let (kind, (_, version)) = (request.kind, resource(request.kind));
        let head = format!(
            r#"{{"apiVersion":"{version}","kind":"{kind}List","metadata":{{"resourceVersion":"{}"}},"items":["#,
            self.version
        );
        (200, head + &items.join(",") + "]}")
    }

    /// Executes a request.
    pub(crate) fn answer(&mut self, request: &Request, now: &str) -> Answer {
        let (code, text) = self.respond(request, now);
        (code, serde_json::from_str(&text).unwrap())
    }

    /// Executes a request and returns the answer as text.
    pub(crate) fn respond(&mut self, request: &Request, now: &str) -> (u16, String) {
        if !request.is_write() {
            return self.read(request);
        }
        let refusal = self.forbids(request).or_else(|| self.write(request, now).err());
        if let Some((code, answer)) = refusal {
            return (code, answer.to_string());
        }
        let code = if request.method == "POST" { 201 } else { 200 };
        let text = match self.objects.get(&request.key()) {
            Some(object) => object.text().to_owned(),
            None if request.method == "DELETE" => json!({"kind": "Status", "status": "Success"}).to_string(),
            None => request.body.to_string(),
        };
        (code, text)
    }

    /// The answer to a request that would be executed on a copy of the store.
    pub(crate) fn dry_run(&self, request: &Request, now: &str) -> (u16, String) {
        self.clone().respond(request, now)
    }

    fn write(&mut self, request: &Request, now: &str) -> Result<(), Answer> {
        let key = request.key();
        match request.method.as_str() {
            _ if request.kind == "Event" => Ok(()),
            "POST" => self.make(key, request.body.clone(), "update", now),
            "PATCH" if request.status => self.apply_status(&key, &request.body),
            "PATCH" if request.resizes() => self.resize(&key, &request.body),
            // A merge patch names neither version nor kind.
            "PATCH" if request.body["apiVersion"].is_null() => self.patch(&key, &request.body),
            "PATCH" => self.apply(key, request, now),
            "DELETE" => self.delete(&key, &request.body, now),
            _ => Err(failure(405, "MethodNotAllowed", "no such method")),
        }
    }

    /// The refusal of a request that lacks a right, or that a policy does not let through.
    pub(crate) fn forbids(&self, request: &Request) -> Option<Answer> {
        let exists = self.objects.contains_key(&request.key());
        if request.evicts {
            // The deletion that follows meets no admission policy.
            return rights::of_eviction(request).map(|why| failure(403, "Forbidden", &why));
        }
        let why =
            if request.resizes() { rights::of_resize(request) } else { rights::refusal(request, exists) };
        let why = why
            .or_else(|| policy::image_volume(self, request))
            .or_else(|| policy::missing_reference(self, request))
            .or_else(|| self.policies.iter().find_map(|policy| policy.refusal(self, request, exists)))?;
        Some(failure(403, "Forbidden", &why))
    }

    fn next_version(&mut self) -> Value {
        self.version += 1;
        self.version.to_string().into()
    }

    /// Creates an object for a client other than the operator.
    pub(crate) fn create(&mut self, key: &Key, object: Value, now: &str) -> Answer {
        match self.make(key.clone(), object, "another", now) {
            Ok(()) => (201, self.objects[key].value.clone()),
            Err(answer) => answer,
        }
    }

    fn make(&mut self, key: Key, mut object: Value, manager: &str, now: &str) -> Result<(), Answer> {
        if self.objects.contains_key(&key) {
            return Err(failure(409, "AlreadyExists", &format!("{} {} already exists", key.0, key.2)));
        }
        let applied_fields = BTreeMap::from([(manager.to_owned(), fields::applied_fields(&object))]);
        let version = self.next_version();
        object["apiVersion"] = resource(key.0).1.into();
        object["kind"] = key.0.into();
        object["metadata"]["name"] = key.2.clone().into();
        object["metadata"]["namespace"] = key.1.clone().into();
        object["metadata"]["uid"] = format!("{}-{}-{}", key.0.to_lowercase(), key.2, self.version).into();
        object["metadata"]["resourceVersion"] = version;
        object["metadata"]["generation"] = 1.into();
        object["metadata"]["creationTimestamp"] = now.into();
        if key.0 == "PersistentVolumeClaim" && object["status"].is_null() {
            object["status"] = json!({"phase": "Pending"});
            if object["spec"]["storageClassName"].is_null() {
                object["spec"]["storageClassName"] = "standard".into();
            }
        }
        if key.0 == "Service" && object["spec"].is_object() && object["spec"]["clusterIP"].is_null() {
            object["spec"]["clusterIP"] =
                format!("10.96.{}.{}", self.version / 256 % 256, self.version % 256).into();
        }
        keep_strings(&mut object);
        if manager != "another" {
            for policy in &self.policies {
                policy.rewrite(key.0, &mut object);
            }
        }
        fields::publish(&mut object, &applied_fields);
        self.objects.insert(key, Arc::new(Object { value: object, applied_fields, text: OnceLock::new() }));
        Ok(())
    }

    /// Changes an object if that makes a difference. Returns whether it did.
    pub(crate) fn change(&mut self, key: &Key, change: impl FnOnce(&mut Value)) -> bool {
        let Some(object) = self.objects.get(key) else { return false };
        let mut new = object.value.clone();
        change(&mut new);
        if new == object.value {
            return false;
        }
        if new["spec"] != object.value["spec"] {
            let generation = object.value["metadata"]["generation"].as_i64().unwrap_or_default() + 1;
            new["metadata"]["generation"] = generation.into();
        }
        new["metadata"]["resourceVersion"] = self.next_version();
        if let Some(object) = self.objects.get_mut(key) {
            let object = Arc::make_mut(object);
            (object.value, object.text) = (new, OnceLock::new());
        }
        true
    }

    /// Sets an object's status, as a controller does.
    pub(crate) fn set_status(&mut self, key: &Key, status: Value) {
        if self.objects.get(key).is_none_or(|object| object.value["status"] == status) {
            return;
        }
        let version = self.next_version();
        if let Some(object) = self.objects.get_mut(key) {
            let object = Arc::make_mut(object);
            object.value["status"] = status;
            object.value["metadata"]["resourceVersion"] = version;
            object.text = OnceLock::new();
        }
    }

    fn apply_status(&mut self, key: &Key, body: &Value) -> Result<(), Answer> {
        agrees(&self.objects.get(key).ok_or_else(not_found)?.value, &body["metadata"])?;
        self.set_status(key, body["status"].clone());
        Ok(())
    }

    fn patch(&mut self, key: &Key, body: &Value) -> Result<(), Answer> {
        agrees(&self.objects.get(key).ok_or_else(not_found)?.value, &body["metadata"])?;
        let policies = self.policies.clone();
        let mut all = self.objects[key].applied_fields.clone();
        self.change(key, |object| {
            fields::patch(object, body);
            fields::release_removed(&mut all, object);
            keep_strings(object);
            for policy in &policies {
                policy.rewrite(key.0, object);
            }
            fields::publish(object, &all);
        });
        if let Some(object) = self.objects.get_mut(key) {
            Arc::make_mut(object).applied_fields = all;
        }
        Ok(())
    }

    /// A strategic merge patch of one container's resources.
    fn resize(&mut self, key: &Key, body: &Value) -> Result<(), Answer> {
        agrees(&self.objects.get(key).ok_or_else(not_found)?.value, &body["metadata"])?;
        self.change(key, |pod| {
            fields::patch(
                &mut pod["spec"]["containers"][0]["resources"],
                &body["spec"]["containers"][0]["resources"],
            );
        });
        Ok(())
    }

    fn apply(&mut self, key: Key, request: &Request, now: &str) -> Result<(), Answer> {
        const MANAGER: &str = "apply";
        let body = &request.body;
        let Some(object) = self.objects.get(&key) else {
            if !body["metadata"]["uid"].is_null() {
                return Err(failure(409, "Conflict", "uid mismatch: no existing object was found"));
            }
            return self.make(key, body.clone(), MANAGER, now);
        };
        agrees(&object.value, &body["metadata"])?;
        is_valid(&object.value, body)?;
        let (now, mut all) = (fields::applied_fields(body), object.applied_fields.clone());
        let before = all.remove(MANAGER).unwrap_or_default();
        let taken: Vec<String> = all
            .values_mut()
            .flat_map(|applied_fields| fields::yield_to(applied_fields, &now, "", ""))
            .collect();
        if !taken.is_empty() && !request.force {
            let message = format!("Apply failed with {} conflicts: {}", taken.len(), taken.join(", "));
            return Err(failure(409, "Conflict", &message));
        }
        let policies = self.policies.clone();
        self.change(&key, |object| {
            let others: Vec<&Value> = all.values().collect();
            fields::take_back(object, &before, &now, &others, "");
            fields::merge(object, &now, "");
            fields::drop_with_type(object);
            keep_strings(object);
            for policy in &policies {
                policy.rewrite(key.0, object);
            }
            all.insert(MANAGER.to_owned(), now);
            fields::publish(object, &all);
        });
        if let Some(object) = self.objects.get_mut(&key) {
            Arc::make_mut(object).applied_fields = all;
        }
        Ok(())
    }

    fn delete(&mut self, key: &Key, options: &Value, now: &str) -> Result<(), Answer> {
        agrees(&self.objects.get(key).ok_or_else(not_found)?.value, &options["preconditions"])?;
        self.mark_deleted(key, now);
        Ok(())
    }

    /// Deletes an object at once, or only marks it if a kubelet or a finalizer has to finish the deletion.
    pub(crate) fn mark_deleted(&mut self, key: &Key, now: &str) {
        if key.0 == "Pod" || key.0 == "PersistentVolumeClaim" {
            let marked = |object: &Arc<Object>| !object.value["metadata"]["deletionTimestamp"].is_null();
            if !self.objects.get(key).is_none_or(marked) {
                self.change(key, |object| object["metadata"]["deletionTimestamp"] = now.into());
            }
        } else {
            self.remove(key);
        }
    }

    /// Removes an object from the store.
    pub(crate) fn remove(&mut self, key: &Key) {
        if self.objects.remove(key).is_some() {
            self.version += 1;
        }
    }

    /// The garbage collector deletes objects whose owners are all gone. If only some of them are gone, it removes those
    /// from the owner references (`attemptToDeleteItem` in pkg/controller/garbagecollector).
    pub(crate) fn collect_garbage(&mut self, now: &str) {
        if self.collected == self.version {
            return;
        }
        let uid = |object: &Arc<Object>| text(&object.value, "/metadata/uid");
        let living: BTreeSet<String> = self.objects.values().filter_map(uid).collect();
        let lives = |owner: &Value| {
            owner["uid"].as_str().is_some_and(|uid| uid == OWNER_ELSEWHERE || living.contains(uid))
        };
        let mut lost = Vec::new();
        for (key, object) in &self.objects {
            let Some(owners) = object.value["metadata"]["ownerReferences"].as_array() else { continue };
            if !owners.iter().all(lives) {
                lost.push((key.clone(), owners.iter().any(lives)));
            }
        }
        for (key, has_another) in lost {
            if has_another {
                self.change(&key, |object| {
                    if let Some(owners) = object["metadata"]["ownerReferences"].as_array_mut() {
                        owners.retain(lives);
                    }
                });
            } else {
                self.mark_deleted(&key, now);
            }
        }
        self.collected = self.version;
    }
}

pub(crate) fn not_found() -> Answer {
    failure(404, "NotFound", "not found")
}

/// The UID and resourceVersion of the request, if it has them, must be the object's.
pub(crate) fn agrees(object: &Value, named: &Value) -> Result<(), Answer> {
    let differs = ["uid", "resourceVersion"].iter().any(|field| {
        !named[field].is_null() && named[field] != "" && named[field] != object["metadata"][field]
    });
    let words = "the object has been modified; please apply your changes to the latest version";
    if differs { Err(failure(409, "Conflict", words)) } else { Ok(()) }
}

/// Refuses changes that Kubernetes' validation does not allow.
fn is_valid(object: &Value, body: &Value) -> Result<(), Answer> {
    let type_differs =
        object["kind"] == "Secret" && !body["type"].is_null() && body["type"] != object["type"];
    let both = !body["spec"]["minAvailable"].is_null() && !object["spec"]["maxUnavailable"].is_null();
    let why = if type_differs {
        "type: Invalid value: field is immutable"
    } else if both {
        "spec: Invalid value: minAvailable and maxUnavailable cannot be both set"
    } else {
        return Ok(());
    };
    Err(failure(422, "Invalid", why))
}

/// A Secret's `stringData` is stored as `data`.
fn keep_strings(object: &mut Value) {
    let Some(Value::Object(strings)) = object.as_object_mut().and_then(|object| object.remove("stringData"))
    else {
        return;
    };
    for (field, value) in strings {
        let bytes = k8s_openapi::ByteString(value.as_str().unwrap_or_default().as_bytes().to_vec());
        object["data"][&field] = serde_json::to_value(bytes).unwrap();
        // The operator removes a field from the Secret of an EtcdUser only if Kubernetes has recorded it as the writer.
        if !object["metadata"]["labels"][names::USER].is_null() {
            let entries = &mut object["metadata"]["managedFields"];
            if entries.is_null() {
                *entries = json!([{"manager": names::MANAGER, "operation": "Update"}]);
            }
            entries[0]["fieldsV1"]["f:data"][format!("f:{field}")] = json!({});
        }
    }
}

pub(crate) fn name_of(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

pub(crate) fn uid_of(object: &Value) -> &str {
    object["metadata"]["uid"].as_str().unwrap_or_default()
}

pub(crate) fn identity(object: &Value) -> (String, String) {
    (name_of(object).to_owned(), uid_of(object).to_owned())
}

/// Whether the client Service can select this Pod.
pub(crate) fn has_voter_label(pod: &Value) -> bool {
    pod["metadata"]["labels"][names::ROLE] == names::VOTER
}
