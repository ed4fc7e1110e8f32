//! Converts an agent's file to the engine's settings. Pure: it reads no files and makes no requests.

use std::path::PathBuf;

use super::config::{AgentConfig, CredentialFiles, Fence, ForeignWrites, GivesUp, Site};
use super::problems::refusal_problem;
use super::status::{Problem, ProblemReason};
use crate::client::connect::{Access, UserName};
use crate::client::discover::is_encrypted;
use crate::config::{Config, InitialSyncPolicy, Limits, MirrorId};
use crate::engine::machine::{Mode, RunSettings};
use crate::engine::pace::Pace;
use crate::keyspace::{InvalidKeyspace, Mapping, Side};
use crate::run::RunRequest;
use crate::switchover::fence::closed_spans;
use crate::switchover::permissions::Writers;

/// The engine's settings. `resync` is set if the file requests a new scan.
pub fn run_request(config: &AgentConfig, resync: bool) -> Result<RunRequest, Problem> {
    let (source, target) = sites(config)?;
    config.sites.iter().try_for_each(|site| check_credentials(config, site))?;
    let keys = Config {
        mappings: key_mappings(config, &source.name, &target.name)?,
        ignore: config.ignore.clone(),
        ignore_at: ignore_at(config, &target.name)?,
        leases: config.leases,
    }
    .in_order();
    keys.keyspace().map_err(|error| new_problem(problem_reason(&error), error.to_string()))?;
    let id = mirror_id(config)?;
    Ok(RunRequest {
        settings: RunSettings {
            id,
            config: keys,
            policy: Some(InitialSyncPolicy { overwrite: config.overwrite, prune: config.prune }),
            limits: Limits::default().paced(config.limits.keys_per_second),
            epoch: String::new(),
            resync,
            approved: config.requests.resync.clone(),
            mode: Mode::Follow,
            ran: false,
            active: Some(source.name.clone()),
            repair: config.foreign_writes == ForeignWrites::Repair,
            observed: config.site.is_some(),
            shares_cluster_id: false,
        },
        source: access(source),
        target: access(target),
        pace: Pace { keys: config.limits.keys_per_second, bytes: config.limits.bytes_per_second },
        refuses_new_globs: !config.is_in_kubernetes(),
    })
}

/// The mirror's ID.
pub(super) fn mirror_id(config: &AgentConfig) -> Result<MirrorId, Problem> {
    MirrorId::new(&config.id).map_err(|error| new_problem(ProblemReason::MappingInvalid, error.to_string()))
}

/// The source and the target.
pub fn sites(config: &AgentConfig) -> Result<(&Site, &Site), Problem> {
    let [first, second] = &config.sites;
    if first.name == second.name {
        let text = format!("both sites are named {:?}; give them different names", first.name);
        return Err(new_problem(ProblemReason::UnknownSite, text));
    }
    match &config.active {
        active if *active == first.name => Ok((first, second)),
        active if *active == second.name => Ok((second, first)),
        active => Err(new_problem(
            ProblemReason::UnknownSite,
            format!("active: {active:?} names no site; write {:?} or {:?}", first.name, second.name),
        )),
    }
}

/// Writers of a site and the credentials to fence them; `None` if a user always stops the writers.
pub fn writers(config: &AgentConfig, site: &str) -> Result<Option<Writers>, Problem> {
    let (roles, root) = match &config.fence {
        Some(Fence::Manual) => return Ok(None),
        Some(Fence::Roles { roles, root }) => (roles.clone(), Some(root)),
        Some(Fence::Stopped { .. }) | None => (Vec::new(), None),
    };
    let config = config.with_active(site);
    let (source, _) = sites(&config)?;
    let refused = |message: String| new_problem(ProblemReason::FenceRefused, message);
    let missing = || refused(format!("fence.root has no entry for the site {site}; add one for each site"));
    let root = root.map_or(Ok(&source.credentials), |root| root.get(site).ok_or_else(missing))?;
    check_file_pairs(&format!("fence.root.{site}"), root).map_err(|problem| refused(problem.message))?;
    check_schemes(source, root).map_err(|problem| refused(problem.message))?;
    let settings = run_request(&config, false)?.settings;
    let keyspace =
        settings.config.keyspace().map_err(|error| new_problem(problem_reason(&error), error.to_string()))?;
    Ok(Some(Writers {
        id: settings.id,
        site: site.to_owned(),
        root: access(&Site { credentials: source.credentials.of_root(root), ..source.clone() }),
        own: access(source),
        roles,
        client_role: source.client_role.clone(),
        spans: closed_spans(&keyspace),
        is_default: config.has_default_fence(),
        auth: source.fence_auth,
    }))
}

