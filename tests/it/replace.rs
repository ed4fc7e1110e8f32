//! `replace` against a stand-in for the apiserver.

use axum::http::StatusCode;
use axum::routing::get;
use serde_json::json;

use crate::program::quorate;
use crate::stand_in::serve_as_apiserver;

/// What `replace --to-node` prints if the read of the node fails in this way.
async fn after_failed_read(code: StatusCode, reason: &str, flag: &str) -> String {
    let status = json!({"status": "Failure", "code": code.as_u16(), "reason": reason, "message": "the node is unread"});
    let node = get(move || std::future::ready((code, status.to_string())));
    let next = json!({"status": "Failure", "code": 400, "message": "the next request was sent"});
    let others = move || std::future::ready((StatusCode::BAD_REQUEST, next.to_string()));
    let file =
        serve_as_apiserver(axum::Router::new().route("/api/v1/nodes/new", node).fallback(others)).await;
    let kubeconfig = file.path().to_str().unwrap();
    quorate(&["replace", "main", "main-0", "--to-node=new", flag, "--kubeconfig", kubeconfig]).1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_name_stands_for_the_label_only_if_the_node_is_missing_or_may_not_be_read() {
    for (code, reason, flag, words) in [
        (StatusCode::INTERNAL_SERVER_ERROR, "InternalError", "--wait", "the node is unread"),
        (StatusCode::FORBIDDEN, "Forbidden", "--dry-run", "the next request was sent"),
        (StatusCode::NOT_FOUND, "NotFound", "--wait", "the next request was sent"),
        (StatusCode::NOT_FOUND, "NotFound", "--dry-run", "there is no new among the nodes"),
    ] {
        let printed = after_failed_read(code, reason, flag).await;
        assert!(printed.contains(words), "{code} {flag}: {printed}");
    }
}
