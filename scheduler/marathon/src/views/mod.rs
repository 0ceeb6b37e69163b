//! Renders the scheduler's state as Marathon's JSON.
//!
//! marathon-python fails on any field that it does not know, so these routes add none for that client.

pub(crate) mod apps;
pub(crate) mod checks;
pub(crate) mod deployments;
pub(crate) mod groups;
pub(crate) mod pods;
pub(crate) mod queue;
pub(crate) mod tasks;
pub(crate) mod visibility;
