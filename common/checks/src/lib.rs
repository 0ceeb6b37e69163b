//! What the scheduler and agents exchange about a task that Mesos's messages have no fields for: health and readiness
//! checks, and the digest of its image.
//!
//! The scheduler puts a [`Plan`] into `TaskInfo.data`. An agent that understands it runs those checks in place of
//! `health_check` and `check`, and attaches a [`Report`] to the task's status updates. Any other agent ignores the plan.
//!
//! Both are JSON and can grow: a reader skips unknown fields, and ignores a plan with an unknown variant as a whole.

mod image;
mod plan;
mod report;

pub use image::{attach_image_digest, image_digest};
pub use plan::{Address, CHECKS_MAX, HealthCheck, Http, Plan, Probe, ReadinessCheck, Timing};
pub use report::{BODY_BYTES_MAX, HealthResult, ReadinessResult, Report, Response};
