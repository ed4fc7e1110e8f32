//! The decisions of a mirror, as plain code over plain data: no connection, no clock and no randomness.

pub mod assembler;
pub mod batch;
pub(crate) mod lag;
pub mod machine;
pub mod pace;
pub mod plan;
pub mod ranges;
pub mod resync;
pub mod transaction;
pub(crate) mod windows;
