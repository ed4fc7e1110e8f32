//! A stand-in for the apiserver, on loopback.

use serde_json::json;
use tempfile::NamedTempFile;

/// Serves the router until the test ends. Returns a kubeconfig that leads to it.
pub(crate) async fn serve_as_apiserver(router: axum::Router) -> NamedTempFile {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let kubeconfig = json!({
        "clusters": [{"name": "test", "cluster": {"server": format!("http://{}", listener.local_addr().unwrap())}}],
        "users": [{"name": "test", "user": {}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    });
    tokio::spawn(axum::serve(listener, router).into_future());
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, kubeconfig.to_string()).unwrap();
    file
}
