//! The agent's configuration: the file of `quorate mirror --config FILE`, as YAML.
//!
//! The file is separate from the engine's settings because the operator, or a user on a host of their own, writes it. It
//! names both sites, and `active` says which one is the source; a switchover changes only that field.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

pub use super::leases::LeasePolicy;

/// Bytes of a fingerprint, which is written in hex.
const FINGERPRINT_BYTES: usize = 8;

/// An agent's configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct AgentConfig {
    /// Hash of what the file requests, without the endpoints. The agent reports it in its status, so that a reader
    /// knows which version of the file the status is about. Computed if absent.
    #[serde(default)]
    pub fingerprint: String,
    /// Namespace of the EtcdMirror, for metrics and logs; empty outside Kubernetes.
    #[serde(default)]
    pub namespace: String,
    /// Name of the EtcdMirror.
    #[serde(default)]
    pub name: String,
    /// The mirror's ID, which is part of its own keys' names in etcd.
    pub id: String,
    /// Both sites.
    pub sites: [Site; 2],
    /// Name of the site that clients write to.
    pub active: String,
    /// Name of the site at which this agent runs, if another one runs at the other site.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// A user's decision that a site is lost, and that `active` goes on without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gives_up: Option<GivesUp>,
    /// Whether the revision rises across a switchover; absent: wherever it can, for the whole keyspace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revisions: Option<Revisions>,
    /// A user's confirmation for one switchover in which the revision cannot rise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clients_restart: Option<ClientsRestart>,
    /// The site that was last active, as far as the file's writer knows. Used while a site does not answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_active: Option<ActiveSite>,
    /// The last term in which etcd's records and `active` named the same site, as far as the file's writer knows. Only
    /// a change of `active` after that term requests a switch: see `src/mirror/agent/next_action.rs`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agreed_term: Option<u64>,
    /// Prefixes that correspond to each other, by site name. Empty: the whole keyspace.
    #[serde(default)]
    pub mappings: Vec<BTreeMap<String, String>>,
    /// Regular expressions of keys that are not mirrored.
    #[serde(default)]
    pub ignore: Vec<String>,
    /// Name of the site whose key names the patterns match; default: the active site when the mirror begins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ignore_site: Option<String>,
    /// Whether to copy or to pause.
    #[serde(default)]
    pub state: RunState,
    /// Whether the first sync may overwrite keys that differ in the target.
    #[serde(default)]
    pub overwrite: bool,
    /// Whether a first sync may delete keys that only the target has.
    #[serde(default)]
    pub prune: bool,
    /// How keys with a lease are copied.
    #[serde(default, with = "CapitalizedLeasePolicy")]
    pub leases: LeasePolicy,
    /// What happens after another client writes mirrored keys in the target.
    #[serde(default)]
    pub foreign_writes: ForeignWrites,
    /// How often source and target are compared; absent: only on request. On a host, the file's reader fills in a day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verify: Option<Verify>,
    /// Limits of the write rate.
    #[serde(default)]
    pub limits: RateLimits,
    /// How writers are kept out of the old site during a switch; absent: by roles, wherever the agent's own user is root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fence: Option<Fence>,
    /// One-time requests of a user.
    #[serde(default)]
    pub requests: Requests,
    /// Requests that were done before, as far as the file's writer knows, so that a restarted agent does not repeat
    /// them.
    #[serde(default, skip_serializing_if = "Requests::is_empty")]
    pub done: Requests,
}

/// One site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Site {
    /// Name of the site.
    pub name: String,
    /// URLs to dial, or domains whose SRV records name them (https+srv://DOMAIN); no others are used. A running agent takes over a changed list.
    pub endpoints: Vec<String>,
    /// Credentials for these endpoints.
    #[serde(default)]
    pub credentials: CredentialFiles,
    /// The role of an EtcdCluster's client Secret. A fence of roles covers it if it exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_role: Option<String>,
    /// What a fence does with the site's auth.
    #[serde(default, skip_serializing_if = "FenceAuth::is_left_alone")]
    pub fence_auth: FenceAuth,
}

/// What a fence does with the auth of a site.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FenceAuth {
    /// The site's owner decides. Auth that a fence has turned on becomes theirs.
    #[default]
    LeftAlone,
    /// The site is to have auth only while it is fenced.
    OnAndOff,
    /// The site is to have no auth, so auth that the fence has turned on earlier is turned off.
    OnlyOff,
}

impl FenceAuth {
    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
    fn is_left_alone(&self) -> bool {
        *self == Self::LeftAlone
    }
}

