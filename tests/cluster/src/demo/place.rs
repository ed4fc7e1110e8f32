//! The Kubernetes of the demo, and the programs that reach it.

use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::kind;
use crate::process::finish;
use crate::root::Root;
use crate::state::Cluster;

/// The namespace of everything that the demo changes or damages.
pub(super) const NAMESPACE: &str = "quorate-demo";

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Place {
    /// Quorate's command line.
    pub(super) quorate: PathBuf,
    pub(super) kubectl: PathBuf,
    /// `None`: KUBECONFIG or kubectl's default.
    pub(super) kubeconfig: Option<PathBuf>,
    /// `None`: the current one.
    pub(super) context: Option<String>,
    /// The directory with etcdctl.
    pub(super) etcdctl: Option<PathBuf>,
    pub(super) nodes: Nodes,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Nodes {
    /// Namespaces of this machine.
    BuiltIn,
    /// Containers of Docker.
    Kind,
    /// The demo has not created them, and does not touch them.
    Foreign,
}

impl Place {
    pub(crate) fn built_in(cluster: &Cluster, quorate: PathBuf) -> Self {
        Self {
            quorate,
            kubectl: cluster.program("kubectl"),
            kubeconfig: Some(cluster.kubeconfig()),
            context: None,
            etcdctl: Some(cluster.program("etcd-3.6")),
            nodes: Nodes::BuiltIn,
        }
    }

    pub(super) fn current_context(quorate: PathBuf) -> Self {
        Self {
            quorate,
            kubectl: "kubectl".into(),
            kubeconfig: None,
            context: None,
            etcdctl: None,
            nodes: Nodes::Foreign,
        }
    }

    /// Sets the environment for a program, so that it uses this cluster and finds etcdctl.
    pub(crate) fn tell<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        if let Some(kubeconfig) = &self.kubeconfig {
            command.env("KUBECONFIG", kubeconfig);
        }
        if let Some(etcdctl) = &self.etcdctl {
            command.env("PATH", kind::path(etcdctl));
        }
        command
    }

    fn context_flag(&self) -> Option<String> {
        self.context.as_ref().map(|context| format!("--context={context}"))
    }

    fn kubectl_command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(&self.kubectl);
        self.tell(&mut command).args(self.context_flag());
        // With this flag kubectl would not use the service account of a Pod.
        if self.kubeconfig.is_some() || self.context.is_some() {
            command.arg("--request-timeout=180s");
        }
        command.args(words);
        command
    }

    pub(super) fn kubectl(&self, words: &[&str]) -> Result<String> {
        finish(&mut self.kubectl_command(words))
    }

    /// Reads an object or a list; null if there is none.
    pub(super) fn get(&self, words: &[&str]) -> Result<Value> {
        let json = self.kubectl(&[&["get", "--ignore-not-found", "--output=json"], words].concat())?;
        if json.trim().is_empty() {
            return Ok(Value::Null);
        }
        Ok(serde_json::from_str(&json)?)
    }

    /// Applies a manifest in the demo's namespace.
    pub(super) fn apply(&self, manifest: &str) -> Result<()> {
        let mut command = self.kubectl_command(&["apply", "--namespace", NAMESPACE, "--filename=-"]);
        let mut kubectl =
            command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        kubectl.stdin.take().context("a piped child has an input")?.write_all(manifest.as_bytes())?;
        let output = kubectl.wait_with_output()?;
        if !output.status.success() {
            bail!("kubectl apply has failed: {}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(())
    }

    /// What `quorate status` prints for a cluster in the demo's namespace.
    pub(super) fn status(&self, cluster: &str) -> Result<String> {
        let mut command = Command::new(&self.quorate);
        let output = self
            .tell(command.args(["status", cluster, "--namespace", NAMESPACE]))
            .args(self.context_flag())
            .output()?;
        // Exit code 1 means that the status has advice, for example if all members are on one node.
        if !matches!(output.status.code(), Some(0 | 1)) {
            bail!("{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Runs a program as root where it sees the volumes of a node.
    pub(super) fn run_on_node(&self, node: &str, program: &str, arguments: &[&str]) -> Result<String> {
        match self.nodes {
            Nodes::BuiltIn => finish(Root::obtain()?.command(program).args(arguments)),
            Nodes::Kind => finish(Command::new("docker").args(["exec", node, program]).args(arguments)),
            Nodes::Foreign => bail!("the demo does not touch the node {node}, since it has not created it"),
        }
    }
}
