//! The public journal handle and its background tasks.

pub(crate) mod journal;
pub(crate) mod maintenance;
pub(crate) mod scrub;
pub(crate) mod supervise;
