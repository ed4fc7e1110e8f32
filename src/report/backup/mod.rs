//! The names of backups, and what `backup save` and `backup fetch` report.

pub mod fetched;
pub mod manifest;
pub mod name;
