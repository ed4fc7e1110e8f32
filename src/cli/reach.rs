//! Reaches the members of an etcd from this machine: those of an EtcdCluster through forwarded ports, or any others by
//! their URLs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use kube::ResourceExt as _;
use quorate_client::survey::survey;
use quorate_etcd::address::{Address, ClientIdentity};
use quorate_etcd::survey::{Answer, Survey};
use quorate_plan::names;

use crate::ctl::{Forward, identity_of, secret};
use crate::problem::Problem;
use crate::{connect, status};

/// Members of any etcd.
#[derive(clap::Args, Debug)]
pub(crate) struct Endpoints {
    /// Client URLs of any etcd, such as https://10.0.0.1:2379,https://10.0.0.2:2379, in place of an EtcdCluster.
    #[arg(long = "endpoints", id = "endpoints", value_name = "URLS", value_delimiter = ',')]
    pub(crate) urls: Vec<String>,
    /// File with the authorities of the members' certificates, for --endpoints with https.
    #[arg(long, value_name = "FILE", requires = "endpoints")]
    cacert: Option<PathBuf>,
    /// File with a client certificate, if members need one. If auth is on, its common name must be a user with the
    /// rights for the command.
    #[arg(long, value_name = "FILE", requires_all = ["cacert", "key"])]
    cert: Option<PathBuf>,
    /// File with the key of the client certificate.
    #[arg(long, value_name = "FILE", requires_all = ["cacert", "cert"])]
    key: Option<PathBuf>,
}

/// Which etcd a command is about.
#[derive(clap::Args, Debug)]
pub(crate) struct Target {
    #[command(flatten)]
    endpoints: Endpoints,
    #[command(flatten)]
    pub(crate) connection: connect::Options,
}

/// Addresses by the names of members, or by their URLs, and the certificate to use.
pub(crate) type Reached = (BTreeMap<String, Address>, Option<ClientIdentity>);

/// Members that can be asked. Forwarded ports are closed when this is dropped.
pub(crate) struct Members {
    pub(crate) addresses: BTreeMap<String, Address>,
    pub(crate) identity: Option<ClientIdentity>,
    /// The answer of each member.
    pub(crate) survey: Survey,
    _forwards: Vec<Forward>,
}

impl Target {
    /// Whether it is an etcd that Quorate does not run.
    pub(crate) fn is_foreign(&self) -> bool {
        !self.endpoints.urls.is_empty()
    }

    /// Connects to the members of the EtcdCluster `name`, as etcd's user root, or to the endpoints.
    pub(crate) async fn open(&self, name: Option<&str>) -> anyhow::Result<Members> {
        let ((addresses, identity), forwards) = match (name, self.endpoints.urls.is_empty()) {
            (Some(name), true) => self.forward(name).await?,
            (None, false) => (self.endpoints.open()?, Vec::new()),
            (Some(_), false) | (None, true) => {
                let what = "name an EtcdCluster, or give the URLs of another etcd with --endpoints";
                return Err(Problem::Usage(what.to_owned()).into());
            }
        };
        let survey = survey(addresses.clone(), identity.as_ref()).await;
        Ok(Members { addresses, identity, survey, _forwards: forwards })
    }

    async fn forward(&self, name: &str) -> anyhow::Result<(Reached, Vec<Forward>)> {
        let host = self.connection.open().await?;
        let cluster = status::understand(&status::get(&host, name).await?)?;
        let identity = match secret(&cluster, name, true)? {
            Some(secret) => Some(identity_of(&host, name, &secret).await?),
            None => None,
        };
        let namespace = cluster.namespace().unwrap_or_default();
        let (mut addresses, mut forwards, mut refused) = (BTreeMap::new(), Vec::new(), None);
        for member in cluster.status.iter().flat_map(|status| &status.members) {
            match Forward::open(&host, &member.name).await {
                Ok(forward) => {
                    let dial = format!("127.0.0.1:{}", forward.port);
                    let own = names::address(&namespace, name, &member.name);
                    addresses.insert(member.name.clone(), Address { dial, name: own });
                    forwards.push(forward);
                }
                Err(error) => refused = Some(error),
            }
        }
        match refused {
            Some(error) if addresses.is_empty() => Err(error),
            Some(_) | None => Ok(((addresses, identity), forwards)),
        }
    }
}

impl Endpoints {
    /// Reads the URLs and the files.
    pub(crate) fn open(&self) -> anyhow::Result<Reached> {
        let addresses = addresses(&self.urls)?;
        let identity = self.identity()?;
        if self.urls.iter().any(|url| url.starts_with("https://")) != identity.is_some() {
            let what = "https:// endpoints need --cacert, and http:// endpoints must not have it";
            return Err(Problem::Usage(what.to_owned()).into());
        }
        Ok((addresses, identity))
    }

    fn identity(&self) -> anyhow::Result<Option<ClientIdentity>> {
        let read =
            |file: &Path| std::fs::read(file).with_context(|| format!("could not read {}", file.display()));
        let Some(authority) = &self.cacert else { return Ok(None) };
        let own = |file: &Option<PathBuf>| file.as_deref().map_or(Ok(Vec::new()), read);
        let (certificate, key) = (own(&self.cert)?, own(&self.key)?);
        Ok(Some(ClientIdentity { authority: read(authority)?, certificate, key }))
    }
}

impl Members {
    /// The members that read with quorum, followers first, since a command burdens the one that it asks.
    pub(crate) fn reading(&self) -> Vec<(&String, &Answer)> {
        let answers = self.survey.iter().filter_map(|(name, answer)| Some((name, answer.as_ref().ok()?)));
        let mut reading: Vec<_> = answers.filter(|(_, answer)| answer.quorum.is_some()).collect();
        reading.sort_by_key(|(_, answer)| answer.leader == Some(answer.member_id));
        reading
    }

    /// The first of them, or why there is none.
    pub(crate) fn best(&self) -> Result<&String, Problem> {
        self.reading().first().map(|(name, _)| *name).ok_or_else(|| {
            let silence = |(name, answer): (&String, &Result<Answer, String>)| match answer {
                Ok(_) => format!("{name} has no quorum"),
                Err(silence) => format!("{name}: {silence}"),
            };
            let seen: Vec<String> = self.survey.iter().map(silence).collect();
            Problem::Other(format!("no member reads with quorum ({})", seen.join("; ")))
        })
    }
}

/// Addresses of client URLs.
pub(crate) fn addresses(endpoints: &[String]) -> Result<BTreeMap<String, Address>, Problem> {
    let address = |url: &String| {
        let dial = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"));
        let dial = dial.map(|dial| dial.trim_end_matches('/')).filter(|dial| dial.contains(':'));
        let (host, _) = dial.and_then(|dial| dial.rsplit_once(':')).ok_or_else(|| {
            Problem::Usage(format!("{url} is not a client URL; use one such as https://10.0.0.1:2379"))
        })?;
        let name = host.trim_matches(['[', ']']).to_owned();
        Ok((url.clone(), Address { dial: dial.unwrap_or_default().to_owned(), name }))
    };
    endpoints.iter().map(address).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_url_with_a_port() {
        let of = |url: &str| addresses(&[url.to_owned()]).ok().and_then(|mut all| all.remove(url));
        assert_eq!(of("https://10.0.0.1:2379").unwrap().name, "10.0.0.1");
        assert_eq!(of("http://[::1]:2379").unwrap().dial, "[::1]:2379");
        assert!(["10.0.0.1:2379", "https://10.0.0.1", "etcd"].iter().all(|wrong| of(wrong).is_none()));
    }
}
