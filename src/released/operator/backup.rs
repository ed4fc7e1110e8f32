//! `quorate::operator::backup`.

pub mod drill { pub use quorate_plan::backup::restore_test::{RestoreTestStep as DrillStep, RestoreTestStep as Step, name, next, result}; }
pub mod manifests { pub use quorate_plan::backup::manifests::{CHANGES, CONTAINER, LONGEST_LAG, LONGEST_SECONDS, changes, cron_job,
    deployment, endpoints, first, job, pod_for_command}; }
pub mod metrics { pub use quorate_operator::backup::metrics::{BackupSample, Measured, RestoreSample, ScheduleSample}; }
pub mod observe { pub use quorate_operator::backup::observe::observe; }
pub mod observed { pub use quorate_plan::backup::observed::{End, Observed, RestoreTestPod as DrillPod, Run, keeps_changes,
    makes_backup, refused, stuck}; }
pub mod reconcile {}
pub mod status { pub use quorate_plan::backup::status::{BackupFinding, BackupFinding as Finding, invalid, status}; }
pub mod task { pub use quorate_plan::backup::task::{HasTask as Asks, Schedule as Rhythm, Task}; }
pub mod watch {}
