//! The arguments of `adopt`, and what Kubernetes shows of the etcd that they name.

use std::time::Duration;

use clap::builder::Resettable::Reset;
use k8s_openapi::api::core::v1::{PersistentVolumeClaimSpec, PodSpec};

use super::settings::{Key, Settings};
use crate::connect;
use crate::reach::Endpoints;

#[derive(clap::Args, Debug)]
#[command(group = clap::ArgGroup::new("source").required(true).args(["release", "statefulset", "endpoints", "follow"]))]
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
    /// Secret with root's tls.crt and tls.key, for a StatefulSet whose clients use TLS. Without ca.crt in it, the StatefulSet's is used.
    #[arg(long, value_name = "NAME", conflicts_with = "endpoints")]
    pub(super) tls_secret: Option<String>,
    /// Follow the handover of the EtcdCluster, and print each step that it waits for.
    #[arg(long, conflicts_with = "tls_secret")]
    pub(super) follow: bool,
    /// Also run the steps: set the goal Take, stop the guests, remove the old etcd and end the handover.
    #[arg(long, requires = "follow", conflicts_with_all = ["release", "statefulset", "endpoints"])]
    pub(super) run: bool,
    /// How long to follow without any progress, such as 30m.
    #[arg(long, value_name = "DURATION", default_value = "20m", value_parser = connect::parse_positive_duration, conflicts_with_all = ["release", "statefulset", "endpoints"])]
    pub(super) patience: Duration,
    #[command(flatten)]
    pub(super) connection: connect::Options,
}

/// What is known of the etcd before any request is sent to it.
#[derive(Default)]
pub(super) struct Source {
    pub(super) endpoints: Vec<String>,
    /// The names of etcd's Pods, which are reached through forwarded ports.
    pub(super) pods: Vec<String>,
    /// The client URL that the first Pod advertises.
    pub(super) advertised: Option<String>,
    /// The Pod template of the StatefulSet.
    pub(super) pod: PodSpec,
    pub(super) settings: Settings,
    /// The names of etcd's Services, each with the Pods that have DNS names in that Service.
    pub(super) services: Vec<(String, Vec<String>)>,
    /// The claim of the first Pod's data.
    pub(super) claim: PersistentVolumeClaimSpec,
}

impl Source {
    /// Secret and key of the file that a flag names.
    pub(super) fn file_of(&self, flag: &str) -> Option<Key> {
        self.settings.secret_file(self.settings.flags().get(flag)?)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Ok,
    Warn,
    Refused,
}

pub(super) type Report = Vec<(Verdict, String)>;
