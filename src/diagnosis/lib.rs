//! What fills an etcd, what is busy, what happened to a key, and what is wrong. This crate reads and counts; the command line
//! makes the requests and prints.
//!
//! **Invariant:** memory does not grow with the number of keys or prefixes.

pub mod activity;
pub mod doctor;
pub mod history;
pub mod prefix_history;
mod records;
pub mod redact;
pub mod text;
pub mod tree;
pub mod usage;

pub use records::DatabaseFile;