/// A user's confirmation that all clients restart after a switchover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientsRestart {
    /// The term that the switchover ends.
    pub term: u64,
}

/// A user's decision that a site is lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct GivesUp {
    pub site: String,
    /// The term that the failover ends.
    pub term: u64,
    /// Distinguishes this decision from an earlier one of the same term that was refused.
    #[serde(default = "first_attempt")]
    pub attempt: u32,
    /// Whether the remaining site may become active with a mix of old and new keys.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unfinished_scan: bool,
    /// Whether all clients restart, so that the revision need not rise.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub clients_restart: bool,
}

fn first_attempt() -> u32 {
    1
}

/// Formats the decision as one line of YAML.
impl std::fmt::Display for GivesUp {
    fn fmt(&self, to: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let attempt = if self.attempt > 1 { format!(", attempt: {}", self.attempt) } else { String::new() };
        let scan = if self.unfinished_scan { ", unfinishedScan: true" } else { "" };
        let restart = if self.clients_restart { ", clientsRestart: true" } else { "" };
        write!(to, "givesUp: {{site: {}, term: {}{attempt}{scan}{restart}}}", self.site, self.term)
    }
}

/// The site that is active in a term.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ActiveSite {
    pub site: String,
    pub term: u64,
}

/// What happens to the revision in a switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Revisions {
    /// Each site has its own, unrelated revisions.
    Independent,
    /// The new site begins above the old one, with its history compacted.
    Rising,
}

/// Names of credential files. An agent reads the files again when they change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct CredentialFiles {
    /// CA certificates of the servers, in PEM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authority_file: Option<String>,
    /// Client certificate, in PEM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_file: Option<String>,
    /// Private key of the client certificate, in PEM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_file: Option<String>,
    /// Name of the etcd user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user_file: Option<String>,
    /// Password of the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_file: Option<String>,
}

/// Whether the mirror copies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunState {
    /// Copies.
    #[default]
    Running,
    /// Writes nothing.
    #[serde(alias = "Stopped")]
    Paused,
}

/// The file spells a lease policy like the API, `Strip`; the checkpoint spells it `strip`.
#[derive(Serialize, Deserialize)]
#[serde(remote = "LeasePolicy")]
pub enum CapitalizedLeasePolicy {
    Strip,
    Skip,
    Recreate,
}

/// What happens after another client writes mirrored keys in the target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ForeignWrites {
    /// The mirror reports the writes.
    #[default]
    Report,
    /// The mirror reports the writes, and a scan makes the target equal to the source again.
    Repair,
}

/// Regular comparison of both sides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Verify {
    /// Seconds between the starts of two comparisons.
    pub every_seconds: u64,
}

/// Limits of the write rate; without them the mirror writes as fast as both sides can.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct RateLimits {
    /// Keys per second written to the target.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys_per_second: Option<u64>,
    /// Bytes per second written to the target.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
}

/// How writers are kept out during a switch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Fence {
    /// The user stops the writers before every change of `active`.
    Manual,
    /// The user has confirmed, for one switch, that the writers are stopped.
    Stopped {
        /// The term that this switch ends.
        term: u64,
    },
    /// On the old site these roles get READ instead of READWRITE; on the new site they get READWRITE back.
    Roles {
        /// Names of etcd roles, besides those that Quorate has made.
        #[serde(default)]
        roles: Vec<String>,
        /// Credentials of etcd's user root, by site name.
        root: BTreeMap<String, CredentialFiles>,
    },
}

/// One-time requests: a value that differs from the last one is a new request. A scan must not be repeated without a
/// request, because it undoes other clients' later writes to the target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Requests {
    /// Compare both sides now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verify: Option<String>,
    /// Scan both sides and write the differences. A plan that waits for approval is approved only by its hash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resync: Option<String>,
}

impl Requests {
    /// Whether nothing is requested.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl CredentialFiles {
    /// Root's credentials for a site. A missing CA is taken from the mirror's own credentials, and so is the
    /// certificate if root has a password.
    #[must_use]
    pub fn of_root(&self, root: &Self) -> Self {
        let own = self.clone();
        let root = root.clone();
        let uses_own_certificate = root.certificate_file.is_none() && root.user_file.is_some();
        let (certificate_file, key_file) = if uses_own_certificate {
            (own.certificate_file, own.key_file)
        } else {
            (root.certificate_file, root.key_file)
        };
        Self {
            authority_file: root.authority_file.or(own.authority_file),
            certificate_file,
            key_file,
            user_file: root.user_file,
            password_file: root.password_file,
        }
    }
}

