//! The checks of a task as one [`Plan`], and the [`Report`] of their results.
//!
//! The built-in scheduler sends a plan in its launch message, and the agent converts the checks of any other task to
//! one. Checkpoints and journals contain both types as JSON.

mod hook;
mod mesos;
mod plan;
mod report;

pub use hook::Hook;
pub use plan::{
    Address, CHECKS_MAX, HealthCheck, Http, Plan, PortCheck, Probe, ReadinessCheck, Timing,
};
pub use report::{BODY_BYTES_MAX, HealthResult, ReadinessResult, Report, Response};
