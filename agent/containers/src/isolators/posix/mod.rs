//! The `posix/*` isolators.

pub(crate) mod rlimits;
pub(crate) mod usage;