impl AgentConfig {
    /// Whether the operator has written this file for an EtcdMirror. Otherwise a user on a host edits it.
    pub fn is_in_kubernetes(&self) -> bool {
        !self.name.is_empty()
    }

    /// Name of the other site.
    pub fn other(&self, site: &str) -> &str {
        let [first, second] = &self.sites;
        &self.of_site(site, [second, first]).name
    }

    /// Picks the element for `site` from two that are in the order of `sites`.
    pub fn of_site<T>(&self, site: &str, [first, second]: [T; 2]) -> T {
        if self.sites[0].name == site { first } else { second }
    }

    /// A copy of the configuration with another active site.
    #[must_use]
    pub fn with_active(&self, site: &str) -> Self {
        Self { active: site.to_owned(), ..self.clone() }
    }

    /// Whether the agent keeps writers out itself, or tries to.
    pub fn fences_roles(&self) -> bool {
        self.fence != Some(Fence::Manual)
    }

    /// Whether the agent fences roles although the file does not ask for that.
    pub fn has_default_fence(&self) -> bool {
        matches!(self.fence, None | Some(Fence::Stopped { .. }))
    }

    /// Whether a user has stopped the writers for the switchover that ends this term.
    pub fn are_writers_stopped(&self, term: u64) -> bool {
        self.fence == Some(Fence::Manual) || self.fence == Some(Fence::Stopped { term })
    }

    /// Whether auth that the fence has turned on at a site ends with the fence.
    pub fn fence_turns_auth_off(&self, site: &str) -> bool {
        !self.of_site(site, self.sites.each_ref()).fence_auth.is_left_alone()
    }

    /// Whether the agent raises the revision of a site that becomes active, or tries to.
    pub fn raises_revisions(&self) -> bool {
        let is_whole = self.mappings.iter().flat_map(BTreeMap::values).all(String::is_empty);
        self.revisions.map_or(is_whole, |revisions| revisions == Revisions::Rising)
    }

    /// Whether a user has confirmed that all clients restart when a site becomes active in this term. A failover may skip a term.
    pub fn do_clients_restart(&self, term: u64) -> bool {
        let is_of_failover = |gives_up: &GivesUp| {
            gives_up.clients_restart && (1..=2).contains(&term.saturating_sub(gives_up.term))
        };
        self.clients_restart.is_some_and(|confirmed| term.checked_sub(1) == Some(confirmed.term))
            || self.gives_up.as_ref().is_some_and(is_of_failover)
    }

    /// Sets the fingerprint, which changes whenever the request changes, but not with the endpoints.
    #[must_use]
    pub fn fingerprinted(self) -> Self {
        let mut asked = self.clone();
        asked.fingerprint.clear();
        // These fields record what is known, not what is requested.
        asked.agreed_term = None;
        asked.last_active = None;
        asked.done = Requests::default();
        for site in &mut asked.sites {
            site.endpoints.clear();
        }
        Self { fingerprint: config_digest(&asked), ..self }
    }

    /// Hash of everything, including the endpoints: it changes with every change of the file.
    pub fn digest(&self) -> String {
        config_digest(self)
    }
}

/// Why a pattern probably does not mean what its author thinks. `deploy/chart/templates/pattern-warnings.yaml` finds the
/// same patterns, except those of [`refused_form`].
pub fn likely_mistake(pattern: &str) -> Option<String> {
    refused_form(pattern).or_else(|| syntax_of_other_tools(pattern)).or_else(|| byte_mistake(pattern))
}

/// Why a pattern is refused unless a mirror already has it: it is a glob or a bare prefix. The CRD refuses the same patterns.
pub fn refused_form(pattern: &str) -> Option<String> {
    let bare_prefix = || {
        pattern
            .ends_with('/')
            .then(|| format!("must match a whole key: write {pattern}.* for the keys below it"))
    };
    glob_mistake(pattern).or_else(bare_prefix)
}

/// A list with commas, the line break of a block in YAML, or a search for the beginning of a key.
fn syntax_of_other_tools(pattern: &str) -> Option<String> {
    let is_space = |character: char| character.is_ascii_whitespace();
    if pattern.contains(",/") || pattern.contains(", /") {
        Some(
            "looks like a list, but a comma matches only a comma: write one pattern for each part".to_owned(),
        )
    } else if pattern.starts_with(is_space) || pattern.ends_with(is_space) {
        Some("has white space at an end, which a key must have too: remove it".to_owned())
    } else if pattern.starts_with('^') && pattern.ends_with(|last: char| last.is_ascii_alphanumeric()) {
        Some(format!("must match a whole key, also with ^: write {pattern}.* for the keys that begin so"))
    } else {
        None
    }
}

