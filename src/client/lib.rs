//! Requests to the members of an etcd. Each has a deadline.

pub mod auth;
pub mod compare;
pub mod connect;
pub mod credentials;
pub mod error;
pub mod guest;
pub mod handshake;
pub mod heartbeat;
pub mod http;
pub mod key_hash;
pub mod key_pages;
pub mod key_ranges;
pub mod members;
mod pace;
pub mod peers;
pub mod reached;
pub mod shared_log;
mod sizes;
pub mod survey;
pub mod users;
pub mod vitals;
