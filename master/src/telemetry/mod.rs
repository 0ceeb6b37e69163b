//! Process-local counters and timers.

pub(crate) mod counters;
pub(crate) mod operations;
pub(crate) mod timer;
