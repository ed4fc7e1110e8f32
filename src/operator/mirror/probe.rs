//! Asks an agent for its status.

use quorate_client::http::read;
use quorate_plan::mirror::manifests::AGENT_PORT;
use quorate_report::mirror::status::AgentStatus;

/// The status of the agent at `ip`, or why it cannot be read.
pub async fn probe(ip: &str) -> Result<AgentStatus, String> {
    let host = if ip.contains(':') { format!("[{ip}]:{AGENT_PORT}") } else { format!("{ip}:{AGENT_PORT}") };
    let answer = read(&host, "/status").await?;
    serde_json::from_slice(&answer).map_err(|error| format!("{host}: its answer cannot be read: {error}"))
}
