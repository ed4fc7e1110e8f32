//! Actions that several rules share. Each of them adds to a plan.

pub(crate) mod change;
pub(crate) mod join;
pub(crate) mod leave;
pub(crate) mod objects;
