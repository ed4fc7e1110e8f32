//! Starts the operator's tasks, and stops them in the right order: first the reconciles, then the lease.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use kube::client::ClientBuilder;
use kube::{Client, Config as ClientConfig};
use quorate_client::members::Dialled;
use quorate_plan::inheritance::InheritanceRules;
use quorate_plan::installation::Installation;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::watch;
use tower::util::MapResponseLayer;

use crate::clock::ApiserverClock;
use crate::context::Context;
use crate::control::{Shared, run_controller};
use crate::lease::{Candidate, LeaseConfig};
use crate::listen::{ListenError, listen};
use crate::metrics::Metrics;
use crate::own_image::{self, OwnImageError};
use crate::permit::WritePermit;
use crate::scope::Scope;
use crate::serve::serve;
use crate::watch::config_for_watches;

/// Settings of the operator.
#[derive(Clone, Debug)]
pub struct OperatorConfig {
    /// Namespaces to watch; all if empty.
    pub namespaces: Vec<String>,
    /// Address of `/metrics`, `/livez` and `/readyz`; `None` for all addresses.
    pub listen: Option<SocketAddr>,
    pub lease: LeaseConfig,
    /// Settings of the installation, which apply to all objects. An empty image stands for that of the operator's own Pod.
    pub installation: Installation,
    /// Which labels and annotations the objects of a custom resource inherit from it.
    pub inheritance: InheritanceRules,
}

/// Why the operator has ended.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// There is no kubeconfig, and this is not a Pod.
    #[error("cannot find a Kubernetes cluster")]
    Client(#[source] kube::Error),
    /// The address of `--listen` cannot be used.
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error(transparent)]
    OwnImage(#[from] OwnImageError),
    /// Signals cannot be received.
    #[error("cannot receive signals")]
    Signals(#[source] std::io::Error),
    /// The lease was lost. The kubelet restarts the operator, which then waits for the lease.
    #[error("the lease was lost; the operator ends")]
    LeaseLost,
}

/// Runs until SIGTERM, or until the lease is lost.
pub fn run(config: OperatorConfig) -> BoxFuture<'static, Result<(), RunError>> {
    // An `async fn` is compiled in the crate that polls it. Without the box, each edit of the command line would compile the whole
    // operator again.
    Box::pin(run_operator(config))
}

async fn run_operator(mut config: OperatorConfig) -> Result<(), RunError> {
    raise_file_limit();
    let clock = ApiserverClock::new(Arc::new(jiff::Timestamp::now));
    let (client, watches) = connect_clients(clock.clone()).await.map_err(RunError::Client)?;
    let listener = listen(config.listen).await?;
    let metrics = Arc::new(Metrics::new());
    let permit = Arc::new(WritePermit::default());
    let stop = stop_signal()?;
    let server = tokio::spawn(serve(listener, metrics.clone(), wait_for_stop(stop.clone())));

    let identity = config.lease.identity.clone();
    // The probes are served meanwhile.
    if config.installation.image.is_empty() {
        tokio::select! {
            image = own_image::read(&client, &config.lease.namespace, &identity) => config.installation.image = image?,
            () = wait_for_stop(stop.clone()) => return Ok(()),
        }
    }
    let mut candidate =
        Candidate::new(client.clone(), config.lease, config.namespaces.clone(), permit.clone());
    tracing::info!(identity, "waiting for the lease");
    tokio::select! {
        () = candidate.acquire() => {}
        () = wait_for_stop(stop.clone()) => return Ok(()),
    }
    tracing::info!(identity, "holding the lease");
    metrics.leader.set(1);
    let clock = clock.clock();
    let mut context = Context::new(
        client,
        Arc::new(Dialled::default()),
        clock,
        config.installation,
        metrics.clone(),
        permit,
    );
    if !config.namespaces.is_empty() {
        context.scopes = config.namespaces.iter().cloned().map(Scope::One).collect();
    }
    context.set_inheritance_rules(config.inheritance);
    let context = Arc::new(context);
    let controllers = run_controllers(&context, watches);
    let result = tokio::select! {
        () = controllers => Ok(()),
        () = candidate.hold() => Err(RunError::LeaseLost),
        () = wait_for_stop(stop) => Ok(()),
    };
    // The controllers were dropped above, which has ended every reconcile. So nothing is written after this line.
    metrics.leader.set(0);
    if result.is_ok() {
        candidate.release().await;
    }
    server.abort();
    result
}

/// Connects to the cluster of the kubeconfig or of the Pod. The answers to the first client set the clock; the second is for watches.
async fn connect_clients(clock: ApiserverClock) -> kube::Result<(Client, Client)> {
    let config = ClientConfig::infer().await.map_err(kube::Error::InferConfig)?;
    let hear = MapResponseLayer::new(move |answer| clock.hear(answer));
    Ok((
        ClientBuilder::try_from(config.clone())?.with_layer(&hear).build(),
        config_for_watches(config).try_into()?,
    ))
}

/// Becomes true at SIGTERM or SIGINT.
fn stop_signal() -> Result<watch::Receiver<bool>, RunError> {
    use tokio::signal::unix::{SignalKind, signal};
    let (sender, receiver) = watch::channel(false);
    let mut terminate = signal(SignalKind::terminate()).map_err(RunError::Signals)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(RunError::Signals)?;
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        sender.send_replace(true);
        // Keeps the channel open for receivers that wait later.
        sender.closed().await;
    });
    Ok(receiver)
}

async fn wait_for_stop(mut stop: watch::Receiver<bool>) {
    if stop.wait_for(|stopped| *stopped).await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Runs the controllers of all kinds, for each watched namespace or for all.
async fn run_controllers(context: &Arc<Context>, watches: Client) {
    let scopes = &context.scopes;
    let shared = Shared::new(context.clone(), watches);
    let kinds = async |scope: Scope| {
        tokio::join!(
            run_controller::<quorate_api::EtcdCluster>(&scope, &shared),
            run_controller::<quorate_api::EtcdMirror>(&scope, &shared),
            run_controller::<quorate_api::EtcdBackup>(&scope, &shared),
            run_controller::<quorate_api::EtcdBackupSchedule>(&scope, &shared),
            run_controller::<quorate_api::EtcdRestore>(&scope, &shared)
        );
    };
    let measure_queue = async {
        loop {
            let (waiting, oldest) = shared.queue.backlog();
            context.metrics.queue_length.set(i64::try_from(waiting).unwrap_or(i64::MAX));
            context.metrics.queue_oldest.set(i64::try_from(oldest.as_secs()).unwrap_or(i64::MAX));
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    };
    tokio::join!(
        futures::future::join_all(scopes.iter().cloned().map(kinds)),
        crate::users::run_controller(scopes, &shared),
        measure_queue
    );
}

/// Each member has a connection, and a container's soft limit is often 1,024 files.
fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }) {
        tracing::debug!(%error, "cannot raise the limit of open files");
    }
}
