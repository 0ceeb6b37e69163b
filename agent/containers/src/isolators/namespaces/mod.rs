//! The `namespaces/*` isolators.

pub(crate) mod ipc;
pub(crate) mod pid;
pub(crate) mod uts;
