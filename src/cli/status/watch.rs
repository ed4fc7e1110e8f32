//! `status --watch`: shows the state again at every change.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use jiff::Timestamp;
use kube::api::DynamicObject;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event, watcher};
use quorate_api::EtcdCluster;

use super::freshness::{Freshness, POLL_INTERVAL};
use super::render::{self, Related};
use super::show::{Arguments, Output, json_text, name_text, without_managed_fields, yaml_text};
use super::summary::worst_exit_code;
use crate::clusters::{Key, RESOURCE, key_of, missing_cluster_problem, parse_cluster, untyped_clusters};
use crate::connect::Host;
use crate::exit::Exit;
use crate::problem::{Problem, Request, classify};
use crate::terminal;

/// Clears the screen and goes to its upper left corner.
const CLEAR: &str = "\x1b[2J\x1b[H";

/// With more clusters than this, their Pods are listed only every [`LARGE_FLEET_POLL_INTERVAL`].
const MAX_SMALL_FLEET: usize = 20;
const LARGE_FLEET_POLL_INTERVAL: Duration = Duration::from_secs(30);

/// The clusters that are shown.
#[derive(Default)]
struct WatchedClusters {
    objects: BTreeMap<Key, DynamicObject>,
    /// Whether the first list is complete, so that there is something to show.
    complete: bool,
    /// The line that was last printed for each cluster: not every change of the status changes the line.
    printed: BTreeMap<Key, String>,
    freshness: Freshness,
}

/// Shows changes until Ctrl-C, and returns the exit code of the last state.
pub(super) async fn execute(host: &Host, arguments: &Arguments) -> anyhow::Result<Exit> {
    let mut config = watcher::Config::default();
    if let Some(name) = &arguments.name {
        config = config.fields(&format!("metadata.name={name}"));
    }
    let events = watcher(untyped_clusters(host, arguments.scope(host)).api, config).default_backoff();
    let watched = follow_changes(host, arguments, pin!(events)).await?;
    Ok(worst_exit_code(&watched.clusters()?))
}

async fn follow_changes(
    host: &Host,
    arguments: &Arguments,
    mut events: impl Stream<Item = watcher::Result<Event<DynamicObject>>> + Unpin,
) -> anyhow::Result<WatchedClusters> {
    let request = Request {
        verb: "watch",
        resource: RESOURCE,
        name: arguments.name.as_deref(),
        namespace: arguments.scope(host),
    };
    let mut watched = WatchedClusters::default();
    let mut interrupted = pin!(tokio::signal::ctrl_c());
    let mut first_answer = pin!(tokio::time::sleep(host.timeout));
    let mut next_observation = pin!(tokio::time::sleep(Duration::ZERO));
    loop {
        let event = tokio::select! {
            event = events.next() => event,
            _ = &mut interrupted => return Ok(watched),
            () = &mut first_answer, if !watched.complete => return Err(host.timeout_error().into()),
            () = &mut next_observation, if watched.complete => {
                watched.check_freshness(host, arguments).await?;
                next_observation.set(tokio::time::sleep(if watched.objects.len() > MAX_SMALL_FLEET { LARGE_FLEET_POLL_INTERVAL } else { POLL_INTERVAL }));
                continue;
            }
        };
        match event {
            None => return Ok(watched),
            Some(Err(error)) => fail_unless_transient(error, &request, host, watched.complete)?,
            Some(Ok(event)) => {
                let Some(changed) = watched.apply(event) else { continue };
                if let Some(name) = &arguments.name
                    && watched.objects.is_empty()
                {
                    return Err(missing_cluster_problem(host, name).await.into());
                }
                watched.show(host, &changed, arguments).await?;
            }
        }
    }
}

