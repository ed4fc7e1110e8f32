//! The etcd as the user names it, and what is found out about it.

use std::collections::BTreeMap;

use clap::builder::Resettable::Reset;

use crate::connect;
use crate::reach::Endpoints;

#[derive(clap::Args, Debug)]
#[command(group = clap::ArgGroup::new("source").required(true).args(["release", "statefulset", "endpoints"]))]
#[command(mut_arg("user", |flag| flag.requires(Reset).requires("password_file").help("Name of an etcd user with the role root; default: root")))]
#[command(mut_arg("password_file", |flag| flag.requires(Reset).help("File with the password; default: the Secret of the StatefulSet's ETCD_ROOT_PASSWORD")))]
pub(crate) struct Arguments {
    /// Name of the new EtcdCluster.
    #[arg(value_name = "NAME")]
    pub(super) name: String,
    /// Helm release with the StatefulSet of etcd.
    #[arg(long, value_name = "RELEASE")]
    pub(super) release: Option<String>,
    /// StatefulSet of etcd.
    #[arg(long, value_name = "NAME")]
    pub(super) statefulset: Option<String>,
    #[command(flatten)]
    pub(super) endpoints: Endpoints,
    /// Secret with ca.crt, tls.crt and tls.key, for a StatefulSet whose clients use TLS.
    #[arg(long, value_name = "NAME", conflicts_with = "endpoints")]
    pub(super) tls_secret: Option<String>,
    #[command(flatten)]
    pub(super) connection: connect::Options,
}

/// What is known of the etcd before it is asked.
#[derive(Default)]
pub(super) struct Source {
    pub(super) endpoints: Vec<String>,
    /// Its Pods, which are reached through forwarded ports.
    pub(super) pods: Vec<String>,
    /// etcd's flags without their dashes, as far as they could be read.
    pub(super) flags: BTreeMap<String, String>,
    /// Its Services, each with the Pods that have names in it.
    pub(super) services: Vec<(String, Vec<String>)>,
    /// Those with an IP address that Helm would delete.
    pub(super) not_kept: Vec<String>,
    pub(super) volume_bytes: Option<u64>,
    /// Secret and key of root's password, and of the key for tokens.
    pub(super) password: Option<(String, String)>,
    pub(super) token_key: Option<(String, String)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Ok,
    Warn,
    Refused,
}

pub(super) type Report = Vec<(Verdict, String)>;
