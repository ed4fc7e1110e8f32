//! `resolve` against a stand-in for the apiserver.

use std::sync::{Arc, Mutex};

use axum::http::{Method, Uri};
use quorate_plan::names::KEEP_DATA_OF;
use serde_json::{Value, json};

use crate::program::quorate;
use crate::stand_in::serve_as_apiserver;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn it_sets_only_the_annotation_and_waits_until_the_members_are_back() {
    let members = [0, 1, 2].map(|number| json!({"name": format!("main-{number}"), "memberID": format!("a{number}"), "role": "follower", "group": number}));
    let dispute = json!({"since": "then", "subject": "keys", "witnesses": 3, "members": members});
    let healthy = json!({"type": "AllMembersHealthy", "status": "True", "reason": "Healthy", "message": "", "lastTransitionTime": "1970-01-01T00:00:00Z"});
    let requests = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&requests);
    let answer = move |method: Method, uri: Uri, body: String| {
        let mut seen = seen.lock().unwrap();
        seen.push((method, uri.to_string().contains("dryRun"), serde_json::from_str::<Value>(&body).ok()));
        let (dispute, ready) = match seen.len() {
            ..=4 => (Some(&dispute), 3),
            5 => (None, 1),
            _ => (None, 3),
        };
        let status =
            json!({"members": members, "dispute": dispute, "readyReplicas": ready, "conditions": [healthy]});
        let metadata = json!({"name": "main", "uid": "u"});
        let cluster = json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdCluster", "metadata": metadata, "spec": {}, "status": status});
        std::future::ready(cluster.to_string())
    };
    let file = serve_as_apiserver(axum::Router::new().fallback(answer)).await;
    for flag in ["--dry-run", "--wait=1m"] {
        let (code, text) = quorate(&[
            "resolve",
            "main",
            "--keep=main-1",
            flag,
            "--kubeconfig",
            file.path().to_str().unwrap(),
        ]);
        assert!(code == Some(0) && text.contains("To be repaired: main-0, main-2."), "{text}");
    }
    let get = || (Method::GET, false, None);
    let patch = |dry| {
        (
            Method::PATCH,
            dry,
            Some(json!({"metadata": {"uid": "u", "annotations": {KEEP_DATA_OF: "a1@then"}}})),
        )
    };
    assert_eq!(*requests.lock().unwrap(), [get(), patch(true), get(), patch(false), get(), get()]);
}
