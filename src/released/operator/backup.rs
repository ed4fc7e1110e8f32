//! `quorate::operator::backup`.

pub mod drill { pub use quorate_operator::backup::drill::{DrillStep, DrillStep as Step, name, next, result}; }
pub mod manifests { pub use quorate_operator::backup::manifests::{CHANGES, CONTAINER, LONGEST_LAG, LONGEST_SECONDS, changes, cron_job,
    deployment, endpoints, first, job, pod_for_command}; }
pub mod metrics { pub use quorate_operator::backup::metrics::{BackupSample, Measured, RestoreSample, ScheduleSample}; }
pub mod observe { pub use quorate_operator::backup::observe::observe; }
pub mod observed { pub use quorate_operator::backup::observed::{DrillPod, End, Observed, Run, keeps_changes, makes_backup, refused, stuck};
    }
pub mod reconcile {}
pub mod status { pub use quorate_operator::backup::status::{BackupFinding, BackupFinding as Finding, invalid, status}; }
pub mod task { pub use quorate_operator::backup::task::{Asks, Rhythm, Task}; }
pub mod watch {}
