//! Members under their guards, for the tests of the guard and of the failures that it reports.

pub mod cluster;
pub mod http;
pub mod programs;
pub mod wal;
