//! A cluster on one host. Each master and agent is a separate process and is never restarted.

mod cluster;
mod directory;
mod family;
mod plan;
mod readiness;
mod report;

pub(crate) use cluster::Cluster;
pub(crate) use directory::check_own;
pub(crate) use plan::{Plan, Shape};
