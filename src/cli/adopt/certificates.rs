//! The commands that create the new cluster's Secrets from the old etcd's. No key or password is printed.

use quorate_plan::names;
use quorate_plan::observed::guests::PodName;

use super::settings::Key;
use super::source::Source;
use crate::terminal::shell_quote;

pub(super) struct SecretCommands<'a> {
    /// The command `kubectl`, with the flags that select the cluster and the namespace.
    pub(super) kubectl: &'a str,
    pub(super) cluster: &'a str,
}

impl SecretCommands<'_> {
    /// The command that prints the value of a Secret's key.
    pub(super) fn read(&self, Key { secret, key }: &Key) -> String {
        let template = format!("{{{{index .data \"{key}\" | base64decode}}}}");
        format!(
            "{} get secret {} -o go-template={}",
            self.kubectl,
            shell_quote(secret),
            shell_quote(&template)
        )
    }

    /// The command that creates the Secret `CLUSTER-suffix`. It uses `apply`, so that it can be repeated for a second attempt.
    pub(super) fn create(&self, suffix: &str, content: &str) -> String {
        let Self { kubectl, cluster } = self;
        format!(
            "{kubectl} create secret generic {cluster}-{suffix} {content} --dry-run=client -o yaml | {kubectl} apply --server-side -f -"
        )
    }

    /// The commands that issue the members' certificates. `None` unless one CA signs the certificates of the old clients and peers,
    /// and the CA's key is mounted beside its certificate.
    pub(super) fn issue(&self, source: &Source, namespace: &str) -> Option<Vec<String>> {
        let flags = source.settings.flags();
        let file = flags
            .get("trusted-ca-file")
            .filter(|file| flags.get("peer-trusted-ca-file").is_none_or(|peer| peer == *file))?;
        if !file.contains(".crt") {
            return None;
        }
        let certificate = source.settings.secret_file(file)?;
        let key = source.settings.secret_file(&file.replace(".crt", ".key"))?;
        let domain = source
            .advertised
            .as_ref()
            .and_then(|url| PodName::of_url(url, namespace))
            .map(|name| name.domain);
        let domain =
            domain.filter(|domain| domain.contains('.')).unwrap_or_else(|| "svc.cluster.local".to_owned());
        let dns_names = |name: String| {
            [
                format!("{name}.{namespace}"),
                format!("{name}.{namespace}.svc"),
                format!("{name}.{namespace}.{domain}"),
                name,
            ]
        };
        let peers = dns_names(format!("*.{}", names::peers(self.cluster)));
        let old_names = source.services.iter().flat_map(|(service, pods)| {
            pods.iter().map(move |pod| format!("{pod}.{service}")).chain([service.clone()])
        });
        let server = old_names
            .chain([self.cluster.to_owned()])
            .flat_map(dns_names)
            .chain(peers.clone())
            .chain(["localhost".to_owned()]);
        let issue_one = |(suffix, subject, names): (&str, &str, Vec<String>)| {
            let file = format!("{}-{suffix}-new", self.cluster);
            let names = shell_quote(&format!("subjectAltName=DNS:{}", names.join(",DNS:")));
            format!(
                "{} > {file}-ca.crt && {} | openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365 -subj /CN={subject} -CA {file}-ca.crt -CAkey /dev/stdin \
                 -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth -addext {names} -keyout {file}.key -out {file}.crt && {} && rm {file}.key {file}.crt {file}-ca.crt",
                self.read(&certificate),
                self.read(&key),
                self.create(suffix, &format!("--from-file=ca.crt={file}-ca.crt --from-file=tls.crt={file}.crt --from-file=tls.key={file}.key"))
            )
        };
        let all = [
            ("server", "server", server.collect()),
            ("peer", "peer", peers.to_vec()),
            ("operator", "root", vec!["root".to_owned()]),
        ];
        Some(all.map(issue_one).to_vec())
    }
}
