//! `quorate::cli`.

pub use quorate_cli::main;
