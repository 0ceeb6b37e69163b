//! Process-local counters and timers, and the metric set that they are reported in.

pub(crate) mod counters;
pub(crate) mod name;
pub(crate) mod timer;
