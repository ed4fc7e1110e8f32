//! The queue of the reconciles of all kinds.
//!
//! **Invariant:** no object waits for ever. The most urgent one goes first, but every fourth place goes to the one that has
//! waited longest. Another fourth goes to edited objects, so that a user does not wait for all repairs of a failed zone.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::lock::lock;

/// Of this many places, one goes to the object that has waited longest, whatever its urgency.
const OLDEST_EVERY: u8 = 4;
/// The position, within each cycle of [`OLDEST_EVERY`] places, of the place that goes to an edited object if one waits.
const PLACE_OF_EDITS: u8 = 2;

/// How urgent a reconcile is. The most urgent variant is the first, and so the smallest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// The cluster has lost a member.
    Repair,
    /// A user has just created or edited the object, and waits.
    Edited,
    /// A member or one of the object's Kubernetes objects has changed.
    Changed,
    Routine,
}

pub(crate) struct Queue(Mutex<State>);

struct State {
    free_places: usize,
    /// Oldest first.
    waiters: VecDeque<Waiter>,
    /// Places given since the oldest waiter last got one.
    cycle_position: u8,
}

struct Waiter {
    since: Instant,
    /// A function, because an object may become more urgent while it waits.
    urgency: Box<dyn Fn() -> Urgency + Send>,
    grant: oneshot::Sender<Place>,
}

/// The permission to run one reconcile. It passes to the next object when it is dropped.
pub(crate) struct Place {
    queue: Arc<Queue>,
    /// Whether all places were taken when the object came.
    pub(crate) has_waited: bool,
}

impl Queue {
    pub(crate) fn new(places: usize) -> Arc<Self> {
        Arc::new(Self(Mutex::new(State { free_places: places, waiters: VecDeque::new(), cycle_position: 0 })))
    }

    /// Waits for a place.
    pub(crate) async fn enter(self: &Arc<Self>, urgency: impl Fn() -> Urgency + Send + 'static) -> Place {
        let granted = {
            let mut state = lock(&self.0);
            if let Some(free_places) = state.free_places.checked_sub(1) {
                state.free_places = free_places;
                return Place { queue: self.clone(), has_waited: false };
            }
            let (grant, granted) = oneshot::channel();
            state.waiters.push_back(Waiter { since: Instant::now(), urgency: Box::new(urgency), grant });
            granted
        };
        match granted.await {
            Ok(place) => place,
            // The queue keeps the sender as long as this receiver exists.
            Err(_) => std::future::pending().await,
        }
    }

    /// How many objects wait, and for how long the oldest one has waited.
    pub(crate) fn backlog(&self) -> (usize, Duration) {
        let mut state = lock(&self.0);
        state.waiters.retain(|waiter| !waiter.grant.is_closed());
        (state.waiters.len(), state.waiters.front().map_or_default(|waiter| waiter.since.elapsed()))
    }
}

impl State {
    fn next(&mut self) -> Option<Waiter> {
        self.waiters.retain(|waiter| !waiter.grant.is_closed());
        self.cycle_position = (self.cycle_position + 1) % OLDEST_EVERY;
        let most_urgent = || self.waiters.iter().enumerate().min_by_key(|(_, waiter)| (waiter.urgency)());
        let edited = || self.waiters.iter().position(|waiter| (waiter.urgency)() == Urgency::Edited);
        let at = match self.cycle_position {
            0 => 0,
            PLACE_OF_EDITS => edited().or_else(|| Some(most_urgent()?.0))?,
            _ => most_urgent()?.0,
        };
        self.waiters.remove(at)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut state = lock(&self.queue.0);
        let Some(waiter) = state.next() else {
            state.free_places += 1;
            return;
        };
        // If the waiter has gone meanwhile, the new place is dropped, too, which needs the lock.
        drop(state);
        drop(waiter.grant.send(Self { queue: self.queue.clone(), has_waited: true }));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use tokio::task::JoinSet;
    use tokio::time::{sleep, timeout};

    use super::*;

    const WORK: Duration = Duration::from_secs(1);

    /// Objects that want a place again as soon as they have had one.
    async fn crowd(queue: &Arc<Queue>, objects: usize, urgency: Urgency) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        for _ in 0..objects {
            let queue = queue.clone();
            tasks.spawn(async move {
                loop {
                    let _place = queue.enter(move || urgency).await;
                    sleep(WORK).await;
                }
            });
        }
        sleep(WORK / 2).await;
        tasks
    }

    #[tokio::test(start_paused = true)]
    async fn a_routine_check_gets_its_turn_among_objects_that_are_always_urgent() {
        let queue = Queue::new(4);
        let _crowd = crowd(&queue, 100, Urgency::Edited).await;
        let place = timeout(WORK * 30, queue.enter(|| Urgency::Routine)).await.unwrap();
        assert!(place.has_waited);
    }

    #[tokio::test(start_paused = true)]
    async fn an_edit_overtakes_all_that_wait_also_if_it_comes_while_the_object_waits() {
        let queue = Queue::new(4);
        let _crowd = crowd(&queue, 1000, Urgency::Changed).await;
        drop(timeout(WORK, queue.enter(|| Urgency::Edited)).await.unwrap());

        let edited = Arc::new(AtomicBool::new(false));
        let seen = edited.clone();
        let urgency = move || if seen.load(Ordering::Relaxed) { Urgency::Edited } else { Urgency::Routine };
        let mut place = std::pin::pin!(queue.enter(urgency));
        assert!(timeout(WORK * 10, &mut place).await.is_err());
        let (waiting, oldest) = queue.backlog();
        assert!(waiting == 997 && oldest >= WORK * 10, "{waiting} {oldest:?}");
        edited.store(true, Ordering::Relaxed);
        assert!(timeout(WORK * 2, place).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_repair_overtakes_edited_objects() {
        let queue = Queue::new(4);
        let _crowd = crowd(&queue, 1000, Urgency::Edited).await;
        assert!(timeout(WORK, queue.enter(|| Urgency::Repair)).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn an_edit_does_not_wait_for_a_thousand_repairs() {
        let queue = Queue::new(4);
        let _crowd = crowd(&queue, 1000, Urgency::Repair).await;
        assert!(timeout(WORK, queue.enter(|| Urgency::Edited)).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn no_place_is_lost_with_an_object_that_stops_waiting() {
        let queue = Queue::new(2);
        crowd(&queue, 50, Urgency::Routine).await.shutdown().await;
        let places = [queue.enter(|| Urgency::Routine).await, queue.enter(|| Urgency::Routine).await];
        assert!(places.iter().all(|place| !place.has_waited));
        assert!(timeout(WORK, queue.enter(|| Urgency::Edited)).await.is_err());
    }
}
