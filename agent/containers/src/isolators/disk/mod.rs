//! The `disk/*` isolators, and the disk scanner.

pub(crate) mod du;
pub(crate) mod scanner;
pub(crate) mod xfs;
