//! Checks whether etcd kept its promises while the operator acted and things broke.
//!
//! [`record::run`] writes, reads and watches through members that come and go. [`record::finish`] waits until the
//! cluster is stable, and asks every member for its data. [`check::check`] judges the resulting [`history::History`].
//! Every write of the load has a unique value, and one watcher at each member sees the whole keyspace from before the
//! first write. So etcd itself tells the total order, and each answer can be compared with a replay of that order.
//! General linearizability checkers would have to search for it, in exponential time for calls with an unknown outcome.
//!
//! In a story of `tests/e2e` (`quorate-history` is then a dev-dependency of `quorate`):
//!
//! ```no_run
//! # use std::collections::BTreeMap;
//! # use std::path::Path;
//! # use std::sync::atomic::{AtomicBool, Ordering};
//! # use std::time::Duration;
//! # use quorate_client::connect::Dialer;
//! # use quorate_etcd::address::Address;
//! # struct Story;
//! # impl Story {
//! #     async fn addresses(&self) -> BTreeMap<String, Address> { BTreeMap::new() }
//! #     async fn break_things(&self) {}
//! # }
//! # async fn tell(story: &Story, dialer: Dialer) {
//! use quorate_history::{check, record};
//!
//! let stop = AtomicBool::new(false);
//! let addresses = async || story.addresses().await;
//! let faults = async {
//!     story.break_things().await;
//!     stop.store(true, Ordering::Relaxed);
//! };
//! let load = record::run(addresses, dialer.clone(), record::Settings::default(), &stop);
//! let (history, ()) = tokio::join!(load, faults);
//! let history = record::finish(history, addresses, dialer, Duration::from_mins(1)).await;
//! let verdict = check::check(&history);
//! println!("measured: {}", verdict.summary());
//! record::keep(&history, Path::new("target/dead-member.json")).unwrap();
//! assert!(verdict.violations.is_empty() && verdict.acknowledged > 1000, "{verdict}");
//! # }
//! ```
//!
//! The load runs inside the future that `run` returns. Faults that block their thread (`Command::output`) also block
//! the load if both share a thread: spawn one of them on a multi-threaded runtime, or compare
//! [`longest_stall`](history::History::longest_stall) with the longest gap.

pub mod check;
pub mod history;
pub mod record;

#[cfg(test)]
mod tests;
