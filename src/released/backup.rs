//! `quorate::backup`.

pub mod bolt { pub use quorate_backup::bolt::{Bucket, Damage, Database, Pages}; }
pub mod contents { pub use quorate_backup::contents::{COMPACTED, Contents, KEYS, KeyValue, META, Revision, revision, value_of};
    pub use quorate_backup::released::Keys; }
pub mod fetched { pub use quorate_report::backup::fetched::{FetchReport, Fetched, REPORT_VARIABLE, line}; }
pub mod follow { pub use quorate_backup::follow::{FollowError, Follower, NOTE_INTERVAL, Start}; pub use quorate_backup::released::follow; }
pub mod inspect { pub use quorate_backup::inspect::{InvalidSnapshot, InvalidSnapshot as Unusable, Snapshot, Sum, examine, inspect,
    inspect_member_file}; }
pub mod log { pub use quorate_backup::change_log::{Damaged, LogEntry, LogEntry as Entry, Piece, parse, text}; }
pub mod manifest { pub use quorate_report::backup::manifest::{END, Manifest, Parent, beside}; }
pub mod rebuild { pub use quorate_backup::rebuild::{Edits, Moment, PieceFile, Rebuild, RebuildError, has_all_leases};
    pub use quorate_backup::released::{Rebuilt, rebuild}; }
pub mod restore { pub use quorate_backup::restore::{Comparison, KeyState, RestoreError, Wanted, restore};
    pub use quorate_backup::released::{KeyDifferences, KeyDifferences as Difference, compare}; }
pub mod save { pub use quorate_backup::save::{SaveError, save, while_syncing}; }
pub mod seal { pub use quorate_backup::encryption::{InvalidKey, MAGIC, OpenError, PrivateKey, PrivateKey as Identity, Recipient, open,
    seal}; }
pub mod series { pub use quorate_backup::series::Series; pub use quorate_report::backup::name::{COMPRESSED, END, Name, moment, parse, stamp};
    pub use quorate_backup::released::successors; }
pub mod store { pub use quorate_backup::store::{AT_ONCE, Kept, Local, Store, StoreError, StoreSettings, StoreSettings as Settings,
    WORKLOAD_IDENTITY}; }
pub mod ways { pub use quorate_backup::recovery_chain::Missing; pub use quorate_report::backup::manifest::Window;
    pub use quorate_backup::released::{Base, RecoveryChain, RecoveryChain as Way, had_begun, recovery_chain, recovery_chain as way, windows}; }
pub mod write { pub use quorate_backup::bolt_writer::{BucketWriter, BucketWriter as Bucket, Writer}; }
