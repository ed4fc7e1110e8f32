//! Watches the source and passes the answers on in order, no faster than the machine can write.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use etcd_client::{WatchOptions, WatchResponse};
use quorate_etcd::error::EtcdError;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use super::connect::RequestContext;
use super::error::{ErrorKind, RequestError};
use super::wire::{Reply, WATCH_BYTES};
use crate::engine::assembler::{Canceled, Response, WatchEvent};
use crate::engine::batch::KeyChange;
use crate::engine::machine::Event;
use crate::engine::ranges::Ranges;
use crate::engine::windows::{Sizes, Taken, Windows};
use crate::keyspace::Span;

/// How long etcd may take for the first answer of a watch.
const WATCH_DEADLINE: Duration = Duration::from_secs(10);
/// Answers of a watch that are buffered here. Further ones wait in the connection's window and in the source.
pub(crate) const MAX_BUFFERED_ANSWERS: usize = 4;

/// What to watch.
pub(crate) struct Watch {
    /// Number of the watch, which distinguishes its answers from those of an older watch.
    pub number: u64,
    /// First revision.
    pub from: i64,
    /// Ranges, with one watch each.
    pub spans: Vec<Span>,
    /// Whether history that lies far behind may be read through several windows.
    pub windows: bool,
}

/// A watch that runs until it ends or this value is dropped. Its last event says that it has ended, and why if that is
/// known.
pub(crate) struct Listener {
    task: AbortHandle,
    ask: mpsc::Sender<()>,
}

impl Listener {
    pub(crate) fn start(context: RequestContext, watch: Watch, watch_replies: mpsc::Sender<Reply>) -> Self {
        let (ask, progress_requests) = mpsc::channel(1);
        let task = tokio::spawn(async move {
            let ended = match watch.spans.as_slice() {
                [span] if watch.windows => {
                    context.listen_in_windows(&watch, span, progress_requests, &watch_replies).await
                }
                [span] => context.listen(&watch, span, progress_requests, &watch_replies).await,
                spans => context.listen_to_ranges(&watch, spans, progress_requests, &watch_replies).await,
            };
            let denied = ended.as_ref().is_err_and(|problem| problem.is(EtcdError::PermissionDenied));
            let ending = if denied { Event::WatchDenied } else { Event::WatchEnded };
            drop(watch_replies.send((ending(watch.number), ended.err())).await);
        });
        Self { task: task.abort_handle(), ask }
    }

