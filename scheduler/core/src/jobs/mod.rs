//! Workloads that run to completion: their calendars, the commands that change them, and the plan for one job.

mod calendar;
mod command;
mod ending;
mod plan;
mod trigger;

pub use calendar::{Calendar, parse_duration_ms, parse_interval};
pub use command::{CAUSES, Command, JOBS_MAX, decide};
pub(crate) use ending::{Ending, end_of};
pub use plan::demand;
pub(crate) use plan::{next_attempt, plan};
pub use trigger::{ACTIVE_RUNS_MAX, COUNTED_SLOTS_MAX};
