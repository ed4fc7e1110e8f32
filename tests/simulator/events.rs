//! Events, as the apiserver gets them.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use kube::client::Body;
use quorate_api::EtcdCluster;
use quorate_client::members::Dialled;
use quorate_operator::context::Context;
use quorate_operator::metrics::Metrics;
use quorate_operator::permit::WritePermit;
use quorate_operator::write::publish_bug;
use quorate_plan::installation::Installation;
use serde_json::json;

#[tokio::test]
async fn an_event_is_folded_only_into_one_with_the_same_text() {
    let methods = Arc::new(Mutex::new(Vec::<String>::new()));
    let seen = methods.clone();
    let echo = tower::service_fn(move |request: http::Request<Body>| {
        seen.lock().unwrap().push(request.method().to_string());
        std::future::ready(Ok::<_, !>(http::Response::new(request.into_body())))
    });
    let authority = Arc::new(WritePermit::default());
    authority.extend(Instant::now() + Duration::from_hours(1));
    let context = Context::new(
        kube::Client::new(echo, "test"),
        Arc::new(Dialled::default()),
        Arc::new(|| Timestamp::UNIX_EPOCH),
        Installation::of("quorate:test"),
        Arc::new(Metrics::new()),
        authority,
    );
    let cluster = json!({
        "apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdCluster",
        "metadata": {"name": "main", "namespace": "test", "uid": "uid"}, "spec": {},
    });
    let cluster: EtcdCluster = serde_json::from_value(cluster).unwrap();
    for text in ["one cause", "another cause", "another cause"] {
        publish_bug(&context, &cluster, text).await;
    }
    assert_eq!(*methods.lock().unwrap(), ["POST", "POST", "PATCH"]);
}
