//! Code that master and agent share: HTTP helpers, resource limits, exposure, reloadable security
//! settings, log verbosity, flag listings and metrics.

pub mod budget;
pub mod daemon;
pub mod exposure;
pub mod flat_resources;
pub mod http;
pub mod limits;
pub mod listing;
pub mod logging;
pub mod metrics;
pub mod security;
