//! The apiserver's last answers for one custom resource. A watch event removes the answers of its kind.
//!
//! **Invariant:** nothing is decided on cached answers. A reconcile that uses them may write a status and events. Its first other
//! write fails with [`ApplyError::Cached`](crate::failure::ApplyError::Cached), and it is repeated with everything read anew.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use kube::Resource;
use quorate_plan::observed::own_keys;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::inheritance::Inheritance;
use crate::lock::lock;

/// The cached answers, by the kind of their objects.
#[derive(Default)]
pub struct Cache(Mutex<BTreeMap<String, Answers>>);

#[derive(Default)]
struct Answers {
    /// The answers, by the name or the selector that was asked for; `None` while an answer is outdated or under way. JSON takes a
    /// fraction of the memory of the parsed objects. It is stored as text, as in kube, so that the parsers are compiled only once.
    json: BTreeMap<String, Option<Json>>,
    /// Number of watch events so far. An answer that was under way during an event may be older than the event, and is not kept.
    events: u64,
}

#[derive(Clone)]
enum Json {
    Text(Arc<str>),
    Compressed { bytes: Arc<[u8]>, text_bytes: usize },
}

impl Json {
    fn parse<T: DeserializeOwned>(&self) -> Option<T> {
        let decompressed;
        let text = match self {
            Self::Text(text) => &**text,
            Self::Compressed { bytes, text_bytes } => {
                decompressed = zstd::bulk::decompress(bytes, *text_bytes).ok()?;
                str::from_utf8(&decompressed).ok()?
            }
        };
        serde_json::from_str(text).ok()
    }
}

impl Cache {
    /// Makes the answers take less memory, and their next reads more time.
    pub(crate) fn compress(&self) {
        for json in lock(&self.0).values_mut().flat_map(|answers| answers.json.values_mut()).flatten() {
            if let Json::Text(text) = json
                && let Ok(bytes) = zstd::bulk::compress(text.as_bytes(), 1)
            {
                *json = Json::Compressed { bytes: bytes.into(), text_bytes: text.len() };
            }
        }
    }

    /// Drops the answers of a kind, because one of its objects has changed, or may have.
    pub fn forget(&self, kind: &str) {
        if let Some(answers) = lock(&self.0).get_mut(kind) {
            answers.json.values_mut().for_each(|json| *json = None);
            answers.events += 1;
        }
    }

    pub(crate) fn forget_all(&self) {
        lock(&self.0)
            .values_mut()
            .flat_map(|answers| answers.json.values_mut())
            .for_each(|json| *json = None);
    }

    /// Drops all answers, and also the names and selectors that were asked for.
    pub(crate) fn clear(&self) {
        lock(&self.0).values_mut().for_each(|answers| answers.json.clear());
    }

    /// Whether this object was asked for.
    pub(crate) fn has_asked(&self, kind: &str, name: &str) -> bool {
        lock(&self.0).get(kind).is_some_and(|answers| answers.json.contains_key(name))
    }

    pub(crate) fn has_any(&self, kind: &str) -> bool {
        lock(&self.0).get(kind).is_some_and(|answers| answers.json.values().any(Option::is_some))
    }

    /// Returns the cached answer if `reads` allows that and there is one. Otherwise sends `request`, and caches its answer.
    pub(crate) async fn answer<T: Found, E>(
        &self,
        reads: Reads,
        kind: &str,
        what: &str,
        request: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let (cached, events) = {
            let mut kinds = lock(&self.0);
            let answers = kinds.entry(kind.to_owned()).or_default();
            let json = answers.json.entry(what.to_owned()).or_default();
            let cached = if reads == Reads::Cached { json.clone() } else { None };
            (cached, answers.events)
        };
        if let Some(cached) = cached.and_then(|json| json.parse()) {
            return Ok(cached);
        }
        let mut found = request.await?;
        found.trim(kind);
        if let Ok(json) = serde_json::to_string(&found)
            && let Some(answers) = lock(&self.0).get_mut(kind).filter(|answers| answers.events == events)
        {
            answers.json.insert(what.to_owned(), Some(Json::Text(json.into())));
        }
        Ok(found)
    }
}

/// The answer to a get or a list.
pub(crate) trait Found: Serialize + DeserializeOwned {
    /// Removes the lists of managed fields, which are half of an object, as far as no rule reads them.
    fn trim(&mut self, kind: &str);

    fn compare_inherited(&self, kind: &str, inheritance: &Inheritance);
}

impl<K: Resource + Serialize + DeserializeOwned> Found for Option<K> {
    fn trim(&mut self, kind: &str) {
        for object in self.iter_mut() {
            trim_object(kind, object);
        }
    }

    fn compare_inherited(&self, kind: &str, inheritance: &Inheritance) {
        if let Some(object) = self {
            inheritance.check_inherited_metadata(kind, object);
        }
    }
}

impl<K: Resource + Serialize + DeserializeOwned> Found for Vec<K> {
    fn trim(&mut self, kind: &str) {
        for object in self.iter_mut() {
            trim_object(kind, object);
        }
    }

    fn compare_inherited(&self, kind: &str, inheritance: &Inheritance) {
        for object in self {
            inheritance.check_inherited_metadata(kind, object);
        }
    }
}

fn trim_object(kind: &str, object: &mut impl Resource) {
    let needs_keys = own_keys::KINDS.iter().any(|with| with.name() == kind);
    for entry in object.meta_mut().managed_fields.iter_mut().flatten() {
        if needs_keys && entry.subresource.is_none() {
            own_keys::trim_managed_fields(entry);
        } else {
            entry.fields_v1 = None;
        }
    }
}

/// Where the observations of a reconcile come from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reads {
    /// From the apiserver, with linearizable reads.
    #[default]
    Anew,
    /// From the cache, as far as it has them. The reconcile may only report.
    Cached,
}

#[cfg(test)]
mod tests {

    use k8s_openapi::api::core::v1::Pod;
    use kube::ResourceExt;

    use super::*;

    /// The version that a reconcile gets while the apiserver has `version`.
    async fn read(cache: &Cache, reads: Reads, version: u32, meanwhile: impl FnOnce()) -> u32 {
        let request = async {
            meanwhile();
            let mut pod = Pod::default();
            pod.metadata.resource_version = Some(version.to_string());
            Ok::<_, !>(Some(pod))
        };
        let Ok(pod) = cache.answer(reads, "Pod", "main-0", request).await;
        pod.unwrap().resource_version().unwrap().parse().unwrap()
    }

    #[tokio::test]
    async fn an_answer_counts_until_an_event_of_its_kind_and_never_for_a_decision() {
        let cache = Cache::default();
        assert_eq!(read(&cache, Reads::Cached, 1, || ()).await, 1);
        cache.forget("Service");
        assert_eq!(read(&cache, Reads::Cached, 2, || ()).await, 1);
        assert_eq!(read(&cache, Reads::Anew, 2, || ()).await, 2);
        assert_eq!(read(&cache, Reads::Cached, 3, || ()).await, 2);
        cache.compress();
        assert_eq!(read(&cache, Reads::Cached, 3, || ()).await, 2);
        cache.forget("Pod");
        assert_eq!(read(&cache, Reads::Cached, 3, || ()).await, 3);
    }

    #[tokio::test]
    async fn an_answer_that_an_event_has_overtaken_is_not_kept() {
        let cache = Cache::default();
        assert_eq!(read(&cache, Reads::Anew, 1, || cache.forget("Pod")).await, 1);
        assert_eq!(read(&cache, Reads::Cached, 2, || ()).await, 2);
    }
}
