//! Endpoints that Mesos does not have.

pub(crate) mod backup;
pub(crate) mod conditions;
pub(crate) mod events;
pub(crate) mod explain;
pub(crate) mod held;
pub(crate) mod hosts;
pub(crate) mod keys;
pub(crate) mod kill_task;
pub(crate) mod network;
pub(crate) mod prometheus;
pub(crate) mod ready;
pub(crate) mod takeover;
pub(crate) mod unhealthy;
