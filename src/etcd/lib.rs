//! etcd's rules as plain data: quorum, versions, flags, IDs, and what members answer. `quorate-client` makes the requests.

pub mod address;
pub mod bolt;
pub mod credential_files;
pub mod defects;
pub mod error;
pub mod failure;
pub mod flags;
pub mod hash;
pub mod identity;
pub mod key;
pub mod membership;
pub mod metrics;
pub mod progress;
pub mod quorum;
pub mod read_limits;
pub mod sieve;
pub mod survey;
pub mod tls_failure;
pub mod users;
pub mod version;
pub mod vitals;

pub use identity::{ClusterId, MemberId};
