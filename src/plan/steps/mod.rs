//! Ways to act that several rules share. Each adds to a plan.

pub(crate) mod change;
pub(crate) mod join;
pub(crate) mod leave;
pub(crate) mod objects;