fn glob_mistake(pattern: &str) -> Option<String> {
    let is_of_name = |character: char| character.is_ascii_alphanumeric() || "_:-".contains(character);
    let repeats_a_letter = |pair: &[&str]| matches!(pair, [letter, "*"] if letter.chars().all(is_of_name));
    let correction = if let Some(directory) =
        pattern.strip_suffix("/*").or_else(|| pattern.strip_suffix("/**"))
    {
        format!("{directory}/.* for the keys below it")
    } else if let Some(ending) = pattern.strip_prefix("*.").filter(|ending| ending.chars().all(is_of_name)) {
        format!(r".*\.{ending} for the keys with this ending")
    } else if pattern.starts_with('*')
        || pattern.contains("/*")
        || split_into_tokens(pattern).windows(2).any(repeats_a_letter)
    {
        ".* for any text".to_owned()
    } else {
        return None;
    };
    Some(format!("looks like a glob, but is a regular expression: write {correction}"))
}

/// Patterns match bytes, and a character such as ü has several.
fn byte_mistake(pattern: &str) -> Option<String> {
    let sets_unicode = |group: &str| {
        group.chars().take_while(|flag| flag.is_ascii_lowercase() || *flag == '-').any(|flag| flag == 'u')
    };
    // An author who sets the flag `u` knows the difference between bytes and characters.
    if pattern.split("(?").skip(1).any(sets_unicode) {
        return None;
    }
    let tokens = split_into_tokens(pattern);
    let problem = tokens.iter().enumerate().find_map(|(index, token)| match *token {
        class if class.starts_with('[') && !class.is_ascii() => {
            Some(format!("{class} cannot contain a character such as ü: write (?u:{class})"))
        }
        word if word == r"\w" || word.starts_with('[') && word.contains(r"\w") => {
            Some(format!("{word} leaves out letters such as ü: write (?u:{word})"))
        }
        "." if !matches!(tokens.get(index + 1), Some(&("*" | "+"))) => Some(
            r"a single . matches no character such as ü: write (?u:.) for any character, or \. for a dot"
                .to_owned(),
        ),
        _ => None,
    })?;
    Some(format!("matches bytes, so {problem}"))
}

/// Splits a pattern into escapes such as `\w`, classes such as `[a-z]`, and single characters.
fn split_into_tokens(pattern: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    let mut start = 0;
    let mut is_escaped = false;
    let mut in_class = false;
    for (at, character) in pattern.char_indices() {
        match character {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '[' => in_class = true,
            ']' => in_class = false,
            _ => {}
        }
        if !is_escaped && !in_class {
            let end = at + character.len_utf8();
            tokens.extend(pattern.get(start..end));
            start = end;
        }
    }
    tokens
}

