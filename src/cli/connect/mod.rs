//! The connection to the Kubernetes API, and the options of all commands that use it.

mod host;
mod kubeconfig;
mod login;
mod proxy;

use std::path::PathBuf;
use std::time::Duration;

use http::Uri;
use quorate_api::duration::parse_any_unit;

pub(crate) use self::host::{Host, Objects};
use self::kubeconfig::Selection;
use crate::terminal::shell_quote;

/// An alias of `--as` that works in every command. In `ctl`, `--as` names an EtcdUser.
pub(crate) const AS_USER: &str = "as-user";

/// Flags for the Kubernetes cluster and the namespace, which users of kubectl also write before the subcommand.
pub(crate) const KUBE_SCOPE_FLAGS: [&str; 4] = ["-n", "--namespace", "--context", "--kubeconfig"];

/// Options for the Kubernetes cluster and the namespace.
#[derive(clap::Args, Debug)]
pub(crate) struct Options {
    /// Namespace; default: the namespace of the kubeconfig's context, else `default`.
    #[arg(short, long, value_name = "NAMESPACE")]
    namespace: Option<String>,
    /// Context of the kubeconfig.
    #[arg(long, value_name = "CONTEXT")]
    context: Option<String>,
    /// Kubeconfig file; default: the files in KUBECONFIG, else ~/.kube/config.
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Kubernetes user to impersonate.
    #[arg(long = "as", alias = AS_USER, value_name = "USER")]
    impersonated: Option<String>,
    /// Kubernetes group to impersonate; can be repeated.
    #[arg(long, value_name = "GROUP", requires = "impersonated")]
    as_group: Vec<String>,
    /// How long to wait for an answer of the Kubernetes API, such as 30s.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = parse_positive_duration)]
    timeout: Duration,
}

impl Options {
    /// Reads the kubeconfig and logs in, without sending a request.
    pub(crate) async fn open(&self) -> anyhow::Result<Host> {
        let selection = Selection { file: self.kubeconfig.clone(), context: self.context.clone() };
        let mut config = selection.load()?;
        // Only the deadline of `Host::call` applies, so that a timeout always has the same message.
        config.connect_timeout = None;
        if let Some(user) = &self.impersonated {
            config.auth_info.impersonate = Some(user.clone());
        }
        if !self.as_group.is_empty() {
            config.auth_info.impersonate_groups = Some(self.as_group.clone());
        }
        let namespace = self.namespace.clone().unwrap_or_else(|| config.default_namespace.clone());
        let proxy = config
            .proxy_url
            .as_ref()
            .map(|proxy| format!(" (through the proxy {})", url_without_login(proxy)));
        let address = url_without_login(&config.cluster_url) + &proxy.unwrap_or_default();
        Ok(Host {
            client: login::client_with_login(config, selection).await?,
            namespace,
            address,
            timeout: self.timeout,
        })
    }

    /// The flags that lead another command to the same Kubernetes cluster and namespace, as the same user.
    pub(crate) fn arguments(&self, host: &Host) -> String {
        self.flags(host, ["context", AS_USER, "as-group"])
    }

    /// Like [`Self::arguments`], with the names that kubectl has for the flags.
    pub(crate) fn for_kubectl(&self, host: &Host) -> String {
        self.flags(host, ["context", "as", "as-group"])
    }

    pub(crate) fn for_helm(&self, host: &Host) -> String {
        self.flags(host, ["kube-context", "kube-as-user", "kube-as-group"])
    }

    fn flags(&self, host: &Host, [context_flag, as_user, as_group]: [&str; 3]) -> String {
        let flag = |name: &str, value: &str| format!(" --{name}={}", shell_quote(value));
        let mut flags = format!("-n {}", host.namespace);
        flags.extend(self.context.iter().map(|context| flag(context_flag, context)));
        flags.extend(self.kubeconfig.iter().map(|file| flag("kubeconfig", &file.to_string_lossy())));
        flags.extend(self.impersonated.iter().map(|user| flag(as_user, user)));
        flags.extend(self.as_group.iter().map(|group| flag(as_group, group)));
        flags
    }
}

/// A URL without its user and password.
fn url_without_login(url: &Uri) -> String {
    let address = url.authority().and_then(|all| all.as_str().rsplit('@').next()).unwrap_or_default();
    format!("{}://{address}{}", url.scheme_str().unwrap_or_default(), url.path().trim_end_matches('/'))
}

/// Parses the value of a flag.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, &'static str> {
    parse_any_unit(text).ok_or("give a duration such as 500ms, 30s, 1h30m or 1d")
}

pub(crate) fn parse_positive_duration(text: &str) -> Result<Duration, &'static str> {
    Some(parse_duration(text)?).filter(|duration| !duration.is_zero()).ok_or("it must be longer than zero")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deadline_is_a_duration_above_zero() {
        assert_eq!(parse_positive_duration("1m30s"), Ok(Duration::from_secs(90)));
        assert_eq!(
            ["500ms", "1d"].map(parse_positive_duration),
            [Ok(Duration::from_millis(500)), Ok(Duration::from_hours(24))]
        );
        for wrong in ["", "10", "soon", "0s", "-3s"] {
            assert!(parse_positive_duration(wrong).is_err(), "{wrong} was accepted");
        }
    }
}
