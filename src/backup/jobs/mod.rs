//! The work of `backup save`, `follow`, `fetch` and `check`: which member gives a snapshot, when it counts as verified, what is
//! deleted, and which file a member may be restored from. The command line has their arguments and output.

pub mod error;
pub mod fetch;
pub mod follow;
pub mod location;
mod recoverable;
mod replacement;
pub mod save;
mod source;
mod space;
pub mod undo;
mod verify;
