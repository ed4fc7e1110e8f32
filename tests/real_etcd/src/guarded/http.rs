//! etcd's JSON gateway, as far as the tests need it.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};

use crate::gateway::{self, base64, number};

/// A request to a member that hangs fails after this.
const DEADLINE: Duration = Duration::from_secs(5);

/// Sends one request; the error is etcd's answer or the network's.
pub fn post(address: SocketAddr, path: &str, body: &Value) -> Result<Value, String> {
    gateway::post(address, path, body, DEADLINE)
}

/// Writes one key.
pub fn put(address: SocketAddr, key: &str, value: &str) -> Result<(), String> {
    let body = json!({"key": base64(key.as_bytes()), "value": base64(value.as_bytes())});
    post(address, "/v3/kv/put", &body).map(drop)
}

/// Counts the keys that begin with a letter; linearizable.
pub fn count(address: SocketAddr, prefix: char) -> Result<u64, String> {
    let end = char::from(prefix as u8 + 1).to_string();
    let body = json!({"key": base64(prefix.to_string().as_bytes()), "range_end": base64(end.as_bytes()), "count_only": true});
    let answer = post(address, "/v3/kv/range", &body)?;
    Ok(number(&answer["count"]))
}

/// What a member says of itself.
#[derive(Debug, PartialEq, Eq)]
pub struct Status {
    pub cluster_id: u64,
    pub member_id: u64,
    pub leader: u64,
    pub raft_term: u64,
    pub raft_index: u64,
}

pub fn status(address: SocketAddr) -> Result<Status, String> {
    let answer = post(address, "/v3/maintenance/status", &json!({}))?;
    let field =
        |value: &Value| Some(number(value)).filter(|number| *number != 0).ok_or_else(|| answer.to_string());
    Ok(Status {
        cluster_id: field(&answer["header"]["cluster_id"])?,
        member_id: field(&answer["header"]["member_id"])?,
        leader: number(&answer["leader"]),
        raft_term: field(&answer["raftTerm"])?,
        raft_index: field(&answer["raftIndex"])?,
    })
}
