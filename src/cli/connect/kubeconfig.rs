//! Finds the cluster and the user as kubectl does. kube's own loader refuses lists and proxies that kubectl accepts.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use http::Uri;
use kube::config::{Cluster, Config, ExecAuthCluster, Kubeconfig, KubeconfigError};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use secrecy::ExposeSecret as _;

use super::proxy;
use crate::problem::Problem;

/// The values of `--kubeconfig` and `--context`.
#[derive(Clone, Debug)]
pub(super) struct Selection {
    pub(super) file: Option<PathBuf>,
    pub(super) context: Option<String>,
}

impl Selection {
    /// Loads the configuration. The service account of a Pod is used only if there is no kubeconfig and no `--context`.
    pub(super) fn load(&self) -> Result<Config, Problem> {
        if let Some(file) = &self.file {
            let missing = || Problem::Usage(format!("the kubeconfig {} does not exist", file.display()));
            return self.select(&read_file(file)?.ok_or_else(missing)?);
        }
        let listed = std::env::var_os("KUBECONFIG").unwrap_or_default();
        if !listed.is_empty() {
            let missing = || Problem::Usage(format!("no file in KUBECONFIG exists: {}", listed.display()));
            return self.select(&merge_files(std::env::split_paths(&listed))?.ok_or_else(missing)?);
        }
        if let Some(kubeconfig) = merge_files(std::env::home_dir().map(|home| home.join(".kube/config")))? {
            return self.select(&kubeconfig);
        }
        if let Ok(config) = Config::incluster()
            && self.context.is_none()
        {
            return Ok(config);
        }
        Err(Problem::Usage("no kubeconfig was found; set KUBECONFIG or give --kubeconfig FILE".to_owned()))
    }

    fn select(&self, kubeconfig: &Kubeconfig) -> Result<Config, Problem> {
        let name = self.context.as_ref().filter(|name| !name.is_empty());
        let Some(name) = name.or(kubeconfig.current_context.as_ref()) else {
            return Err(incomplete_problem(
                "current context; give --context, or set one with `kubectl config use-context`",
            ));
        };
        let context = kubeconfig.contexts.iter().find(|one| one.name == *name);
        let Some(context) = context.and_then(|one| one.context.as_ref()) else {
            return Err(incomplete_problem(&format!("context {name}; see `kubectl config get-contexts`")));
        };
        let cluster = kubeconfig.clusters.iter().find(|one| one.name == context.cluster);
        let Some(cluster) = cluster.and_then(|one| one.cluster.as_ref()) else {
            return Err(incomplete_problem(&format!(
                "cluster {}, which its context {name} names",
                context.cluster
            )));
        };
        let user = kubeconfig.auth_infos.iter().find(|one| Some(&one.name) == context.user.as_ref());
        let mut user = user.and_then(|one| one.auth_info.clone()).unwrap_or_default();

        let details = ExecAuthCluster::try_from(cluster).map_err(|error| unusable_problem(&error))?;
        let Some(server) = server_url(cluster) else {
            return Err(incomplete_problem(&format!(
                "valid URL as the server of its cluster {}",
                context.cluster
            )));
        };
        let mut config = Config::new(server);
        if let Some(namespace) = context.namespace.clone() {
            config.default_namespace = namespace;
        }
        config.root_cert =
            details.certificate_authority_data.as_deref().map(parse_certificates).transpose()?;
        config.accept_invalid_certs = cluster.insecure_skip_tls_verify.unwrap_or_default();
        config.tls_server_name.clone_from(&cluster.tls_server_name);
        config.proxy_url = proxy::choose_proxy(&config.cluster_url, cluster.proxy_url.as_deref(), |name| {
            std::env::var(name).ok()
        })?;
        if let Some(plugin) = user.exec.as_mut().filter(|plugin| plugin.provide_cluster_info) {
            plugin.cluster = Some(details);
        }
        config.auth_info = user;
        Ok(config)
    }
}

/// Merges the files that exist; the first one wins a conflict. `None` if none exists.
fn merge_files(files: impl IntoIterator<Item = PathBuf>) -> Result<Option<Kubeconfig>, Problem> {
    let mut merged: Option<Kubeconfig> = None;
    for file in files {
        if let Some(next) = read_file(&file)? {
            merged = Some(merged.unwrap_or_default().merge(next).map_err(|error| unusable_problem(&error))?);
        }
    }
    Ok(merged)
}

fn read_file(file: &Path) -> Result<Option<Kubeconfig>, Problem> {
    let name = file.display();
    match Kubeconfig::read_from(file) {
        Ok(kubeconfig) => Ok(Some(without_empty_values(kubeconfig))),
        Err(KubeconfigError::ReadConfig(error, _)) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(KubeconfigError::ReadConfig(error, _)) => {
            Err(Problem::Usage(format!("the kubeconfig {name} cannot be read: {error}")))
        }
        // The parser's message quotes the file, with its tokens.
        Err(KubeconfigError::Parse(error)) => {
            let line = error.location().map_or_default(|at| format!(" in line {}", at.line()));
            Err(Problem::Usage(format!("the kubeconfig {name} is invalid{line}; correct it")))
        }
        Err(error) => Err(unusable_problem(&error)),
    }
}

/// Removes empty strings, which to kubectl mean that a field is not set.
fn without_empty_values(mut kubeconfig: Kubeconfig) -> Kubeconfig {
    let mut texts = vec![&mut kubeconfig.current_context];
    let mut paths = Vec::new();
    for context in kubeconfig.contexts.iter_mut().filter_map(|one| one.context.as_mut()) {
        texts.push(&mut context.namespace);
    }
    for cluster in kubeconfig.clusters.iter_mut().filter_map(|one| one.cluster.as_mut()) {
        texts.extend([
            &mut cluster.certificate_authority_data,
            &mut cluster.tls_server_name,
            &mut cluster.proxy_url,
        ]);
        paths.push(&mut cluster.certificate_authority);
    }
    for user in kubeconfig.auth_infos.iter_mut().filter_map(|one| one.auth_info.as_mut()) {
        texts.extend([&mut user.username, &mut user.client_certificate_data, &mut user.impersonate]);
        paths.extend([&mut user.token_file, &mut user.client_certificate, &mut user.client_key]);
        for secret in [&mut user.token, &mut user.client_key_data] {
            secret.take_if(|secret| secret.expose_secret().is_empty());
        }
    }
    for text in texts {
        text.take_if(|text| text.is_empty());
    }
    // kube has prepended the kubeconfig's directory to each path, so an empty one now ends with a separator.
    for path in paths {
        path.take_if(|path| path.is_empty() || path.ends_with(std::path::MAIN_SEPARATOR));
    }
    kubeconfig
}

fn server_url(cluster: &Cluster) -> Option<Uri> {
    let server = cluster.server.as_deref()?;
    let url = if server.contains("://") { server.to_owned() } else { format!("https://{server}") };
    url.parse().ok().filter(|url: &Uri| url.host().is_some_and(|host| !host.is_empty()))
}

fn parse_certificates(pem: &[u8]) -> Result<Vec<Vec<u8>>, Problem> {
    let all: Vec<_> = CertificateDer::pem_slice_iter(pem).flatten().map(|one| one.to_vec()).collect();
    if all.is_empty() {
        Err(incomplete_problem("PEM certificate in its certificate-authority"))
    } else {
        Ok(all)
    }
}

fn incomplete_problem(what: &str) -> Problem {
    Problem::Usage(format!("the kubeconfig has no {what}"))
}

fn unusable_problem(error: &KubeconfigError) -> Problem {
    Problem::Usage(format!("the kubeconfig cannot be used: {error}"))
}
