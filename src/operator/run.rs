//! Starts the operator's tasks, and stops them in the right order: first the reconciles, then the lease.

use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use kube::api::ListParams;
use kube::client::ClientBuilder;
use kube::runtime::controller::{Action, Error as ControllerError};
use kube::{Client, Config as ClientConfig, Resource, ResourceExt};
use quorate_api;
use quorate_client::error::chain;
use quorate_client::members::Dialled;
use quorate_plan::installation::Installation;
use tokio::sync::watch;
use tower::util::MapResponseLayer;

use crate::clock::ApiserverClock;
use crate::context::Context;
use crate::failure::{ReconcileError, pause_after};
use crate::lease::Candidate;
use crate::listen::{ListenError, listen};
use crate::metrics::{Metrics, ReconcileLabels};
use crate::permit::WritePermit;
use crate::read::read;
use crate::reconcile::{Kind, gone, reconcile};
use crate::scope::{Scope, Seen};
use crate::serve::serve;
use crate::write::publish_mistake;

/// Settings of the operator.
#[derive(Clone, Debug)]
pub struct OperatorConfig {
    /// Namespaces to watch; all if empty.
    pub namespaces: Vec<String>,
    /// Address of `/metrics`, `/livez` and `/readyz`; `None` for all addresses.
    pub listen: Option<SocketAddr>,
    /// Namespace of the Lease.
    pub lease_namespace: String,
    /// Identity of this replica in the Lease.
    pub identity: String,
    /// Settings of the installation, which apply to all objects.
    pub installation: Installation,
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
    /// Signals cannot be received.
    #[error("cannot receive signals")]
    Signals(#[source] std::io::Error),
    /// The lease was lost. The kubelet restarts the operator, which then waits for the lease.
    #[error("the lease was lost; the operator ends")]
    LeaseLost,
}

/// Runs until SIGTERM, or until the lease is lost.
pub fn run(config: OperatorConfig) -> BoxFuture<'static, Result<(), RunError>> {
    // An `async fn` is compiled in the crate that polls it: without the box, the whole operator would be for each edit of
    // the command line.
    Box::pin(operate(config))
}

async fn operate(config: OperatorConfig) -> Result<(), RunError> {
    let clock = ApiserverClock::new(Arc::new(jiff::Timestamp::now));
    let client = client(clock.clone()).await.map_err(RunError::Client)?;
    let listener = listen(config.listen).await?;
    let metrics = Arc::new(Metrics::new());
    let authority = Arc::new(WritePermit::default());
    let stop = stop_signal()?;
    let server = tokio::spawn(serve(listener, metrics.clone(), stopped(stop.clone())));

    let mut candidate =
        Candidate::new(client.clone(), &config.lease_namespace, config.identity.clone(), authority.clone());
    tracing::info!(identity = config.identity, "waiting for the lease");
    tokio::select! {
        () = candidate.acquire() => {}
        () = stopped(stop.clone()) => return Ok(()),
    }
    tracing::info!(identity = config.identity, "holding the lease");
    metrics.leader.set(1);
    let (clock, installation) = (clock.clock(), config.installation.clone());
    let context = Context::new(client, Arc::new(Dialled), clock, installation, metrics.clone(), authority);
    let context = Arc::new(context);
    let controllers = controllers(&config, &context);
    let result = tokio::select! {
        () = controllers => Ok(()),
        () = candidate.hold() => Err(RunError::LeaseLost),
        () = stopped(stop) => Ok(()),
    };
    // The controllers were dropped above, which has ended every reconcile. So nothing is written after this line.
    metrics.leader.set(0);
    if result.is_ok() {
        candidate.release().await;
    }
    server.abort();
    result
}