/// Which keys are where after a switch.
pub(super) fn reverse_config(old: &AgentConfig) -> Result<Config, Problem> {
    let renames_keys = old
        .mappings
        .iter()
        .any(|prefixes| prefixes.values().any(|one| prefixes.values().any(|other| one != other)));
    if renames_keys && !old.ignore.is_empty() && old.ignore_site.is_none() {
        return Err(refusal_problem(
            "the mappings rename keys, so ignoreSite must say which site's names the ignore patterns match"
                .to_owned(),
        ));
    }
    Ok(run_request(&old.with_active(old.other(&old.active)), false)?.settings.config)
}

/// The mirror's own access to a site.
pub(super) fn site_access(config: &AgentConfig, name: &str) -> Access {
    access(config.of_site(name, config.sites.each_ref()))
}

/// Root's access to a site if the file has it, else the mirror's own.
pub(super) fn strongest_access(config: &AgentConfig, name: &str) -> Access {
    writers(config, name).ok().flatten().map_or_else(|| site_access(config, name), |writers| writers.root)
}

/// Checks the fields `site` and `givesUp`.
pub(super) fn check_pair(config: &AgentConfig) -> Result<(), Problem> {
    let active = &config.active;
    let follower = config.other(&config.active);
    if let Some(site) = config.site.as_ref().filter(|site| *site != active && *site != follower) {
        let text = format!("site: {site:?} names no site; write {active:?} or {follower:?}");
        return Err(new_problem(ProblemReason::UnknownSite, text));
    }
    let mistake = config.gives_up.as_ref().and_then(|GivesUp { site, attempt, .. }| match site {
        _ if site == active => {
            Some(format!("givesUp names {site}, which is active; remove givesUp to switch back to it"))
        }
        _ if site != follower => Some(format!("givesUp.site: {site:?} names no site; write {follower:?}")),
        _ => (*attempt == 0).then(|| "givesUp.attempt begins at 1; remove it".to_owned()),
    });
    if let Some(text) = mistake {
        return Err(new_problem(ProblemReason::UnknownSite, text));
    }
    Ok(())
}

/// Refuses incomplete credentials, with which the agent would connect as another user than its file says, or not at all.
fn check_credentials(config: &AgentConfig, site: &Site) -> Result<(), Problem> {
    check_file_pairs(&format!("the site {}", site.name), &site.credentials)?;
    check_schemes(site, &site.credentials)?;
    let encrypted = site.endpoints.iter().find(|endpoint| is_encrypted(endpoint) == Some(true));
    let (Some(endpoint), None) = (encrypted, &site.credentials.authority_file) else { return Ok(()) };
    let field = if config.is_in_kubernetes() { "tlsSecretRef" } else { "authorityFile" };
    let message =
        format!("the site {} has no {field} to check the certificate of {endpoint} by; add it", site.name);
    Err(new_problem(ProblemReason::CertificateRefused, message))
}

fn has_certificates(credentials: &CredentialFiles) -> bool {
    credentials.authority_file.is_some() || credentials.certificate_file.is_some()
}

