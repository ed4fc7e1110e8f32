//! Serves `/metrics`, `/livez`, `/readyz` and `/lag`; an agent also serves `/status`.
//!
//! **Invariant:** the port has no authentication, so no answer names a user's key, only its parent prefix.

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderName, StatusCode};
use axum::routing::get;
use quorate_report::OPEN_METRICS;
use tokio::net::TcpListener;

use crate::agent::run::Agent;
use crate::agent::status::AgentStatus;
use crate::metrics;
use crate::run::{Report, SharedReport};

/// Serves until the future is dropped. A mirror is ready while it copies: not after it has stopped, nor while source or
/// target does not answer.
pub async fn serve(
    listener: TcpListener,
    shared_report: SharedReport,
    agent: Option<Agent>,
) -> std::io::Result<()> {
    let report_agent = agent.clone();
    let report = move || report_agent.as_ref().map_or_else(|| shared_report.read().clone(), Agent::report);
    let metrics_report = report.clone();
    let ready_report = report.clone();
    let lag_report = report;
    let ready_agent = agent.clone();
    let metrics_agent = agent.clone();
    let scrape = move || metrics::text(&metrics_report(), metrics_agent.as_ref().map(Agent::status).as_ref());
    let mut routes =
        Router::new()
            .route("/metrics", get(move || async move { ([(CONTENT_TYPE, OPEN_METRICS)], scrape()) }))
            .route("/livez", get(async || "ok"))
            .route(
                "/readyz",
                get(move || async move {
                    readiness_response(&ready_report(), ready_agent.as_ref().map(Agent::idle))
                }),
            )
            .route("/lag", get(move || async move { format!("{:.3}\n", lag_report().lag_seconds) }));
    if let Some(agent) = agent {
        routes = routes.route("/status", get(move || async move { as_json(&agent.status()) }));
    }
    axum::serve(listener, routes).await
}

/// The answer of `/readyz`. `idle` says why an agent runs no engine, if nothing has gone wrong.
fn readiness_response(report: &Report, idle: Option<&'static str>) -> (StatusCode, String) {
    let problem = report.stopped.as_ref().map(ToString::to_string);
    let problem = problem.or_else(|| report.trouble().map(|trouble| trouble.text.clone()));
    match problem {
        None if report.view.is_some() => (StatusCode::OK, "ok".to_owned()),
        None => (StatusCode::SERVICE_UNAVAILABLE, idle.unwrap_or("it has just started").to_owned()),
        Some(problem) => (StatusCode::SERVICE_UNAVAILABLE, problem),
    }
}

fn as_json(status: &AgentStatus) -> ([(HeaderName, &'static str); 1], String) {
    // serde_json fails only for maps whose keys are not strings; there are none.
    ([(CONTENT_TYPE, "application/json")], serde_json::to_string(status).unwrap_or_default())
}
