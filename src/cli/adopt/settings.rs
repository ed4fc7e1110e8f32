//! etcd's settings in a Pod: its arguments, its variables, and its configuration file.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ConfigMap, Container, EnvVar, KeyToPath, Pod, PodSpec, Secret};
use kube::ResourceExt as _;
use serde_json::Value;

use crate::connect::Host;

/// Bitnami's scripts give etcd this file if it exists, and write the variables `ETCD_CFG_*` into it.
const BITNAMI_FILE: &str = "/opt/bitnami/etcd/conf/etcd.yaml";

/// A key of a Secret.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Key {
    pub(super) secret: String,
    pub(super) key: String,
}

/// Flags by their names, without the leading dashes.
pub(super) type Flags = BTreeMap<String, String>;

#[derive(Default)]
pub(super) struct Settings {
    variables: BTreeMap<String, String>,
    /// Variables whose values are in Secrets, and stay there.
    secret_variables: BTreeMap<String, Key>,
    /// The keys of mounted Secrets, by path.
    secret_files: BTreeMap<String, Key>,
    /// The content of mounted ConfigMaps, by path.
    files: BTreeMap<String, String>,
    arguments: Flags,
    /// Whether the container's command is a script, whose arguments for etcd are not known.
    is_script: bool,
    /// Sources that could not be read.
    unread: Vec<String>,
}

/// The first container with `etcd` in its name.
pub(super) fn named_etcd(pod: &PodSpec) -> Option<&Container> {
    pod.containers.iter().find(|container| container.name.contains("etcd"))
}

/// The container that runs etcd: by its name, or else the first.
pub(super) fn etcd_container(pod: &PodSpec) -> Option<&Container> {
    named_etcd(pod).or(pod.containers.first())
}

impl Settings {
    pub(super) async fn read(host: &Host, pod: &Pod) -> Self {
        let mut settings = Self::default();
        let spec = pod.spec.clone().unwrap_or_default();
        let Some(container) = etcd_container(&spec) else { return settings };
        for from in container.env_from.iter().flatten() {
            let name = |key: &str| format!("{}{key}", from.prefix.as_deref().unwrap_or_default());
            if let Some(map) = &from.config_map_ref {
                let data = settings.read_config_map(host, &map.name).await;
                settings.variables.extend(data.into_iter().map(|(key, value)| (name(&key), value)));
            }
            if let Some(secret) = &from.secret_ref {
                let keys = settings.read_secret_keys(host, &secret.name).await;
                settings.secret_variables.extend(keys.into_iter().map(|key| (name(&key.key), key)));
            }
        }
        for variable in container.env.iter().flatten() {
            settings.read_variable(host, pod, variable).await;
        }
        settings.read_mounts(host, &spec, container).await;
        let words = container.command.iter().chain(&container.args).flatten();
        let words: Vec<String> = words.map(|word| settings.expand(word)).collect();
        settings.is_script = words.iter().any(|word| word.contains(char::is_whitespace));
        if settings.is_script && words.iter().any(|word| word.contains("export ") && word.contains("ETCD_")) {
            settings.unread.push("the variables that the start script exports".to_owned());
        }
        if !settings.is_script {
            settings.arguments = parse_arguments(&words);
        }
        settings
    }

    async fn read_config_map(&mut self, host: &Host, name: &str) -> BTreeMap<String, String> {
        let found = host.objects::<ConfigMap>().find(name).await;
        self.unread.extend(found.is_err().then(|| format!("the ConfigMap {name}")));
        found.ok().flatten().and_then(|map| map.data).unwrap_or_default()
    }

    async fn read_secret_keys(&mut self, host: &Host, name: &str) -> Vec<Key> {
        let found = host.objects::<Secret>().find(name).await;
        self.unread.extend(found.is_err().then(|| format!("the Secret {name}")));
        let data = found.ok().flatten().and_then(|secret| secret.data).unwrap_or_default();
        data.into_keys().map(|key| Key { secret: name.to_owned(), key }).collect()
    }

    async fn read_variable(&mut self, host: &Host, pod: &Pod, EnvVar { name, value, value_from }: &EnvVar) {
        let from = value_from.clone().unwrap_or_default();
        let value = if let Some(from) = from.secret_key_ref {
            self.secret_variables.insert(name.clone(), Key { secret: from.name, key: from.key });
            None
        } else if let Some(from) = from.config_map_key_ref {
            self.read_config_map(host, &from.name).await.remove(&from.key)
        } else if let Some(from) = from.field_ref {
            match from.field_path.as_str() {
                "metadata.name" => Some(pod.name_any()),
                "metadata.namespace" => pod.namespace(),
                "status.podIP" => pod.status.as_ref().and_then(|status| status.pod_ip.clone()),
                _ => None,
            }
        } else {
            value.as_ref().map(|value| self.expand(value))
        };
        self.variables.remove(name);
        self.variables.extend(value.map(|value| (name.clone(), value)));
    }

