//! Task and executor events.

pub(crate) mod launch;
pub(crate) mod status;
