//! What released versions of the library exported beside `api`, by name, so that code written against them still compiles.
//! Nothing new is added here. `tests/it/released.rs` lists every path.

#![allow(deprecated, reason = "these modules are the deprecated ones")]

// The files are tables with one module on a line.
#[rustfmt::skip]
#[deprecated(note = "only `quorate::api` is the library's interface")]
pub mod backup;
#[deprecated(note = "only `quorate::api` is the library's interface")]
pub mod cli;
#[rustfmt::skip]
#[deprecated(note = "only `quorate::api` is the library's interface")]
pub mod etcd;
#[rustfmt::skip]
#[deprecated(note = "only `quorate::api` is the library's interface")]
pub mod mirror;
#[rustfmt::skip]
#[deprecated(note = "only `quorate::api` is the library's interface")]
pub mod operator;
