//! Limits the concurrent reads of all reconciles. More would only wait in the apiserver, in front of those for which a user waits.
//!
//! **Invariant:** repairs, edited objects and all others each have a limit of their own, so none of them can starve another.

use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use crate::lock::lock;
use crate::metrics::ReadPriority;
use crate::repair_priority::RepairPriority;

/// Concurrent reads for objects that are neither edited nor being repaired.
const MAX_ROUTINE_READS: u32 = 12;
/// Concurrent routine reads while an edited object is being read, and for [`YIELD_TO_AN_EDIT`] after that.
const MAX_ROUTINE_READS_DURING_AN_EDIT: u32 = 2;
const YIELD_TO_AN_EDIT: Duration = Duration::from_secs(1);
/// Concurrent reads for clusters that have lost a member. One observation sends about ten at once.
const MAX_REPAIR_READS: usize = 12;
/// Concurrent reads for edited objects, for [`YIELD_TO_A_REPAIR`] after a read for a repair. At other times they have no limit.
const MAX_EDIT_READS_DURING_A_REPAIR: usize = 12;
/// Long enough for the writes that follow the observation of a repair.
const YIELD_TO_A_REPAIR: Duration = Duration::from_secs(3);

pub struct Requests {
    repairs: Semaphore,
    edits: Semaphore,
    others: Semaphore,
    /// When the last read for a repair began.
    last_repair_read: Mutex<Option<Instant>>,
    /// When the last read for an edited object began.
    last_edit_read: Mutex<Option<Instant>>,
}

/// The permission to send one read.
pub(crate) struct Turn<'a> {
    pub(crate) priority: ReadPriority,
    _permit: Option<SemaphorePermit<'a>>,
}

impl Default for Requests {
    fn default() -> Self {
        Self {
            repairs: Semaphore::new(MAX_REPAIR_READS),
            edits: Semaphore::new(MAX_EDIT_READS_DURING_A_REPAIR),
            others: Semaphore::new(MAX_ROUTINE_READS as usize),
            last_repair_read: Mutex::default(),
            last_edit_read: Mutex::default(),
        }
    }
}

impl Requests {
    /// Waits until a read may be sent. If its cluster loses a member meanwhile, it counts as one for a repair from then on.
    pub(crate) async fn wait_for_turn(&self, is_edited: bool, repair: Option<&RepairPriority>) -> Turn<'_> {
        let needs_repair = async {
            match repair {
                Some(repair) => repair.wait_until_active().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = needs_repair => self.turn_of_repair(is_edited).await,
            turn = self.turn_without_repair(is_edited) => turn,
        }
    }

    async fn turn_of_repair(&self, is_edited: bool) -> Turn<'_> {
        // An edit restarts members. Those clusters must not use up the limit of the ones that have lost a member by a fault.
        if is_edited {
            *lock(&self.last_edit_read) = Some(Instant::now());
            return Turn { priority: ReadPriority::Edit, _permit: None };
        }
        let permit = self.repairs.acquire().await.ok();
        *lock(&self.last_repair_read) = Some(Instant::now());
        Turn { priority: ReadPriority::Repair, _permit: permit }
    }

    async fn turn_without_repair(&self, is_edited: bool) -> Turn<'_> {
        if is_edited {
            let yields = is_within(&self.last_repair_read, YIELD_TO_A_REPAIR);
            let permit = if yields { self.edits.acquire().await.ok() } else { None };
            *lock(&self.last_edit_read) = Some(Instant::now());
            return Turn { priority: ReadPriority::Edit, _permit: permit };
        }
        let permits = if is_within(&self.last_edit_read, YIELD_TO_AN_EDIT) {
            MAX_ROUTINE_READS / MAX_ROUTINE_READS_DURING_AN_EDIT
        } else {
            1
        };
        Turn { priority: ReadPriority::Other, _permit: self.others.acquire_many(permits).await.ok() }
    }
}

fn is_within(last_read: &Mutex<Option<Instant>>, time: Duration) -> bool {
    lock(last_read).is_some_and(|at| at.elapsed() < time)
}

/// Deadline of one request to the apiserver: far longer than a normal answer takes, but shorter than the default lease.
pub(crate) const REQUEST_DEADLINE: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt;
    use quorate_api::reason::Reason;
    use tokio::task::coop::unconstrained;
    use tokio::time::{sleep, timeout};

    use super::*;

    /// The turns that 50 reads get without waiting.
    fn immediate<'a>(
        requests: &'a Requests,
        is_edited: bool,
        repair: Option<&RepairPriority>,
    ) -> Vec<Turn<'a>> {
        (0..50)
            .map_while(|_| unconstrained(requests.wait_for_turn(is_edited, repair)).now_or_never())
            .collect()
    }

    fn degraded() -> RepairPriority {
        let priority = RepairPriority::default();
        priority.note_members(2, Reason::MemberDown);
        priority
    }

    #[tokio::test(start_paused = true)]
    async fn other_reads_make_room_for_an_edit_but_go_on() {
        let requests = Requests::default();
        let at_once = || immediate(&requests, false, None).len();
        assert_eq!(at_once(), 12);
        requests.wait_for_turn(true, None).await;
        assert_eq!(at_once(), 2);
        sleep(YIELD_TO_AN_EDIT).await;
        assert_eq!(at_once(), 12);
    }

    #[tokio::test(start_paused = true)]
    async fn a_repair_waits_neither_for_edits_nor_for_other_reads() {
        let requests = Requests::default();
        let taken = [immediate(&requests, true, None), immediate(&requests, false, None)];
        assert_eq!(taken.each_ref().map(Vec::len), [50, 2]);
        assert_eq!(immediate(&requests, false, Some(&degraded())).len(), 12);
    }

    #[tokio::test(start_paused = true)]
    async fn many_repairs_have_a_limit_and_starve_nothing() {
        let requests = Requests::default();
        let repairs = immediate(&requests, false, Some(&degraded()));
        assert_eq!(repairs.len(), 12);
        assert_eq!(immediate(&requests, false, None).len(), 12);
        assert_eq!(immediate(&requests, true, None).len(), 12);
        assert_eq!(immediate(&requests, true, Some(&degraded())).len(), 50, "the edit may be the remedy");
        sleep(YIELD_TO_A_REPAIR).await;
        assert_eq!(immediate(&requests, true, None).len(), 50);
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_that_waits_goes_on_when_its_cluster_loses_a_member() {
        let requests = Requests::default();
        let priority = RepairPriority::default();
        priority.note_members(3, Reason::Healthy);
        let _taken = immediate(&requests, false, None);
        let mut turn = pin!(requests.wait_for_turn(false, Some(&priority)));
        assert!(timeout(YIELD_TO_AN_EDIT, &mut turn).await.is_err());
        priority.note_heartbeat_change();
        assert_eq!(timeout(YIELD_TO_AN_EDIT, turn).await.unwrap().priority, ReadPriority::Repair);
    }
}
