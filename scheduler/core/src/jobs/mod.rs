//! Workloads that run to completion: their calendars, the commands that change them, and the plan for one job.

mod calendar;
mod command;
mod ending;
mod iso8601;
mod plan;
mod trigger;

pub use calendar::{Calendar, count_from_latest_slot};
pub use command::{CAUSES, Command, JOBS_MAX, decide};
pub(crate) use ending::{Ending, end_of};
pub use iso8601::{java_zone, parse_duration_ms, parse_interval};
pub use plan::demand;
pub(crate) use plan::{next_attempt, plan};
pub use trigger::{ACTIVE_RUNS_MAX, COUNTED_SLOTS_MAX};
