//! The scheduler's state as release 0.2.0 has it.

mod deployment;
mod eviction;
mod job;
mod needs;
mod service;
mod spec;
mod state;

pub use deployment::{Action, ActionKind, Deployment, Outcome, Phase, Rollout};
pub use eviction::{EVICTIONS_MAX, Eviction, PREEMPTED, Victim, Workload};
pub use job::{
    Attempt, AttemptEnd, HISTORY_MAX, Job, JobName, JobSpec, Missed, Overlap, RESULTS_MAX,
    Recurrence, RetryPolicy, Run, RunCause, RunOutcome, Schedule, Skip, Totals, Trigger, Verdict,
};
pub use needs::{Amounts, Constraint, DiskType, Field, Needs, Operator, Port, Volume};
pub use scheduler_core::model::{PATH_BYTES_MAX, Path, PathError, Uuid};
pub use service::{
    Backoff, Failure, Health, Instance, InstanceTask, Service, StopCause, Stopping, VERSIONS_MAX,
    Version,
};
pub use spec::{BackoffPolicy, Kind, Scale, Spec, TaskPolicy, UnreachablePolicy, UpdatePolicy};
pub use state::{FINISHED_DEPLOYMENTS_MAX, Group, Owner, Release, State};
