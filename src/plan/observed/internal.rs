//! The place for new observations. The library exports `Observed`, so that type cannot get further fields.

use std::ops::{Deref, DerefMut};

use quorate_etcd::vitals::Examination;

/// The part of an observation that the library does not export.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InternalObservations {
    /// Which members are slow or short of memory, as far as they were measured.
    pub vitals: Examination,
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
