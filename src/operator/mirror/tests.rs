//! When a reconcile lists the other EtcdMirrors.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use http::{Method, Request, Response};
use kube::client::Body;
use quorate_api::EtcdMirror;
use quorate_client::members::Dialled;
use quorate_plan::installation::Installation;
use serde_json::{Value, json};

use crate::change::Change;
use crate::context::Context;
use crate::lock::lock;
use crate::metrics::Metrics;
use crate::permit::WritePermit;
use crate::reconcile::Kind as _;
use crate::scope::Scope;

/// An apiserver that has only EtcdMirrors, lists them one to a page, and whose watches report nothing.
#[derive(Default)]
struct Apiserver {
    mirrors: Vec<Value>,
    lists: usize,
    /// Paths and bodies.
    writes: Vec<(String, Value)>,
}

impl Apiserver {
    fn answer(&mut self, method: &Method, path: &str, query: &str, body: &[u8]) -> (u16, Value) {
        if method != Method::GET {
            let body: Value = serde_json::from_slice(body).unwrap();
            self.writes.push((path.to_owned(), body.clone()));
            return (200, body);
        }
        if path.ends_with("/etcdmirrors") {
            let token = query.split('&').find_map(|pair| pair.strip_prefix("continue="));
            let page = token.map_or(0, |token| token.parse().unwrap());
            self.lists += usize::from(page == 0);
            let size = if query.contains("limit=") { 1 } else { self.mirrors.len() };
            let next = (page + size < self.mirrors.len()).then(|| (page + size).to_string());
            let items: Vec<&Value> = self.mirrors.iter().skip(page).take(size).collect();
            return (200, json!({"metadata": {"resourceVersion": "1", "continue": next}, "items": items}));
        }
        if path.ends_with("/pods") {
            return (200, json!({"metadata": {}, "items": []}));
        }
        (404, json!({"status": "Failure", "reason": "NotFound", "message": "", "code": 404}))
    }

    fn has_written(&self, resource: &str) -> bool {
        self.writes.iter().any(|(path, _)| path.contains(resource))
    }

    fn last_reason(&self) -> &Value {
        &self.writes.iter().rfind(|(path, _)| path.ends_with("/status")).unwrap().1["status"]["reason"]
    }
}

/// A mirror into the etcd `target`. One with a lower number is older.
fn mirror(number: u8, source: &Value, target: &str) -> Value {
    let mut source = source.clone();
    source["name"] = json!("a");
    let target = json!({"name": "b", "external": {"endpoints": [format!("http://{target}.example:2379")]}});
    json!({
        "apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdMirror",
        "metadata": {"name": format!("m{number}"), "namespace": "team", "uid": format!("uid-{number}"), "resourceVersion": "1"},
        "spec": {"active": "a", "sites": [source, target]},
    })
}

fn missing_cluster() -> Value {
    json!({"clusterRef": {"name": "main"}})
}

fn external() -> Value {
    json!({"external": {"endpoints": ["http://source.example:2379"]}})
}

/// An operator whose watch has listed these mirrors.
async fn watching(mirrors: &[Value]) -> (Arc<Context>, Arc<Mutex<Apiserver>>) {
    let apiserver = Arc::new(Mutex::new(Apiserver { mirrors: mirrors.to_vec(), ..Apiserver::default() }));
    let shared = apiserver.clone();
    let service = tower::service_fn(move |request: Request<Body>| {
        let apiserver = shared.clone();
        async move {
            let (parts, body) = request.into_parts();
            let query = parts.uri.query().unwrap_or_default();
            if query.contains("watch=true") {
                std::future::pending::<()>().await;
            }
            let body = body.collect_bytes().await.unwrap();
            tokio::time::sleep(Duration::from_millis(1)).await;
            let (code, answer) = lock(&apiserver).answer(&parts.method, parts.uri.path(), query, &body);
            let answer = Response::builder().status(code).body(Body::from(answer.to_string().into_bytes()));
            Ok::<_, !>(answer.unwrap())
        }
    });
    let permit = Arc::new(WritePermit::default());
    permit.extend(Instant::now() + Duration::from_hours(1));
    let context = Arc::new(Context::new(
        kube::Client::new(service, "team"),
        Arc::new(Dialled::default()),
        Arc::new(|| jiff::Timestamp::UNIX_EPOCH),
        Installation::of("quorate:test"),
        Arc::new(Metrics::new()),
        permit,
    ));
    begin_watch(&context, &apiserver).await;
    (context, apiserver)
}

async fn begin_watch(context: &Arc<Context>, apiserver: &Mutex<Apiserver>) {
    let mut own = EtcdMirror::watch(&Scope::All, context).0.swap_remove(0);
    while !matches!(own.next().await.unwrap(), Change::Watched { .. }) {}
    lock(apiserver).lists = 0;
}

async fn reconcile(context: &Context, mirror: &Value) {
    let mirror: EtcdMirror = serde_json::from_value(mirror.clone()).unwrap();
    Box::pin(mirror.reconcile_once(context, None)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_reconcile_that_only_reports_lists_no_mirrors() {
    let [older, mut younger] = [1, 2].map(|number| mirror(number, &external(), "north"));
    let waiting = mirror(3, &missing_cluster(), "east");
    let (context, apiserver) = watching(&[older, waiting.clone()]).await;
    reconcile(&context, &waiting).await;
    assert_eq!(lock(&apiserver).last_reason(), "SiteMissing");
    assert_eq!(lock(&apiserver).lists, 0);
    // Half of a pair publishes no active site before its agent answers, so nothing is written.
    younger["spec"]["agent"] = json!({"site": "a"});
    reconcile(&context, &younger).await;
    assert_eq!(lock(&apiserver).last_reason(), "ClaimOverlaps");
    assert_eq!(lock(&apiserver).lists, 0);
    // The older mirror is deleted while the watch is down.
    lock(&apiserver).mirrors = vec![younger.clone()];
    begin_watch(&context, &apiserver).await;
    reconcile(&context, &younger).await;
    assert!(lock(&apiserver).has_written("/deployments/"));
}

#[tokio::test(start_paused = true)]
async fn no_agent_is_started_because_the_watch_has_missed_a_conflict() {
    let [older, younger] = [1, 2].map(|number| mirror(number, &external(), "north"));
    let (context, apiserver) = watching(std::slice::from_ref(&younger)).await;
    lock(&apiserver).mirrors.push(older);
    reconcile(&context, &younger).await;
    assert_eq!(lock(&apiserver).last_reason(), "ClaimOverlaps");
    assert!(!lock(&apiserver).has_written("/deployments/"));
}

#[tokio::test(start_paused = true)]
async fn reconciles_that_write_at_the_same_time_share_their_lists() {
    let mirrors: Vec<Value> =
        (0..16).map(|number| mirror(number, &external(), &format!("t{number}"))).collect();
    let (context, apiserver) = watching(&mirrors).await;
    futures::future::join_all(mirrors.iter().map(|mirror| reconcile(&context, mirror))).await;
    assert_eq!(lock(&apiserver).lists, 2, "the others may not use a list that began before they asked");
}
