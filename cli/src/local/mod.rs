//! A cluster on one host. Each master and agent is a separate process and is never restarted.

mod children;
mod cluster;
mod directory;
mod plan;
mod readiness;
mod report;

pub(crate) use cluster::Cluster;
pub(crate) use directory::check_own;
pub(crate) use plan::{Plan, Shape};
