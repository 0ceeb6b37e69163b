//! The public journal handle and its background tasks.

pub(crate) mod backup;
pub(crate) mod journal;
pub(crate) mod maintenance;
pub(crate) mod peer_check;
pub(crate) mod readiness;
pub(crate) mod retention;
pub(crate) mod scrub;
mod supersession;
pub(crate) mod supervise;
