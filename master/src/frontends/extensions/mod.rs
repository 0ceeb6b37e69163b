//! Endpoints that Mesos does not have.

pub(crate) mod events;
pub(crate) mod explain;
pub(crate) mod held;
pub(crate) mod prometheus;