    async fn read_mounts(&mut self, host: &Host, pod: &PodSpec, container: &Container) {
        for mount in container.volume_mounts.iter().flatten() {
            let Some(volume) = pod.volumes.iter().flatten().find(|volume| volume.name == mount.name) else {
                continue;
            };
            let path = |key: &str, items: &Option<Vec<KeyToPath>>| {
                let file = match items.as_ref().filter(|items| !items.is_empty()) {
                    Some(items) => &items.iter().find(|item| item.key == key)?.path,
                    None => key,
                };
                match mount.sub_path.as_deref().filter(|path| !path.is_empty()) {
                    Some(only) => (only == file).then(|| mount.mount_path.clone()),
                    None => Some(format!("{}/{file}", mount.mount_path.trim_end_matches('/'))),
                }
            };
            let projected = || volume.projected.iter().flat_map(|all| all.sources.iter().flatten());
            let secrets =
                volume.secret.iter().filter_map(|one| Some((one.secret_name.as_ref()?, &one.items)));
            let secrets: Vec<_> = secrets
                .chain(projected().flat_map(|one| &one.secret).map(|one| (&one.name, &one.items)))
                .collect();
            for (name, items) in secrets {
                let keys = self.read_secret_keys(host, name).await;
                self.secret_files
                    .extend(keys.into_iter().filter_map(|key| Some((path(&key.key, items)?, key))));
            }
            let maps = volume.config_map.iter().map(|one| (&one.name, &one.items));
            let maps: Vec<_> = maps
                .chain(projected().flat_map(|one| &one.config_map).map(|one| (&one.name, &one.items)))
                .collect();
            for (name, items) in maps {
                let data = self.read_config_map(host, name).await;
                self.files
                    .extend(data.into_iter().filter_map(|(key, text)| Some((path(&key, items)?, text))));
            }
        }
    }

    /// Replaces `$(NAME)` as the kubelet does. A reference to an unknown variable stays.
    fn expand(&self, text: &str) -> String {
        let mut parts = text.split("$(");
        let first = parts.next().unwrap_or_default().to_owned();
        parts.fold(first, |expanded, part| {
            match part.split_once(')').and_then(|(name, rest)| Some((self.variables.get(name)?, rest))) {
                Some((value, rest)) => format!("{expanded}{value}{rest}"),
                None => format!("{expanded}$({part}"),
            }
        })
    }

    /// Takes the arguments of the running process in place of the container's.
    pub(super) fn ran_with(&mut self, words: &[String]) {
        self.arguments = parse_arguments(words);
        self.is_script = false;
    }

    fn flags_from_variables(&self, prefix: &str) -> Flags {
        let set = self.variables.iter().filter(|(_, value)| !value.is_empty());
        set.filter_map(|(name, value)| Some((flag_for_variable(name.strip_prefix(prefix)?), value.clone())))
            .collect()
    }

    /// The path of the configuration file, and its flags if it can be read.
    fn config_file(&self) -> Option<(&str, Option<Flags>)> {
        let named = self.arguments.get("config-file").or(self.variables.get("ETCD_CONFIG_FILE"));
        let added = self.flags_from_variables("ETCD_CFG_");
        let by_bitnami = (self.files.contains_key(BITNAMI_FILE) || !added.is_empty()).then_some(BITNAMI_FILE);
        let path = named.map(String::as_str).or(by_bitnami)?;
        let flags = match self.files.get(path) {
            Some(text) => parse_config_file(text),
            None => (!added.is_empty()).then(Flags::new),
        };
        Some((path, flags.map(|flags| flags.into_iter().chain(added).collect())))
    }

    /// The flags that etcd runs with, as far as they can be read. With a configuration file, etcd ignores arguments and variables.
    pub(super) fn flags(&self) -> Flags {
        match self.config_file() {
            Some((_, flags)) => flags.unwrap_or_default(),
            None => self.flags_from_variables("ETCD_").into_iter().chain(self.arguments.clone()).collect(),
        }
    }

    /// The sources of settings that could not be read, as phrases for a message.
    pub(super) fn unread(&self) -> Vec<String> {
        let file = self
            .config_file()
            .filter(|(_, flags)| flags.is_none())
            .map(|(path, _)| format!("the file {path}"));
        let secret = self
            .secret_variables
            .keys()
            .filter(|name| name.starts_with("ETCD_") && *name != "ETCD_ROOT_PASSWORD");
        let script = self.is_script.then(|| "the start script".to_owned());
        self.unread
            .iter()
            .cloned()
            .chain(file)
            .chain(secret.map(|name| format!("the variable {name}")))
            .chain(script)
            .collect()
    }

    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str)
    }

    pub(super) fn secret_file(&self, path: &str) -> Option<Key> {
        self.secret_files.get(path).cloned()
    }

    /// The Secret key in which Bitnami's chart has root's password.
    pub(super) fn password(&self) -> Option<Key> {
        let file = || self.secret_file(self.variable("ETCD_ROOT_PASSWORD_FILE")?);
        self.secret_variables.get("ETCD_ROOT_PASSWORD").cloned().or_else(file)
    }
}

