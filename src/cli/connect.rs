//! The connection to the Kubernetes API: options of all commands that use it, and requests with a deadline.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::{Api, PostParams};
use kube::config::{Config, KubeConfigOptions, Kubeconfig, KubeconfigError};
use quorate_api::duration::parse_duration;

use crate::problem::{Problem, Request, classify};
use crate::terminal::quoted;

/// Options for the Kubernetes cluster and the namespace.
#[derive(clap::Args, Debug)]
pub(crate) struct Options {
    /// Namespace; default: that of the kubeconfig's context, else `default`.
    #[arg(short, long, value_name = "NAMESPACE")]
    namespace: Option<String>,
    /// Context of the kubeconfig.
    #[arg(long, value_name = "CONTEXT")]
    context: Option<String>,
    /// Kubeconfig file; default: the file in KUBECONFIG, else ~/.kube/config.
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// How long to wait for an answer of the Kubernetes API, such as 30s.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = positive)]
    timeout: Duration,
}

/// The Kubernetes cluster that the user has chosen.
#[derive(Clone)]
pub(crate) struct Host {
    pub(crate) client: kube::Client,
    /// Namespace of objects that are given by name only.
    pub(crate) namespace: String,
    /// Address of the API server, for messages.
    pub(crate) address: String,
    /// Deadline of each request.
    pub(crate) timeout: Duration,
}

impl Options {
    /// Reads the kubeconfig, without sending a request.
    pub(crate) async fn open(&self) -> anyhow::Result<Host> {
        let mut config = self.config().await?;
        // Only the deadline of `Host::call` applies, so that a timeout always has the same message.
        config.connect_timeout = None;
        let namespace = self.namespace.clone().unwrap_or_else(|| config.default_namespace.clone());
        let address = config.cluster_url.to_string().trim_end_matches('/').to_owned();
        let client = kube::Client::try_from(config).context("the kubeconfig cannot be used")?;
        Ok(Host { client, namespace, address, timeout: self.timeout })
    }

    /// The flags that lead another command to the same Kubernetes cluster and namespace.
    pub(crate) fn arguments(&self, host: &Host) -> String {
        let context = self.context.as_ref().map(|context| format!(" --context={}", quoted(context)));
        let file =
            self.kubeconfig.as_ref().map(|file| format!(" --kubeconfig={}", quoted(&file.to_string_lossy())));
        format!("-n {}{}{}", host.namespace, context.unwrap_or_default(), file.unwrap_or_default())
    }

    async fn config(&self) -> Result<Config, Problem> {
        let options = KubeConfigOptions { context: self.context.clone(), ..KubeConfigOptions::default() };
        if let Some(file) = &self.kubeconfig {
            let kubeconfig = Kubeconfig::read_from(file).map_err(|error| unusable(&error))?;
            return Config::from_custom_kubeconfig(kubeconfig, &options)
                .await
                .map_err(|error| unusable(&error));
        }
        match Config::from_kubeconfig(&options).await {
            Ok(config) => Ok(config),
            // A Pod has no kubeconfig but a service account.
            Err(KubeconfigError::ReadConfig(..) | KubeconfigError::FindPath) if self.context.is_none() => {
                Config::incluster().map_err(|_| {
                    Problem::Usage(
                        "no kubeconfig was found; set KUBECONFIG or give --kubeconfig FILE".to_owned(),
                    )
                })
            }
            Err(error) => Err(unusable(&error)),
        }
    }
}

fn unusable(error: &KubeconfigError) -> Problem {
    #[expect(clippy::wildcard_enum_match_arm, reason = "kube's enum depends on its features")]
    Problem::Usage(match error {
        KubeconfigError::LoadContext(name) if name.is_empty() => no_context(),
        KubeconfigError::CurrentContextNotSet => no_context(),
        KubeconfigError::LoadContext(name) => {
            format!("the kubeconfig has no context {name}; see `kubectl config get-contexts`")
        }
        KubeconfigError::ReadConfig(source, file) => {
            format!("the kubeconfig {} cannot be read: {source}", file.display())
        }
        // Only the first line is shown, because the next ones quote the file with its tokens.
        other => {
            let text = other.to_string();
            format!("the kubeconfig cannot be used: {}", text.lines().next().unwrap_or_default())
        }
    })
}

fn no_context() -> String {
    "the kubeconfig has no current context; give --context, or set one with `kubectl config use-context`"
        .to_owned()
}

impl Host {
    /// Sends a request with the deadline, and turns a failure into a [`Problem`].
    pub(crate) async fn call<T>(
        &self,
        request: Request<'_>,
        sent: impl Future<Output = kube::Result<T>>,
    ) -> Result<T, Problem> {
        match tokio::time::timeout(self.timeout, sent).await {
            Ok(answer) => answer.map_err(|error| classify(error, &request, &self.address)),
            Err(_) => Err(self.late()),
        }
    }

    /// Creates a Pod and returns its name.
    pub(crate) async fn create_pod(&self, pod: &Pod) -> Result<String, Problem> {
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), &self.namespace);
        let created = tokio::time::timeout(self.timeout, pods.create(&PostParams::default(), pod)).await;
        let request =
            Request { verb: "create", resource: "pods", name: None, namespace: Some(&self.namespace) };
        match created.map_err(|_| self.late())? {
            Ok(pod) => Ok(pod.name_any()),
            // Quotas and policies answer with the same code as a missing right, so their words are needed.
            Err(kube::Error::Api(refusal)) if refusal.is_forbidden() => {
                Err(Problem::Forbidden(refusal.message))
            }
            Err(error) => Err(classify(error, &request, &self.address)),
        }
    }

    /// The error after the deadline.
    pub(crate) fn late(&self) -> Problem {
        Problem::Timeout { address: self.address.clone(), seconds: self.timeout.as_secs_f64() }
    }
}

pub(crate) fn positive(text: &str) -> Result<Duration, String> {
    match parse_duration(text) {
        Ok(duration) if duration.is_zero() => Err("it must be longer than zero".to_owned()),
        parsed => parsed.map_err(|error| error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deadline_is_a_duration_above_zero() {
        assert_eq!(positive("1m30s"), Ok(Duration::from_secs(90)));
        for wrong in ["", "10", "soon", "0s", "-3s"] {
            assert!(positive(wrong).is_err(), "{wrong} was accepted");
        }
    }
}
