//! The `disk/*` isolators.

pub(crate) mod du;
pub(crate) mod xfs;
