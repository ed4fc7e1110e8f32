//! A port of this machine that is forwarded to a port of one Pod, through the Kubernetes API.

use std::net::Ipv4Addr;
use std::sync::{Arc, Once};

use anyhow::Context as _;
use k8s_openapi::api::core::v1::Pod;
use kube::api::Portforwarder;
use quorate_etcd::flags::CLIENT_PORT;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

use crate::connect::Host;
use crate::problem::Problem;
use crate::terminal;

/// Address of the forwarded port.
pub(super) const ADDRESS: &str = "127.0.0.1";
/// Maximum number of simultaneous connections. etcdctl opens one or two; more have to wait.
const MAX_CONNECTIONS: usize = 32;

/// A forwarded port, which is closed when this is dropped.
pub(crate) struct Forward {
    /// The port on 127.0.0.1.
    pub(crate) port: u16,
    task: JoinHandle<()>,
}

impl Drop for Forward {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Forward {
    /// Forwards to the Pod's client port. The first connection is opened at once, so that a refusal is reported with its cause
    /// and not as etcdctl's "deadline exceeded".
    pub(crate) async fn open(host: &Host, pod: &str) -> anyhow::Result<Self> {
        Self::to_port(host, pod, CLIENT_PORT).await
    }

    pub(crate) async fn to_port(host: &Host, pod: &str, target: u16) -> anyhow::Result<Self> {
        let first = open_port_forward(host, pod, target).await?;
        let listener =
            TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.context("could not listen on 127.0.0.1")?;
        let port = listener.local_addr().context("could not read the port that was opened")?.port();
        let task = tokio::spawn(forward_connections(listener, first, host.clone(), pod.to_owned(), target));
        Ok(Self { port, task })
    }
}

async fn open_port_forward(host: &Host, pod: &str, target: u16) -> Result<Portforwarder, Problem> {
    let pods = host.objects::<Pod>().subresource("portforward");
    pods.send("create", Some(pod), pods.api.portforward(pod, &[target])).await
}

/// Forwards every connection separately. The first one uses the connection that is already open.
async fn forward_connections(
    listener: TcpListener,
    first: Portforwarder,
    host: Host,
    pod: String,
    target: u16,
) {
    let mut already_open = Some(first);
    let mut connections = JoinSet::new();
    // A client that retries would repeat the message without end.
    let reported = Arc::new(Once::new());
    loop {
        while connections.len() >= MAX_CONNECTIONS {
            connections.join_next().await;
        }
        let Ok((socket, _)) = listener.accept().await else {
            terminal::print_error("The local port was closed.");
            return;
        };
        let already_open = already_open.take();
        let host = host.clone();
        let pod = pod.clone();
        let reported = Arc::clone(&reported);
        connections.spawn(async move {
            let opened = match already_open {
                Some(already_open) => Ok(already_open),
                None => open_port_forward(&host, &pod, target).await,
            };
            let failure = match opened {
                Ok(forwarder) => relay_data(socket, forwarder, target).await,
                Err(problem) => Some(problem.to_string()),
            };
            if let Some(failure) = failure {
                reported.call_once(|| {
                    terminal::print_error(&format!("The connection to {pod} failed: {failure}."));
                });
            }
        });
    }
}

/// Copies data in both directions until one side ends. Returns a message for the kubelet's error, if there is one.
async fn relay_data(mut socket: TcpStream, mut forwarder: Portforwarder, target: u16) -> Option<String> {
    let mut stream = forwarder.take_stream(target)?;
    let kubelet_error = forwarder.take_error(target)?;
    let failure = tokio::select! {
        // Either side may close the connection at any time; etcdctl reports it if that is an error.
        _ = tokio::io::copy_bidirectional(&mut socket, &mut stream) => None,
        Some(error) = kubelet_error => Some(describe_kubelet_error(&error, target)),
    };
    forwarder.abort();
    failure
}

/// The kubelet passes on the container runtime's error, as text.
fn describe_kubelet_error(error: &str, target: u16) -> String {
    if error.contains("connection refused") {
        format!("nothing listens on its port {target}")
    } else {
        error.trim().to_owned()
    }
}