/// Returns an error if a failure ends the watch. Before the first output every failure does. Afterwards a refused permission still
/// does, but not a failure such as a restart of the API server.
fn fail_unless_transient(
    error: watcher::Error,
    request: &Request<'_>,
    host: &Host,
    has_shown_output: bool,
) -> Result<(), Problem> {
    let problem = match error {
        watcher::Error::InitialListFailed(source) => {
            classify(source, &Request { verb: "list", ..*request }, &host.address)
        }
        watcher::Error::WatchStartFailed(source) | watcher::Error::WatchFailed(source) => {
            classify(source, request, &host.address)
        }
        // The server ended the watch because its position was too old. A new list follows.
        watcher::Error::WatchError(_) => return Ok(()),
        watcher::Error::NoResourceVersion => {
            Problem::Other("the Kubernetes API does not support watching".to_owned())
        }
    };
    if !has_shown_output || !problem.is_transient() {
        return Err(problem);
    }
    terminal::print_error(&format!("{problem}; retrying."));
    Ok(())
}

/// Replaces what the terminal shows.
pub(crate) fn redraw_screen(text: &str) -> anyhow::Result<()> {
    let seen = Timestamp::now();
    terminal::print(&format!("{CLEAR}{text}\nLast change at {seen:.0}. Press Ctrl-C to stop.\n"))
}

impl WatchedClusters {
    /// Applies an event. Returns the clusters that have changed, once the first list is complete.
    fn apply(&mut self, event: Event<DynamicObject>) -> Option<Vec<Key>> {
        match event {
            Event::Init => {
                self.objects.clear();
                None
            }
            Event::InitApply(object) => {
                self.objects.insert(key_of(&object), object);
                None
            }
            Event::InitDone => {
                self.complete = true;
                Some(self.objects.keys().cloned().collect())
            }
            Event::Apply(object) => {
                let changed = key_of(&object);
                self.objects.insert(changed.clone(), object);
                self.freshness.forget(&changed);
                Some(vec![changed])
            }
            Event::Delete(object) => {
                let changed = key_of(&object);
                self.objects.remove(&changed);
                Some(vec![changed])
            }
        }
    }

    fn clusters(&self) -> anyhow::Result<Vec<EtcdCluster>> {
        self.objects.values().map(|object| self.marked(object)).collect()
    }

    fn marked(&self, object: &DynamicObject) -> anyhow::Result<EtcdCluster> {
        let mut cluster = parse_cluster(object)?;
        self.freshness.mark(&mut cluster);
        Ok(cluster)
    }

    /// Checks whether a status is outdated. That needs polling, because an operator that has stopped causes no event.
    async fn check_freshness(&mut self, host: &Host, arguments: &Arguments) -> anyhow::Result<()> {
        let stored = self.objects.values().map(parse_cluster).collect::<anyhow::Result<Vec<_>>>()?;
        let has_changed = self.freshness.observe(host, arguments.scope(host), &stored).await;
        if has_changed && arguments.output == Output::Table {
            let all: Vec<Key> = self.objects.keys().cloned().collect();
            self.show(host, &all, arguments).await?;
        }
        Ok(())
    }

    async fn show(&mut self, host: &Host, changed: &[Key], arguments: &Arguments) -> anyhow::Result<()> {
        if arguments.output == Output::Table && terminal::is_terminal() {
            return self.redraw(host, arguments).await;
        }
        for key in changed {
            let text = match (self.objects.get(key), arguments.output) {
                (None, Output::Table) => format!("{}/{} was deleted", key.0, key.1),
                (None, _) => continue,
                (Some(object), Output::Table) => render::render_change_line(&self.marked(object)?),
                (Some(object), Output::Json) => json_text(&without_managed_fields(object)?)?,
                (Some(object), Output::Yaml) => {
                    format!("---\n{}", yaml_text(&without_managed_fields(object)?)?)
                }
                (Some(object), Output::Name) => name_text(object),
            };
            if arguments.output != Output::Table {
                terminal::print(&text)?;
            } else if self.printed.insert(key.clone(), text.clone()).as_ref() != Some(&text) {
                terminal::print(&format!("{:.0} {text}\n", Timestamp::now()))?;
            }
        }
        Ok(())
    }

    async fn redraw(&self, host: &Host, arguments: &Arguments) -> anyhow::Result<()> {
        let clusters = self.clusters()?;
        let details = match clusters.as_slice() {
            [] => "There is no EtcdCluster any more.\n".to_owned(),
            [only] if !arguments.all_namespaces => {
                arguments.table(&clusters, &arguments.related(host, only).await)
            }
            clusters => arguments.table(clusters, &Related::default()),
        };
        redraw_screen(&details)
    }
}