/// Connects to the cluster of the kubeconfig or of the Pod. Its answers set the clock.
async fn client(clock: ApiserverClock) -> kube::Result<Client> {
    let config = ClientConfig::infer().await.map_err(kube::Error::InferConfig)?;
    let hear = MapResponseLayer::new(move |answer| clock.hear(answer));
    Ok(ClientBuilder::try_from(config)?.with_layer(&hear).build())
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

async fn stopped(mut stop: watch::Receiver<bool>) {
    if stop.wait_for(|stopped| *stopped).await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Runs the controllers of all kinds, for each watched namespace or for all.
async fn controllers(config: &OperatorConfig, context: &Arc<Context>) {
    let scopes: Vec<_> = if config.namespaces.is_empty() {
        vec![Scope::All]
    } else {
        config.namespaces.iter().cloned().map(Scope::One).collect()
    };
    let kinds = async |scope: Scope| {
        tokio::join!(
            control::<quorate_api::EtcdCluster>(&scope, context),
            control::<quorate_api::EtcdMirror>(&scope, context),
            control::<quorate_api::EtcdBackup>(&scope, context),
            control::<quorate_api::EtcdBackupSchedule>(&scope, context),
            control::<quorate_api::EtcdRestore>(&scope, context)
        );
    };
    futures::future::join_all(scopes.into_iter().map(kinds)).await;
}

/// Waits for the CRD of a kind and the right to list it, which an upgrade of the image alone does not bring. A watch would log its
/// failure several times a second.
async fn installed<K: Kind>(scope: &Scope, context: &Arc<Context>) {
    let (objects, one) = (scope.api::<Seen<K>>(&context.client), ListParams::default().limit(1));
    let plural = K::plural(&());
    while let Err(error) = read(&plural, objects.list(&one)).await
        && (error.is_missing() || error.is_forbidden())
    {
        tracing::warn!(error = %chain(&error), "apply the CRDs and roles of this release, on Kubernetes 1.34 or newer; other kinds work without");
        tokio::time::sleep(Duration::from_secs(10)).await;
    }
}

/// Runs the controller of one kind.
async fn control<K: Kind>(scope: &Scope, context: &Arc<Context>) {
    context.metrics.introduce::<K::Sample>();
    installed::<K>(scope, context).await;
    let namespace = scope.namespace().map(str::to_owned);
    K::watch(scope, context)
        .run(
            move |object, context| {
                let work = reconcile::<K>(object.clone(), context.clone(), namespace.clone());
                measured(object, context, work)
            },
            |object, error, context| backed_off(&object, error, &context),
            context.clone(),
        )
        .for_each(async |result| match result {
            Ok(_) => {}
            // kube has no other event for a deletion.
            Err(ControllerError::ObjectNotFound(object)) => {
                if let Err(error) =
                    gone::<K>(context, &object.namespace.unwrap_or_default(), &object.name).await
                {
                    tracing::warn!(error = %chain(&error), "cannot finish the work for a deleted object");
                }
            }
            Err(error) => tracing::warn!(error = %chain(&error), "reconcile ended with an error"),
        })
        .await;
}

/// Runs one reconcile: respects the pause after a failure, measures the time and catches a panic.
async fn measured<K: Resource<DynamicType = ()>>(
    object: Arc<Seen<K>>,
    context: Arc<Context>,
    work: impl Future<Output = Result<Action, ReconcileError>>,
) -> Result<Action, ReconcileError> {
    let begun = Instant::now();
    let uid = object.uid().unwrap_or_default();
    let kind = K::kind(&());
    context.memory.register(&kind, &object.namespace().unwrap_or_default(), &object.name_any(), &uid);
    if let Some(left) = context.memory.pause_left(&uid, object.metadata.generation) {
        return Ok(Action::requeue(left));
    }
    let result = contained(work).await;
    match &result {
        Ok(_) => context.memory.succeeded(&uid),
        Err(ReconcileError::Panic(what)) => publish_mistake(&context, &*object, what).await,
        Err(_) => {}
    }
    let word = result.as_ref().map_or_else(ReconcileError::word, |_| "success");
    let took = begun.elapsed();
    // The surrounding span has the trigger of the reconcile.
    tracing::debug!(result = word, ?took, "reconciled");
    context.metrics.duration.observe(took.as_secs_f64());
    context
        .metrics
        .reconciles
        .get_or_create(&ReconcileLabels { kind: kind.into_owned(), result: word })
        .inc();
    result
}

/// Turns a panic into an error. kube unwraps the result of a reconcile's task, so the panic would end the process, and
/// with it the work on all other clusters, again and again.
async fn contained(
    reconcile: impl Future<Output = Result<Action, ReconcileError>>,
) -> Result<Action, ReconcileError> {
    AssertUnwindSafe(reconcile).catch_unwind().await.unwrap_or_else(|panic| {
        let words = panic.downcast_ref::<&str>().map(|words| (*words).to_owned());
        let words = words.or_else(|| panic.downcast_ref::<String>().cloned());
        Err(ReconcileError::Panic(words.unwrap_or_else(|| "no message".to_owned())))
    })
}

fn backed_off<K: Resource<DynamicType = ()>>(
    object: &Seen<K>,
    error: &ReconcileError,
    context: &Context,
) -> Action {
    let uid = object.uid().unwrap_or_default();
    let pause = pause_after(error, context.memory.failures(&uid), rand::random::<f64>());
    let pause = pause.max(Duration::from_millis(10));
    context.memory.failed(
        &uid,
        object.metadata.generation,
        if error.wakes_itself() { pause } else { Duration::ZERO },
    );
    Action::requeue(pause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_in_a_reconcile_is_an_error_of_that_reconcile() {
        let empty: Vec<u8> = Vec::new();
        let panics = async { Ok(Action::requeue(Duration::from_secs(u64::from(empty[1])))) };
        let error = contained(panics).await.unwrap_err();
        assert_eq!(error.word(), "panic");
        assert!(error.to_string().contains("index out of bounds"), "{error}");
        assert!(contained(async { Ok(Action::await_change()) }).await.is_ok());
    }
}
