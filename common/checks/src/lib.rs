//! Health and readiness checks that `TaskInfo` has no fields for.
//!
//! The scheduler puts a [`Plan`] into `TaskInfo.data`. An agent that understands it runs those checks in place of
//! `health_check` and `check`, and attaches a [`Report`] to the task's status updates. Any other agent ignores the plan.
//!
//! Both are JSON and can grow: a reader skips unknown fields, and ignores a plan with an unknown variant as a whole.

mod plan;
mod report;

pub use plan::{Address, CHECKS_MAX, HealthCheck, Http, Plan, Probe, ReadinessCheck, Timing};
pub use report::{BODY_BYTES_MAX, HealthResult, ReadinessResult, Report, Response};