/// Refuses credentials for an endpoint without a scheme. It would be dialled without TLS, and get passwords in clear text.
fn check_schemes(site: &Site, credentials: &CredentialFiles) -> Result<(), Problem> {
    let unknown = site.endpoints.iter().find(|endpoint| is_encrypted(endpoint).is_none());
    let Some(endpoint) = unknown else { return Ok(()) };
    let (reason, what, alternative) = if has_certificates(credentials) {
        (ProblemReason::CertificateRefused, "certificates", "remove the certificates")
    } else if credentials.password_file.is_some() {
        (ProblemReason::CredentialsRefused, "a password", "with http:// to send the password in clear text")
    } else {
        return Ok(());
    };
    let message = format!(
        "the site {} has {what}, but its endpoint {endpoint} would not be encrypted; begin it with https://, or {alternative}",
        site.name
    );
    Err(new_problem(reason, message))
}

/// Endpoints with `http://` whose site has certificates, which are not used for them.
pub(super) fn unencrypted_endpoints(config: &AgentConfig) -> Vec<&str> {
    let sites = config.sites.iter().filter(|site| has_certificates(&site.credentials));
    let endpoints = sites.flat_map(|site| &site.endpoints).map(String::as_str);
    endpoints.filter(|endpoint| is_encrypted(endpoint) == Some(false)).collect()
}

/// Checks that no half of a pair of files is missing.
fn check_file_pairs(place: &str, credentials: &CredentialFiles) -> Result<(), Problem> {
    let CredentialFiles { certificate_file, key_file, user_file, password_file, .. } = credentials;
    let halves = [
        ("certificateFile", certificate_file, "keyFile", key_file, ProblemReason::CertificateRefused),
        ("userFile", user_file, "passwordFile", password_file, ProblemReason::CredentialsRefused),
    ];
    for (one, one_file, other, other_file, reason) in halves {
        let (given, missing) = match (one_file, other_file) {
            (Some(_), None) => (one, other),
            (None, Some(_)) => (other, one),
            (Some(_), Some(_)) | (None, None) => continue,
        };
        return Err(new_problem(reason, format!("{place} has a {given} without a {missing}; add it")));
    }
    Ok(())
}

fn key_mappings(config: &AgentConfig, source: &str, target: &str) -> Result<Vec<Mapping>, Problem> {
    if config.mappings.is_empty() {
        return Ok(Config::whole().mappings);
    }
    let mapping = |prefixes: &std::collections::BTreeMap<String, String>| {
        let prefix_at = |site: &str| {
            let missing =
                || format!("mappings: one lacks a prefix for the site {site:?}; name both sites in each");
            prefixes.get(site).cloned().ok_or_else(|| new_problem(ProblemReason::MappingInvalid, missing()))
        };
        Ok(Mapping { source: prefix_at(source)?, target: prefix_at(target)? })
    };
    config.mappings.iter().map(mapping).collect()
}

/// The side whose key names the `ignore` patterns match.
fn ignore_at(config: &AgentConfig, target: &str) -> Result<Side, Problem> {
    match config.ignore_site.as_deref() {
        None => Ok(Side::Source),
        Some(site) if site == config.active => Ok(Side::Source),
        Some(site) if site == target => Ok(Side::Target),
        Some(site) => {
            let text = format!("ignoreSite: {site:?} names no site; write {:?} or {target:?}", config.active);
            Err(new_problem(ProblemReason::UnknownSite, text))
        }
    }
}

fn access(site: &Site) -> Access {
    let CredentialFiles { authority_file, certificate_file, key_file, user_file, password_file } =
        site.credentials.clone();
    let path = |file: Option<String>| file.map(PathBuf::from);
    Access {
        endpoints: site.endpoints.clone(),
        authority: path(authority_file),
        certificate: path(certificate_file).zip(path(key_file)),
        server_name: None,
        user: path(user_file).map(UserName::File).zip(path(password_file)),
    }
}

