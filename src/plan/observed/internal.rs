//! The place for new observations. The library exports `Observed`, so that type cannot get further fields.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use quorate_etcd::read_limits::ReadLimits;
use quorate_etcd::tls_failure::TlsFailure;
use quorate_etcd::vitals::Examination;

use crate::tls::loaded_files::ObservedFiles;

/// The part of an observation that the library does not export.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InternalObservations {
    /// Which members are slow or short of memory, as far as they were measured.
    pub vitals: Examination,
    pub read_limits: ReadLimits,
    pub next_pods: super::next_pod::NextPods,
    /// The value of the annotation [`crate::names::COMPARE`].
    pub comparison_request: Option<String>,
    /// Why the data are being compared ahead of the interval, if they are.
    pub early_comparison: Option<EarlyComparison>,
    /// Why the last comparison of the guests' keys has failed, if several in a row have.
    pub guest_keys_error: Option<String>,
    /// The CAs and the token key in the Secrets, and those that the members have loaded.
    pub files: ObservedFiles,
    /// Members that do not answer because the TLS handshake fails.
    pub tls_failures: BTreeMap<String, TlsFailure>,
    /// Whether a schedule is still to make [the backup before a hibernation](crate::backup::hibernation).
    pub awaits_backup: bool,
    pub volumes: BTreeMap<String, super::member_volume::VolumeDetails>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EarlyComparison {
    Requested,
    /// The hashes of the compaction to this revision differ.
    Suspicion(i64),
}

/// Programs that use the released library read the fields of `vitals` directly.
impl Deref for InternalObservations {
    type Target = Examination;

    fn deref(&self) -> &Examination {
        &self.vitals
    }
}

impl DerefMut for InternalObservations {
    fn deref_mut(&mut self) -> &mut Examination {
        &mut self.vitals
    }
}
