//! Real etcds for tests and benches, and a simulated network between two of them.
//!
//! This is a package of its own because tests and benches share it. [`Etcd`] is a cluster of real processes of one
//! minor on loopback, with addresses that no other process uses. [`Proxy`] stands in front of one member: it delays,
//! throttles, holds, cuts and forgets connections. [`Side`] is a cluster with a proxy in front of each member, and
//! [`Pair`] has two of them. Everything ends with its value; processes are ended by their ID.

#![expect(clippy::missing_panics_doc, reason = "a test that cannot go on panics")]

pub mod certificates;
pub mod conformance;
pub mod etcd;
pub mod gateway;
pub mod guarded;
pub mod pair;
pub mod programs;
pub mod proxy;
pub mod record;
#[cfg_attr(not(target_os = "linux"), path = "coarse_timer.rs")]
mod timer;

pub use certificates::Certificates;
pub use etcd::{Etcd, Settings};
pub use pair::{Pair, Side};
pub use proxy::{Link, Proxy, Traffic, Trap, Way};
pub use record::{Change, Held, Recorder};

#[cfg(test)]
mod tests;
