//! Clients of etcd's Go library, each with one connection to the Service (`tests/cluster/programs/clients`).

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Mutex;
use std::time::Duration;

use k8s_openapi::api::core::v1::{Secret, Service};
use serde::Deserialize;
use tempfile::TempDir;

use super::harm::network_of;
use super::matrix::lock;
use crate::support::Story;

/// What the worst client has seen since the start, in milliseconds.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Seen {
    /// The longest time without an acknowledged write.
    pub(crate) pause: u64,
    /// The time since its last one.
    pub(crate) waiting: u64,
    /// The longest time without an event.
    pub(crate) silence: u64,
    /// Of all clients.
    pub(crate) leases_lost: u64,
    /// The median of all clients' writes since the last report.
    pub(crate) median: Option<u64>,
}

impl Seen {
    /// The figures of a cell. `medians` are those before and late in an illness.
    pub(crate) fn figures(self, medians: Option<(u64, u64)>) -> String {
        let [pause, silence] =
            [self.pause, self.silence].map(|time| Duration::from_millis(time).as_secs_f64());
        let medians = medians.map_or_default(|(before, during)| format!("; median {before} → {during} ms"));
        format!("pause {pause:.1} s; watch {silence:.1} s; leases lost {}{medians}", self.leases_lost)
    }
}

pub(crate) struct Clients {
    program: Mutex<(Child, BufReader<ChildStdout>)>,
    _secret: TempDir,
}

impl Clients {
    /// Starts them in the network of a node, and returns when every member has its share.
    pub(crate) async fn connect(story: &Story, node: &str) -> Self {
        let secret = TempDir::new().unwrap();
        for (name, content) in story.api::<Secret>().get("main-client").await.unwrap().data.unwrap() {
            std::fs::write(secret.path().join(name), content.0).unwrap();
        }
        let address = story.api::<Service>().get("main").await.unwrap().spec.unwrap().cluster_ip.unwrap();
        let address = std::net::SocketAddr::new(address.parse().unwrap(), 2379);
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", network_of(node))).arg("clients");
        command
            .args([format!("https://{address}"), format!("main.{}.svc", story.namespace)])
            .arg(secret.path());
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut output = BufReader::new(child.stdout.take().unwrap());
        let members = story.addresses().await.len();
        let connected = tokio::task::spawn_blocking(move || {
            let mut count = String::new();
            output.read_line(&mut count).unwrap();
            assert_eq!(count.trim().parse(), Ok(4 * members), "not every member has its clients");
            output
        });
        Self { program: Mutex::new((child, connected.await.unwrap())), _secret: secret }
    }

    pub(crate) fn report(&self) -> Seen {
        let ((child, output), mut line) = (&mut *lock(&self.program), String::new());
        writeln!(child.stdin.as_mut().unwrap()).unwrap();
        output.read_line(&mut line).unwrap();
        serde_json::from_str(&line).unwrap()
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        let (child, _) = &mut *lock(&self.program);
        drop(child.kill().and_then(|()| child.wait()));
    }
}
