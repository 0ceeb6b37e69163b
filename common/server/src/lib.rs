//! Code that master and agent share: HTTP helpers, resource limits, reloadable security settings,
//! log verbosity and metrics.

pub mod daemon;
pub mod flat_resources;
pub mod http;
pub mod limits;
pub mod logging;
pub mod metrics;
pub mod security;