    /// Asks etcd for the progress of the watch, unless such a request is already waiting.
    pub(crate) fn ask_for_progress(&self) {
        let waits = self.ask.try_send(()).is_err();
        tracing::trace!(waits, "progress is asked for");
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl RequestContext {
    /// Watches each range by a listener of its own, until one of them ends or the receiver is gone.
    async fn listen_to_ranges(
        &self,
        watch: &Watch,
        spans: &[Span],
        mut progress_requests: mpsc::Receiver<()>,
        watch_replies: &mpsc::Sender<Reply>,
    ) -> Result<(), RequestError> {
        let start = |span: &Span| {
            let (sender, receiver) = mpsc::channel(MAX_BUFFERED_ANSWERS);
            let range_watch = Watch { spans: vec![span.clone()], ..*watch };
            (Listener::start(self.clone(), range_watch, sender), receiver)
        };
        let (listeners, mut receiver): (Vec<_>, Vec<_>) = spans.iter().map(start).unzip();
        let mut ranges = Ranges::new(spans.len(), watch.from);
        loop {
            let next = poll_fn(|context| {
                let mut wanted = receiver.iter_mut().enumerate().filter(|(range, _)| ranges.wants(*range));
                let ready = wanted.find_map(|(range, receiver)| match receiver.poll_recv(context) {
                    Poll::Ready(reply) => Some((range, reply)),
                    Poll::Pending => None,
                });
                ready.map_or(Poll::Pending, Poll::Ready)
            });
            let (range, reply) = tokio::select! {
                next = next => next,
                Some(()) = progress_requests.recv() => {
                    listeners.iter().for_each(Listener::ask_for_progress);
                    continue;
                }
            };
            let Some((Event::WatchAnswer(_, response), _)) = reply else {
                return reply.and_then(|(_, problem)| problem).map_or(Ok(()), Err);
            };
            for response in ranges.take(range, response) {
                if watch_replies.send((Event::WatchAnswer(watch.number, response), None)).await.is_err() {
                    return Ok(());
                }
            }
        }
    }

    /// Runs a single stream until it ends or the receiver is gone.
    async fn listen(
        &self,
        watch: &Watch,
        span: &Span,
        mut progress_requests: mpsc::Receiver<()>,
        watch_replies: &mpsc::Sender<Reply>,
    ) -> Result<(), RequestError> {
        let client = self.client().await?;
        let mut watches = client.watch_client().max_decoding_message_size(WATCH_BYTES);
        let opened = watches.watch(span.start.clone(), Some(watch_options(span, watch.from)));
        let mut stream = self.within(WATCH_DEADLINE, opened).await?;
        loop {
            let Ok(permit) = watch_replies.reserve().await else { return Ok(()) };
            let message = tokio::select! {
                message = stream.message() => message,
                Some(()) = progress_requests.recv() => {
                    stream.request_progress().await.map_err(|error| self.request_error(&error))?;
                    continue;
                }
            };
            let Some(message) = message.map_err(|error| self.request_error(&error))? else { return Ok(()) };
            let response = response_of(message);
            if let Some(Canceled { compacted: 0, reason }) = &response.canceled
                && EtcdError::of(reason) != Some(EtcdError::Compacted)
            {
                let message = format!("the source ended the watch: {reason}");
                return Err(RequestError::new(ErrorKind::of(reason), message));
            }
            permit.send((Event::WatchAnswer(watch.number, response), None));
        }
    }

    /// Runs several streams while much history lies ahead, and otherwise one, until one of them ends or the receiver is
    /// gone.
    async fn listen_in_windows(
        &self,
        watch: &Watch,
        span: &Span,
        mut progress_requests: mpsc::Receiver<()>,
        watch_replies: &mpsc::Sender<Reply>,
    ) -> Result<(), RequestError> {
        let (sender, mut receiver) = mpsc::channel(MAX_BUFFERED_ANSWERS);
        let start = |(number, from)| {
            let window = Watch { number, from, spans: vec![span.clone()], windows: false };
            (number, Listener::start(self.clone(), window, sender.clone()))
        };
        let mut windows = Windows::new(watch.from, Sizes::default());
        let mut listeners = BTreeMap::from([start((0, watch.from))]);
        loop {
            let (event, problem) = tokio::select! {
                Some(reply) = receiver.recv() => reply,
                Some(()) = progress_requests.recv() => {
                    let created = windows.created().filter_map(|number| listeners.get(&number));
                    created.for_each(Listener::ask_for_progress);
                    continue;
                }
            };
            let Event::WatchAnswer(number, response) = event else {
                // The stream may have been closed before it ended.
                if let Event::WatchEnded(number) | Event::WatchDenied(number) = event
                    && !listeners.contains_key(&number)
                {
                    continue;
                }
                return problem.map_or(Ok(()), Err);
            };
            let Taken { ready, open, close } = windows.take(number, response);
            listeners.retain(|number, _| !close.contains(number));
            if !open.is_empty() {
                tracing::debug!(opened = open.len(), "history is read through further windows");
            }
            listeners.extend(open.into_iter().map(start));
            for response in ready {
                if watch_replies.send((Event::WatchAnswer(watch.number, response), None)).await.is_err() {
                    return Ok(());
                }
            }
        }
    }
}

fn watch_options(span: &Span, from: i64) -> WatchOptions {
    let options = WatchOptions::new().with_range(span.range_end()).with_start_revision(from);
    options.with_progress_notify().with_fragment()
}

/// Converts a watch answer from its raw message, because etcd-client has no accessor for `fragment`.
pub(crate) fn response_of(answer: WatchResponse) -> Response {
    let answer = answer.0;
    let canceled = answer
        .canceled
        .then(|| Canceled { compacted: answer.compact_revision, reason: answer.cancel_reason.clone() });
    let events = answer.events.into_iter().filter_map(|event| {
        let kv = event.kv?;
        // 1 means DELETE; any unknown type is treated as a put.
        let value = (event.r#type != 1).then_some(kv.value);
        let change = KeyChange { key: kv.key, value, lease: kv.lease };
        Some(WatchEvent { revision: kv.mod_revision, change })
    });
    let header = answer.header.unwrap_or_default();
    Response {
        watcher: answer.watch_id,
        head: header.revision,
        cluster: header.cluster_id,
        created: answer.created,
        canceled,
        fragment: answer.fragment,
        events: events.collect(),
    }
}
