//! Requests to the Kubernetes API. Each has the deadline of `--timeout`, and its error names the RBAC permission.

use std::fmt::Debug;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::{ClusterResourceScope, NamespaceResourceScope};
use kube::api::{Api, ApiResource, DynamicObject, ListParams, PostParams};
use kube::{Resource, ResourceExt as _};
use serde::de::DeserializeOwned;

use crate::problem::{Problem, Request, classify};

/// The Kubernetes cluster that the user has chosen.
#[derive(Clone)]
pub(crate) struct Host {
    pub(crate) client: kube::Client,
    /// Namespace of objects that are given by name only.
    pub(crate) namespace: String,
    /// Address of the API server, for messages.
    pub(crate) address: String,
    /// Deadline of each request.
    pub(crate) timeout: Duration,
}

/// The objects of one kind.
pub(crate) struct Objects<'a, K> {
    host: &'a Host,
    pub(crate) api: Api<K>,
    /// Plural name and group.
    pub(crate) resource: String,
    /// `None` for all namespaces, and for a kind without namespaces.
    namespace: Option<&'a str>,
}

impl Host {
    /// Sends a request with the deadline, and turns a failure into a [`Problem`].
    pub(crate) async fn call<T>(
        &self,
        request: Request<'_>,
        sent: impl Future<Output = kube::Result<T>>,
    ) -> Result<T, Problem> {
        match tokio::time::timeout(self.timeout, sent).await {
            Ok(answer) => answer.map_err(|error| classify(error, &request, &self.address)),
            Err(_) => Err(self.timeout_error()),
        }
    }

    /// Creates a Pod and returns its name.
    pub(crate) async fn create_pod(&self, pod: &Pod) -> Result<String, Problem> {
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), &self.namespace);
        let created = tokio::time::timeout(self.timeout, pods.create(&PostParams::default(), pod)).await;
        let request =
            Request { verb: "create", resource: "pods", name: None, namespace: Some(&self.namespace) };
        match created.map_err(|_| self.timeout_error())? {
            Ok(pod) => Ok(pod.name_any()),
            // Quotas and policies answer with the same code as a missing RBAC permission, so the apiserver's message is shown.
            Err(kube::Error::Api(refusal)) if refusal.is_forbidden() => {
                Err(Problem::Forbidden(refusal.message))
            }
            Err(error) => Err(classify(error, &request, &self.address)),
        }
    }

    /// The error after the deadline.
    pub(crate) fn timeout_error(&self) -> Problem {
        Problem::Timeout { address: self.address.clone(), seconds: self.timeout.as_secs_f64() }
    }

    /// The objects of a kind in the chosen namespace.
    pub(crate) fn objects<K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>>(
        &self,
    ) -> Objects<'_, K> {
        self.objects_in(Some(&self.namespace))
    }

    pub(crate) fn objects_in<'a, K>(&'a self, namespace: Option<&'a str>) -> Objects<'a, K>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
    {
        let client = || self.client.clone();
        let api = namespace.map_or_else(|| Api::all(client()), |name| Api::namespaced(client(), name));
        Objects { host: self, api, resource: resource_name::<K>(), namespace }
    }

    /// The objects of a kind without namespaces.
    pub(crate) fn global<K: Resource<Scope = ClusterResourceScope, DynamicType = ()>>(
        &self,
    ) -> Objects<'_, K> {
        Objects {
            host: self,
            api: Api::all(self.client.clone()),
            resource: resource_name::<K>(),
            namespace: None,
        }
    }

    /// The objects of a kind as JSON, which may have fields of another version. The resource's name lacks its group, so that a
    /// CRD which an older release lacks is not reported as [`Problem::NotInstalled`].
    pub(crate) fn untyped<'a>(
        &'a self,
        kind: &ApiResource,
        namespace: Option<&'a str>,
    ) -> Objects<'a, DynamicObject> {
        let api = match namespace {
            Some(namespace) => Api::namespaced_with(self.client.clone(), namespace, kind),
            None => Api::all_with(self.client.clone(), kind),
        };
        Objects { host: self, api, resource: kind.plural.clone(), namespace }
    }
}

fn resource_name<K: Resource<DynamicType = ()>>() -> String {
    format!("{}.{}", K::plural(&()), K::group(&())).trim_end_matches('.').to_owned()
}

impl<K: Clone + Debug + DeserializeOwned> Objects<'_, K> {
    /// Adds a subresource, such as `log`, to the resource's name in error messages.
    pub(crate) fn subresource(self, name: &str) -> Self {
        Self { resource: format!("{}/{name}", self.resource), ..self }
    }

    /// Sends a request that was made with `api`.
    pub(crate) async fn send<T>(
        &self,
        verb: &str,
        name: Option<&str>,
        sent: impl Future<Output = kube::Result<T>>,
    ) -> Result<T, Problem> {
        self.host
            .call(Request { verb, resource: &self.resource, name, namespace: self.namespace }, sent)
            .await
    }

    pub(crate) async fn get(&self, name: &str) -> Result<K, Problem> {
        self.send("get", Some(name), self.api.get(name)).await
    }

    pub(crate) async fn find(&self, name: &str) -> Result<Option<K>, Problem> {
        self.send("get", Some(name), self.api.get_opt(name)).await
    }

    pub(crate) async fn list(&self, parameters: &ListParams) -> Result<Vec<K>, Problem> {
        Ok(self.send("list", None, self.api.list(parameters)).await?.items)
    }

    /// Lists the objects that match a label selector. An empty selector matches all.
    pub(crate) async fn labelled(&self, selector: &str) -> Result<Vec<K>, Problem> {
        self.list(&ListParams::default().labels(selector)).await
    }
}
