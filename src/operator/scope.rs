//! What the operator sees by its watches: which namespaces, and which part of an object.

use k8s_openapi::NamespaceResourceScope;
use kube::core::{ApiResource, DynamicObject, DynamicResourceScope, PartialObjectMeta};
use kube::{Api, Client, Resource};

/// The namespaces that the operator watches.
#[derive(Clone, Debug)]
pub enum Scope {
    /// All namespaces.
    All,
    /// One namespace.
    One(String),
}

impl Scope {
    /// The namespace; `None` for all.
    pub fn namespace(&self) -> Option<&str> {
        match self {
            Self::All => None,
            Self::One(namespace) => Some(namespace),
        }
    }

    /// The objects of a kind in these namespaces.
    pub fn api<K>(&self, client: &Client) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
    {
        match self {
            Self::All => Api::all(client.clone()),
            Self::One(namespace) => Api::namespaced(client.clone(), namespace),
        }
    }

    /// The objects of a kind in these namespaces, with their spec and status left as JSON.
    pub(crate) fn untyped(&self, client: &Client, resource: &ApiResource) -> Api<DynamicObject> {
        self.of_resource(client, resource)
    }

    /// The metadata of the objects of a kind. The type is the same for all kinds, so that its requests are compiled only once.
    pub(crate) fn metadata<K: Resource<DynamicType = ()>>(
        &self,
        client: &Client,
    ) -> Api<Seen<DynamicObject>> {
        self.of_resource(client, &ApiResource::erase::<K>(&()))
    }

    fn of_resource<T>(&self, client: &Client, resource: &ApiResource) -> Api<T>
    where
        T: Resource<DynamicType = ApiResource, Scope = DynamicResourceScope>,
    {
        match self {
            Self::All => Api::all_with(client.clone(), resource),
            Self::One(namespace) => Api::namespaced_with(client.clone(), namespace, resource),
        }
    }
}

/// The watched part of an object.
pub(crate) type Seen<K> = PartialObjectMeta<K>;
