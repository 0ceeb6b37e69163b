//! Workloads that run to completion: their calendars, the commands that change them, and the plan for one job.

mod calendar;
mod command;
mod dialects;
mod ending;
mod gang;
mod iso8601;
mod notices;
mod plan;
mod start;
mod trigger;
mod waits;

pub use calendar::{Calendar, count_from_latest_slot};
pub use command::{CAUSES, Command, JOBS_MAX, decide};
pub use dialects::{cron_warnings, normalize_cron, split_zone};
pub(crate) use ending::{Ending, end_of};
pub use gang::{GANG_BYTES_MAX, GANG_TASKS_MAX, peer_name};
pub(crate) use gang::{gang_attempt, is_complete, is_displaced};
pub use iso8601::{java_zone, parse_duration_ms, parse_interval};
pub(crate) use notices::notice;
pub use plan::{demand, head, launchable};
pub(crate) use plan::{demand_of, disk_pauses, due_retries, next_attempt, plan};
pub(crate) use start::check_round;
pub use start::{ACTIVE_RUNS_MAX, PARAMETER_BYTES_MAX};
pub use trigger::COUNTED_SLOTS_MAX;
pub use waits::{job_wait, run_wait};
