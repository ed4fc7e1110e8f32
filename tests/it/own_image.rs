//! The operator's start while its apiserver is down. The apiserver is a stand-in on loopback.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::http::StatusCode;
use serde_json::json;

use crate::stand_in::serve_as_apiserver;

/// The first requests fail as during an outage, and all others are refused.
#[tokio::test]
async fn the_operator_waits_for_its_apiserver_and_ends_at_a_refusal() {
    const FAILURES: [StatusCode; 2] = [StatusCode::SERVICE_UNAVAILABLE, StatusCode::INTERNAL_SERVER_ERROR];
    let requests = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&requests);
    let answer = move || {
        let code =
            FAILURES.get(count.fetch_add(1, Ordering::Relaxed)).copied().unwrap_or(StatusCode::FORBIDDEN);
        let status = json!({"status": "Failure", "code": code.as_u16(), "message": code.canonical_reason()});
        std::future::ready((code, status.to_string()))
    };
    let file = serve_as_apiserver(axum::Router::new().fallback(answer)).await;
    let mut operator = tokio::process::Command::new(env!("CARGO_BIN_EXE_quorate"));
    operator
        .args(["operator", "--listen=127.0.0.1:0", "--identity=own"])
        .env_clear()
        .env("KUBECONFIG", file.path());
    let errors = String::from_utf8(operator.output().await.unwrap().stderr).unwrap();
    assert!(errors.contains("QUORATE_IMAGE") && errors.contains("Forbidden"), "{errors}");
    assert!(requests.load(Ordering::Relaxed) > FAILURES.len());
}
