//! Reads etcdctl's environment variables for the commands that take `--endpoints`. A flag takes precedence, and so does an EtcdCluster.

use std::ffi::OsString;
use std::path::Path;

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use quorate_etcd::address::Login;

use crate::problem::Problem;
use crate::terminal;

/// The arguments by which a command is about Kubernetes.
const OF_KUBERNETES: [&str; 5] = ["name", "namespace", "all_namespaces", "context", "kubeconfig"];

fn variable(name: &str) -> Option<String> {
    let value = std::env::var(format!("ETCDCTL_{name}")).ok()?;
    Some(value).filter(|value| !value.is_empty())
}

/// The URLs in `ETCDCTL_ENDPOINTS`. An address without a scheme has TLS if etcdctl would use it.
fn endpoints() -> Option<Vec<String>> {
    let is = |name, wanted: [&str; 2]| {
        variable(name).is_some_and(|value| wanted.contains(&&*value.to_lowercase()))
    };
    let has_tls = ["CACERT", "CERT", "KEY"].into_iter().any(|name| variable(name).is_some())
        || is("INSECURE_TRANSPORT", ["false", "0"])
        || is("INSECURE_SKIP_TLS_VERIFY", ["true", "1"]);
    let scheme = if has_tls { "https://" } else { "http://" };
    let url = |one: &str| format!("{}{one}", if one.contains("://") { "" } else { scheme });
    Some(variable("ENDPOINTS")?.split(',').map(str::trim).map(url).collect())
}

/// Whether the credentials in the variables are for these URLs, and not for another etcd.
fn are_meant_for(urls: &[String]) -> bool {
    endpoints().is_none_or(|meant| urls.iter().all(|url| meant.contains(url)))
}

/// The variables with an etcd's addresses and credentials; none if no variable names an etcd.
pub(crate) fn of_another_etcd() -> Vec<String> {
    let addresses = ["ENDPOINTS", "DISCOVERY_SRV"];
    if addresses.iter().all(|name| variable(name).is_none()) {
        return Vec::new();
    }
    let credentials = ["USER", "PASSWORD", "AUTH_JWT_TOKEN", "CACERT", "CERT", "KEY"];
    addresses.iter().chain(&credentials).map(|name| format!("ETCDCTL_{name}")).collect()
}

/// The user and the password for these URLs, unless a flag has named another client certificate. They never become arguments, which
/// other users of the machine can read.
pub(crate) fn login(urls: &[String], certificate: Option<&Path>) -> Result<Option<Login>, Problem> {
    let has_own_certificate =
        certificate.is_some_and(|file| variable("CERT").is_none_or(|set| file != Path::new(&set)));
    if has_own_certificate || !are_meant_for(urls) {
        return Ok(None);
    }
    let Some(user) = variable("USER") else { return Ok(None) };
    if let Some(password) = variable("PASSWORD") {
        return Ok(Some(Login { user, password }));
    }
    let (user, password) = user.split_once(':').ok_or_else(|| {
        Problem::Usage(
            "ETCDCTL_USER has no password: set ETCDCTL_PASSWORD, or give --user and --password-file"
                .to_owned(),
        )
    })?;
    Ok(Some(Login { user: user.to_owned(), password: password.to_owned() }))
}

/// Adds the flags for the endpoints and the certificates in the variables. A plugin of kubectl takes no endpoints from them.
pub(crate) fn add_flags(
    command: fn() -> Command,
    mut arguments: Vec<OsString>,
    is_plugin: bool,
) -> Vec<OsString> {
    let endpoints = if is_plugin { None } else { endpoints() };
    if endpoints.is_none() && variable("CACERT").is_none() {
        return arguments;
    }
    let command = command().ignore_errors(true);
    let Ok(matches) = command.clone().try_get_matches_from(&arguments) else { return arguments };
    let mut given = Given { command: &command, matches: &matches };
    let mut position = 1;
    while let Some((name, matches)) = given.matches.subcommand() {
        let Some(command) = given.command.find_subcommand(name) else { return arguments };
        given = Given { command, matches };
        position += 1;
    }
    let flags = given.missing_flags(endpoints);
    arguments.splice(position..position, flags.into_iter().map(OsString::from));
    arguments
}

/// The arguments of a subcommand, as far as they can be parsed.
struct Given<'a> {
    command: &'a Command,
    matches: &'a ArgMatches,
}

impl Given<'_> {
    fn missing_flags(&self, endpoints: Option<Vec<String>>) -> Vec<String> {
        let Some(id) = self.id_of("endpoints") else { return Vec::new() };
        let mut flags = Vec::new();
        let mut urls = self.values(id);
        if urls.is_empty() {
            if self.has_other_subject() || self.writes() {
                return flags;
            }
            let Some(endpoints) = endpoints else { return flags };
            urls = endpoints;
            terminal::print_error(&format!("Using ETCDCTL_ENDPOINTS: {}", urls.join(",")));
            flags.push(format!("--endpoints={}", urls.join(",")));
        }
        // The files belong together, so one flag replaces all of them.
        let files = ["cacert", "cert", "key"];
        let has = |flag: &str| self.id_of(flag).is_some_and(|id| !self.values(id).is_empty());
        let has_tls = urls.iter().any(|url| url.starts_with("https://"));
        if has_tls && are_meant_for(&urls) && !files.into_iter().any(has) && variable("CACERT").is_some() {
            flags.extend(
                files.iter().filter_map(|flag| Some(format!("--{flag}={}", variable(&flag.to_uppercase())?))),
            );
        }
        flags
    }

    /// Whether the command changes keys. It must name its etcd: during a failover the variables often lead to the other site.
    fn writes(&self) -> bool {
        ["promote", "release"].contains(&self.command.get_name()) || !self.values("yes").is_empty()
    }

    /// Whether the command is about an EtcdCluster, a StatefulSet or a backup, and so about no endpoints.
    fn has_other_subject(&self) -> bool {
        let has_any = |ids: &[&str]| ids.iter().any(|id| !self.values(id).is_empty());
        match self.command.get_name() {
            "adopt" => has_any(&["release", "statefulset", "follow"]),
            "lost" if has_any(&["cluster"]) => true,
            "du" | "history" if has_any(&["from"]) => true,
            _ => has_any(&OF_KUBERNETES) || self.values("what").len() > 1,
        }
    }

    fn id_of(&self, flag: &str) -> Option<&str> {
        let is_flag = |argument: &&clap::Arg| {
            argument.get_long_and_visible_aliases().is_some_and(|names| names.contains(&flag))
        };
        self.command.get_arguments().find(is_flag).map(|argument| argument.get_id().as_str())
    }

    /// The values that the user has given for an argument, which the command need not have.
    fn values(&self, id: &str) -> Vec<String> {
        let Ok(Some(values)) = self.matches.try_get_raw(id) else { return Vec::new() };
        if self.matches.value_source(id) == Some(ValueSource::DefaultValue) {
            return Vec::new();
        }
        values.map(|value| value.to_string_lossy().into_owned()).collect()
    }
}