fn flag_for_variable(variable: &str) -> String {
    variable.to_lowercase().replace('_', "-")
}

/// Parses a command line as Go does: one dash or two, and a value after `=` or in the next word. etcd has no positional
/// arguments, so a flag without a value is true.
fn parse_arguments(words: &[String]) -> Flags {
    let is_flag =
        |word: &str| word.starts_with('-') && word.trim_start_matches('-').starts_with(char::is_alphabetic);
    let mut words = words.iter().peekable();
    let mut flags = Flags::new();
    while let Some(word) = words.find(|word| is_flag(word)) {
        let word = word.trim_start_matches('-');
        let next = || (word, words.next_if(|next| !is_flag(next)).map_or("true", String::as_str));
        let (name, value) = word.split_once('=').unwrap_or_else(next);
        flags.insert(name.to_owned(), value.to_owned());
    }
    flags
}

/// Reads a configuration file as flags. The file has the flags for TLS in two sections, and durations in nanoseconds.
fn parse_config_file(text: &str) -> Option<Flags> {
    let value = |name: &str, value: &Value| match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()).filter(|text| !text.is_empty()),
        Value::Array(all) => Some(all.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(",")),
        Value::Number(number) if is_duration(name) => Some(format!("{number}ns")),
        Value::Bool(_) | Value::Number(_) | Value::Object(_) => Some(value.to_string()),
    };
    let mut flags = Flags::new();
    for (name, setting) in serde_saphyr::from_str::<BTreeMap<String, Value>>(text).ok()? {
        let prefix = match name.as_str() {
            "client-transport-security" => "",
            "peer-transport-security" => "peer-",
            _ => {
                flags.extend(value(&name, &setting).map(|value| (name, value)));
                continue;
            }
        };
        let section = setting.as_object().into_iter().flatten();
        flags.extend(
            section.filter_map(|(name, setting)| Some((format!("{prefix}{name}"), value(name, setting)?))),
        );
    }
    Some(flags)
}

fn is_duration(flag: &str) -> bool {
    ["-interval", "-timeout", "-time", "-duration"].iter().any(|end| flag.ends_with(end))
        && !["heartbeat-interval", "election-timeout"].contains(&flag)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> Flags {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn flags_are_read_in_every_spelling() {
        let mut settings = Settings {
            variables: map(&[("BYTES", "99"), ("ETCD_MAX_TXN_OPS", "7"), ("ETCD_CORS", "")]),
            ..Settings::default()
        };
        let words = "etcd --election-timeout 2500 -pre-vote -heartbeat-interval=500 --max-request-bytes=$(BYTES) --name $(NO) --nice -1 --last";
        settings.ran_with(&words.split(' ').map(|word| settings.expand(word)).collect::<Vec<_>>());
        let wanted = [
            ("election-timeout", "2500"),
            ("pre-vote", "true"),
            ("heartbeat-interval", "500"),
            ("max-request-bytes", "99"),
            ("name", "$(NO)"),
            ("nice", "-1"),
            ("last", "true"),
            ("max-txn-ops", "7"),
        ];
        assert_eq!(settings.flags(), map(&wanted));
    }

    #[test]
    fn a_configuration_file_takes_the_place_of_all_other_flags() {
        let text = "election-timeout: 2500\ngrpc-keepalive-min-time: 5000000000\nwal-dir:\npeer-transport-security: {auto-tls: true}";
        let mut settings = Settings {
            variables: map(&[("ETCD_MAX_TXN_OPS", "7"), ("ETCD_CFG_MAX_WALS", "3")]),
            files: map(&[(BITNAMI_FILE, text)]),
            ..Settings::default()
        };
        let wanted = [
            ("election-timeout", "2500"),
            ("grpc-keepalive-min-time", "5000000000ns"),
            ("peer-auto-tls", "true"),
            ("max-wals", "3"),
        ];
        assert_eq!((settings.flags(), settings.unread()), (map(&wanted), Vec::new()));
        settings.variables = map(&[("ETCD_CONFIG_FILE", "/made/by/a/script"), ("ETCD_MAX_TXN_OPS", "7")]);
        assert_eq!(
            (settings.flags(), settings.unread()),
            (Flags::new(), vec!["the file /made/by/a/script".to_owned()])
        );
    }
}
