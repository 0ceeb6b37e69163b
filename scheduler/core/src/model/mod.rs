//! The scheduler's replicated state.
//!
//! Every type here is a stored format. A new field needs `#[serde(default)]`, and a new feature level once the current
//! one is released.

mod amounts;
mod crashes;
mod deployment;
mod end_cause;
mod evacuation;
mod eviction;
mod exits;
mod fault;
mod generation;
mod hold;
mod id;
mod images;
mod indexes;
mod instance;
mod job;
mod job_task;
mod masking;
pub mod messages;
mod needs;
pub mod operations;
mod overuse;
mod placement;
mod projects;
mod readiness;
mod receipt;
mod refusal;
pub mod releases;
mod replica;
mod round;
mod run;
mod scaling;
mod service;
mod spec;
mod state;
mod takeover;
mod task_slot;
mod timeline;
mod tombstone;
mod trail;
mod transfers;
mod trial;
mod usage;
mod volume_record;

pub use crashes::Crashes;
pub use deployment::{Action, ActionKind, Deployment, Outcome, Phase, Rollout};
pub(crate) use end_cause::is_loss;
pub use end_cause::{DISK_LIMIT, EndCause, KnownCause};
pub use evacuation::{Evacuation, Shutdown};
pub use eviction::{EVICTIONS_MAX, Eviction, Ground, PREEMPTED, Victim, Workload};
pub use exits::{Archived, Exits};
pub use fault::Fault;
pub use generation::Generations;
pub use hold::{CapacityHold, Urgency};
pub use id::{PATH_BYTES_MAX, Path, PathError, Uuid, children_prefix};
pub use images::{Images, RunningImage};
pub use indexes::Indexes;
pub use instance::{Health, Instance, InstanceTask, Silence, StopCause, Stopping};
pub use job::{
    Attempt, AttemptEnd, HISTORY_MAX, Job, JobName, JobSpec, Missed, Overlap, RESULTS_MAX,
    Recurrence, RetryPolicy, Run, RunCause, RunOutcome, Schedule, Skip, Timetable, Totals, Trigger,
    Verdict,
};
pub use job_task::JobTask;
pub use needs::{
    Amounts, BANDWIDTH, Constraint, DiskType, Field, Needs, Operator, Port, STATEFUL_ROLE, Volume,
};
pub use placement::{Criterion, Move};
pub use projects::project_of_job;
pub use readiness::{ClosedPorts, PortStates, Recovery};
pub use receipt::{RECEIPT_BYTES_MAX, RECEIPTS_MAX, Receipt, Receipts, Reply};
pub use refusal::Refusal;
pub use replica::Replica;
pub(crate) use round::INHERITED_BYTES_MAX;
pub use round::{ARRIVALS_MAX, Parameters, Round, Rounds};
pub use run::{ArchivedRun, Input, Revision, RunPolicy, Selection};
pub use scaling::{Metric, ScaleLimit, ScaleStep, Scaling};
pub use service::{Backoff, FailedUpdate, Failure, Service, VERSIONS_MAX, Version};
pub use spec::{
    BackoffPolicy, Implied, Kind, Origin, Scale, Spec, TaskPolicy, UnreachablePolicy, UpdatePolicy,
};
pub use state::{FINISHED_DEPLOYMENTS_MAX, Group, Owner, Release, State};
pub use takeover::{Feature, ImportedAgents, Mark, Takeover};
pub use task_slot::{Advance, TaskSlot};
pub use task_slots::{Accounting, Usage};
pub use timeline::Timeline;
pub use tombstone::{TOMBSTONES_MAX, Tombstone};
pub use trail::Trail;
pub use trial::{Evidence, Responses, ServerErrors, Trial};
pub use usage::UsageTotals;
pub use volume_record::{LastUse, Mismatch, Place, VolumeOwner, VolumeRecord};