fn config_digest(config: &AgentConfig) -> String {
    // serde_json fails only for maps whose keys are not strings; there are none.
    let text = serde_json::to_string(config).unwrap_or_default();
    let hash = Sha256::digest(text.as_bytes());
    hash.iter().take(FINGERPRINT_BYTES).fold(String::new(), |text, byte| format!("{text}{byte:02x}"))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn site(name: &str) -> Site {
        let file = |file: &str| Some(format!("/etc/quorate/sites/{name}/tls/{file}"));
        let credentials = CredentialFiles {
            authority_file: file("ca.crt"),
            certificate_file: file("tls.crt"),
            key_file: file("tls.key"),
            ..CredentialFiles::default()
        };
        Site {
            fence_auth: FenceAuth::LeftAlone,
            name: name.to_owned(),
            endpoints: vec![format!("https://{name}.example:2379")],
            credentials,
            client_role: None,
        }
    }

    fn config() -> AgentConfig {
        let minimal = r#"{"fingerprint": "", "id": "default", "sites": [
            {"name": "a", "endpoints": []}, {"name": "b", "endpoints": []}], "active": "a"}"#;
        let config: AgentConfig = serde_json::from_str(minimal).unwrap();
        AgentConfig { sites: [site("south"), site("north")], active: "south".to_owned(), ..config }
    }

    #[test]
    fn the_file_and_the_checkpoint_keep_their_spelling_of_the_lease_policy() {
        let config = AgentConfig { leases: LeasePolicy::Recreate, ..config() };
        let file = serde_json::to_value(&config).unwrap();
        assert_eq!(file["leases"], "Recreate");
        assert_eq!(serde_json::from_value::<AgentConfig>(file).unwrap(), config);
        assert_eq!(serde_json::to_value(config.leases).unwrap(), "recreate");
    }

    #[test]
    fn the_file_can_be_read_by_a_person() {
        let fence = Fence::Roles {
            roles: vec!["writers".to_owned()],
            root: BTreeMap::from([("south".to_owned(), CredentialFiles::default())]),
        };
        let mapping =
            BTreeMap::from([("south".to_owned(), "/a/".to_owned()), ("north".to_owned(), "/b/".to_owned())]);
        let config = AgentConfig {
            mappings: vec![mapping],
            ignore: vec!["/locks(/.*)?".to_owned()],
            verify: Some(Verify { every_seconds: 3600 }),
            fence: Some(fence),
            ..config().fingerprinted()
        };
        let text = serde_saphyr::to_string(&config).unwrap();
        expect![[r#"
            fingerprint: 1f2a94d69e1e9fe0
            namespace: ""
            name: ""
            id: default
            sites:
            - name: south
              endpoints:
              - https://south.example:2379
              credentials:
                authorityFile: /etc/quorate/sites/south/tls/ca.crt
                certificateFile: /etc/quorate/sites/south/tls/tls.crt
                keyFile: /etc/quorate/sites/south/tls/tls.key
            - name: north
              endpoints:
              - https://north.example:2379
              credentials:
                authorityFile: /etc/quorate/sites/north/tls/ca.crt
                certificateFile: /etc/quorate/sites/north/tls/tls.crt
                keyFile: /etc/quorate/sites/north/tls/tls.key
            active: south
            mappings:
            - north: /b/
              south: /a/
            ignore:
            - /locks(/.*)?
            state: Running
            overwrite: false
            prune: false
            leases: Strip
            foreignWrites: Report
            verify:
              everySeconds: 3600
            limits: {}
            fence:
              Roles:
                roles:
                - writers
                root:
                  south: {}
            requests: {}
        "#]]
        .assert_eq(&text);
        assert_eq!(serde_saphyr::from_str::<AgentConfig>(&text).unwrap(), config);
    }

    #[test]
    fn everything_but_endpoints_is_another_fingerprint() {
        let before = config().fingerprinted();
        let mut moved = before.clone();
        moved.sites[0].endpoints.push("https://another.example:2379".to_owned());
        assert_eq!(moved.clone().fingerprinted().fingerprint, before.fingerprint);
        assert_ne!(moved.digest(), before.digest());
        let switched = AgentConfig { active: "north".to_owned(), ..before.clone() };
        let paused = AgentConfig { state: RunState::Paused, ..before.clone() };
        for changed in [switched, paused] {
            assert_ne!(changed.fingerprinted().fingerprint, before.fingerprint);
        }
    }

    #[test]
    fn a_misspelt_field_is_refused() {
        let text = serde_json::to_string(&config()).unwrap().replace("\"active\"", "\"activ\"");
        assert!(serde_json::from_str::<AgentConfig>(&text).is_err());
    }

    #[test]
    fn globs_and_bare_prefixes_are_named_with_their_correction() {
        for (pattern, correction) in [
            ("/locks/*", "/locks/.*"),
            ("/tmp/", "/tmp/.*"),
            ("/a/*/lock", "write .*"),
            ("*.lock", r"write .*\.lock"),
            ("/lock-*", "write .*"),
        ] {
            assert!(likely_mistake(pattern).unwrap().contains(correction), "{pattern}");
        }
        for pattern in ["/locks/.*", "/locks(/.*)?", "/one-key", "/a/[^/]*", r"/a\d*", "/[a*]"] {
            assert_eq!(likely_mistake(pattern), None, "{pattern}");
        }
    }

    #[test]
    fn the_forms_of_other_tools_are_named_but_not_refused() {
        for (pattern, named) in [
            ("/locks/.*,/sessions/.*", "a list"),
            ("/locks/.*, /sessions/.*", "a list"),
            ("/locks/.* ", "white space"),
            ("/locks/.*\n", "white space"),
            (" /locks/.*", "white space"),
            ("^/locks", "write ^/locks.*"),
        ] {
            assert!(likely_mistake(pattern).unwrap().contains(named), "{pattern:?}");
            assert_eq!(refused_form(pattern), None, "{pattern:?}");
        }
        for pattern in ["/a{1,3}/.*", "/a b/.*", "^/locks/.*", "^/one-key$", "/directory[/]", "/[a]*"] {
            assert_eq!(likely_mistake(pattern), None, "{pattern}");
        }
    }
}
