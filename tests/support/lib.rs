//! What all tests share: their size, their seeds, and the paths of real programs.

#![expect(clippy::missing_panics_doc, reason = "a test that cannot go on panics")]

pub mod fuzz;
pub mod programs;
pub mod seeds;
pub mod size;