fn problem_reason(error: &InvalidKeyspace) -> ProblemReason {
    match error {
        InvalidKeyspace::Pattern { .. } | InvalidKeyspace::TooLarge(_) => ProblemReason::PatternInvalid,
        InvalidKeyspace::Overlap { .. } | InvalidKeyspace::NoMapping | InvalidKeyspace::OwnKeys(_) => {
            ProblemReason::MappingInvalid
        }
    }
}

fn new_problem(reason: ProblemReason, message: String) -> Problem {
    Problem { reason, message }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(more: &str) -> AgentConfig {
        let text = format!(
            r#"{{"fingerprint": "", "id": "default", "sites": [
            {{"name": "a", "endpoints": ["http://a:1"]}}, {{"name": "b", "endpoints": ["http://b:1"]}}]{more}}}"#
        );
        serde_json::from_str(&text).unwrap()
    }

    #[test]
    fn active_says_which_way_it_goes() {
        for (active, from, to) in [("a", "http://a:1", "http://b:1"), ("b", "http://b:1", "http://a:1")] {
            let run_request = run_request(&config(&format!(r#", "active": "{active}""#)), false).unwrap();
            assert_eq!(
                (run_request.source.endpoints, run_request.target.endpoints),
                (vec![from.to_owned()], vec![to.to_owned()])
            );
        }
    }

    #[test]
    fn mappings_and_patterns_go_by_the_names_of_sites() {
        let text = r#", "active": "b", "mappings": [{"a": "/x/", "b": "/y/"}], "ignore": ["/y/l.*"], "ignoreSite": "a""#;
        let keys = run_request(&config(text), true).unwrap().settings;
        let mapping = Mapping { source: "/y/".to_owned(), target: "/x/".to_owned() };
        assert_eq!(
            (keys.config.mappings, keys.config.ignore_at, keys.resync),
            (vec![mapping], Side::Target, true)
        );
    }

    #[test]
    fn roots_credentials_stand_for_those_of_the_mirror() {
        let text = r#", "active": "a", "mappings": [{"a": "/x/", "b": "/y/"}], "fence": {"Roles": {"roles": ["w"],
            "root": {"a": {"certificateFile": "r.crt", "keyFile": "r.key"}, "b": {"userFile": "u", "passwordFile": "p"}}}}"#;
        let mut config = config(text);
        for site in &mut config.sites {
            site.credentials.authority_file = Some("ca".to_owned());
            site.credentials.certificate_file = Some("m.crt".to_owned());
            site.credentials.key_file = Some("m.key".to_owned());
        }
        let of = |site: &str| writers(&config, site).unwrap().unwrap();
        let certificate = |name: &str| (format!("{name}.crt").into(), format!("{name}.key").into());
        let a = of("a");
        let b = of("b");
        assert_eq!((a.root.certificate, a.root.user), (Some(certificate("r")), None));
        assert_eq!((b.root.certificate, b.root.user.is_some()), (Some(certificate("m")), true));
        assert_eq!((a.root.authority, a.own.certificate), (Some("ca".into()), Some(certificate("m"))));
        assert_eq!((a.spans[0].start.as_slice(), b.spans[0].start.as_slice()), (&b"/x/"[..], &b"/y/"[..]));
        let manual = AgentConfig { fence: Some(Fence::Manual), ..config.clone() };
        assert!(writers(&manual, "a").unwrap().is_none());
        let Some(Fence::Roles { root, .. }) = &mut config.fence else { panic!("it is one of roles") };
        root.remove("b");
        assert_eq!(writers(&config, "b").unwrap_err().reason, ProblemReason::FenceRefused);
    }

    /// Half of a pair would be dropped, and the agent would connect without the other half.
    #[test]
    fn incomplete_credentials_are_refused_by_the_name_of_the_field() {
        let refused = |site: &str, more: &str| {
            let text =
                r#"{"id": "default", "active": "a", "sites": [SITE, {"name": "b", "endpoints": []}]MORE}"#;
            let text = text.replace("SITE", site).replace("MORE", more);
            let config: AgentConfig = serde_json::from_str(&text).unwrap();
            let problem =
                run_request(&config, false).map(drop).and_then(|()| writers(&config, "a").map(drop));
            problem.map_err(|problem| problem.message).err().unwrap_or_default()
        };
        let site = |scheme: &str, files: &[&str]| {
            let files: Vec<String> = files.iter().map(|file| format!(r#""{file}": "x""#)).collect();
            let credentials = files.join(", ");
            format!(r#"{{"name": "a", "endpoints": ["{scheme}://a:1"], "credentials": {{{credentials}}}}}"#)
        };
        for (files, expected) in [
            (&["authorityFile", "certificateFile"][..], "a certificateFile without a keyFile"),
            (&["authorityFile", "keyFile"], "a keyFile without a certificateFile"),
            (&["authorityFile", "userFile"], "a userFile without a passwordFile"),
            (&["authorityFile", "passwordFile"], "a passwordFile without a userFile"),
            (&["userFile", "passwordFile"], "no authorityFile to check the certificate of https://a:1"),
        ] {
            let problem = refused(&site("https", files), "");
            assert!(problem.contains("the site a has") && problem.contains(expected), "{files:?}: {problem}");
        }
        assert_eq!(refused(&site("http", &["userFile", "passwordFile"]), ""), "");
        assert_eq!(refused(&site("https", &["authorityFile"]), ""), "");
        let root = r#", "fence": {"Roles": {"roles": ["w"], "root": {"a": {"userFile": "x"}}}}"#;
        assert!(refused(&site("http", &[]), root).starts_with("fence.root.a has a userFile"));
    }

    #[test]
    fn endpoints_that_use_no_certificate_are_named_and_still_work() {
        let mut config = config(r#", "active": "a""#);
        config.sites[0].credentials.authority_file = Some("ca".to_owned());
        config.sites[0].endpoints.push("https://a:3".to_owned());
        assert_eq!(unencrypted_endpoints(&config), ["http://a:1"]);
        assert!(run_request(&config, false).is_ok());
    }

    #[test]
    fn an_endpoint_without_a_scheme_is_refused_beside_certificates() {
        let root = r#", "active": "a", "fence": {"Roles": {"root": {"a": {"certificateFile": "c", "keyFile": "k"}}}}"#;
        let mut config = config(root);
        config.sites[0].endpoints.push("a:2".to_owned());
        assert!(run_request(&config, false).is_ok());
        assert!(writers(&config, "a").unwrap_err().message.contains("endpoint a:2 would not be encrypted"));
        config.sites[0].credentials.authority_file = Some("ca".to_owned());
        assert_eq!(run_request(&config, false).unwrap_err().reason, ProblemReason::CertificateRefused);
    }

    #[test]
    fn an_endpoint_without_a_scheme_is_refused_beside_a_password() {
        let mut config = config(r#", "active": "a""#);
        config.sites[1].credentials.user_file = Some("user".to_owned());
        config.sites[1].credentials.password_file = Some("password".to_owned());
        assert!(run_request(&config, false).is_ok());
        config.sites[1].endpoints.push("b:2".to_owned());
        assert_eq!(run_request(&config, false).unwrap_err().reason, ProblemReason::CredentialsRefused);
    }

    #[test]
    fn invalid_settings_have_reasons_of_their_own() {
        for (more, reason) in [
            (r#", "active": "c""#, ProblemReason::UnknownSite),
            (r#", "active": "a", "ignoreSite": "c""#, ProblemReason::UnknownSite),
            (r#", "active": "a", "ignore": ["("]"#, ProblemReason::PatternInvalid),
            (r#", "active": "a", "mappings": [{"a": "/"}]"#, ProblemReason::MappingInvalid),
            (
                r#", "active": "a", "mappings": [{"a": "/", "b": "/"}, {"a": "/x", "b": "/x"}]"#,
                ProblemReason::MappingInvalid,
            ),
        ] {
            let problem = run_request(&config(more), false).err().map(|problem| problem.reason);
            assert_eq!(problem, Some(reason), "{more}");
        }
    }
}
