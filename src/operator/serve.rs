//! The HTTP server for `/metrics`, `/livez` and `/readyz`.

use std::sync::Arc;

use axum::Router;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use quorate_report::OPEN_METRICS;
use tokio::net::TcpListener;

use crate::metrics::Metrics;

/// Serves until `stop` resolves. A replica without the lease is ready too, because it can take over.
pub(crate) async fn serve(
    listener: TcpListener,
    metrics: Arc<Metrics>,
    stop: impl Future<Output = ()> + Send + 'static,
) -> std::io::Result<()> {
    let scrape = move || async move {
        metrics
            .text()
            .map(|text| ([(CONTENT_TYPE, OPEN_METRICS)], text))
            .map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)
    };
    let routes = Router::new()
        .route("/metrics", get(scrape))
        .route("/livez", get(async || "ok"))
        .route("/readyz", get(async || "ok"));
    axum::serve(listener, routes).with_graceful_shutdown(stop).await
}
