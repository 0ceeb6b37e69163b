//! Renders the bodies of the typed API from the state.

pub(crate) mod deployments;
mod failover;
pub(crate) mod jobs;
pub(crate) mod operations;
pub(crate) mod plans;
pub(crate) mod preemption;
pub(crate) mod queue;
pub(crate) mod releases;
pub(crate) mod runs;
pub(crate) mod services;
pub(crate) mod volumes;
