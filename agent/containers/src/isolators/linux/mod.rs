//! The `linux/*` isolators.

pub(crate) mod capabilities;
pub(crate) mod nnp;
pub(crate) mod seccomp;
