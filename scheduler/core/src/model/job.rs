//! A job, its runs and their attempts.

use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet, Vector};
use serde::{Deserialize, Serialize};
use statemachine::{AgentId, Principal, TaskId, TaskState, Time};

use super::end_cause::{EndCause, KnownCause};
use super::images::Images;
use super::messages;
use super::round::Rounds;
use super::run::{ArchivedRun, Input, Revision, RunPolicy, Selection};
use super::spec::Spec;
use super::task_slot::TaskSlot;
use super::trail::Trail;
use super::usage::UsageTotals;
use crate::template::is_default;

/// The number of ended runs, and of skips, that a job retains.
pub const HISTORY_MAX: usize = 20;
/// The number of indexes whose last attempt a run retains. Failures displace successes.
pub const RESULTS_MAX: usize = 100;

/// The unique name of a job.
pub type JobName = Arc<str>;

/// A workload that runs to completion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    pub name: JobName,
    /// The definition of new runs. [`Self::spec_of`] returns that of an existing one.
    pub spec: Arc<JobSpec>,
    pub defined_at: Time,
    /// The principal that changed the definition last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<Principal>,
    /// Whether the job was deleted, and remains only until its tasks have stopped.
    pub is_removed: bool,
    /// The next slot of its schedule.
    pub next: Option<Time>,
    /// Every slot up to this time has run or was skipped.
    pub handled_until: Time,
    /// The parents that have succeeded since its last run. Once a success has a round, `rounds` decides instead.
    pub satisfied: OrdSet<JobName>,
    /// The runs that have not ended, by number. There can be many; see [`Self::started`].
    pub active: OrdMap<u64, Arc<Run>>,
    /// The ended runs, oldest first.
    pub history: Vector<Arc<Run>>,
    /// Oldest first.
    pub skips: Vector<Skip>,
    pub totals: Totals,
    /// The definitions of its retained runs, by the first run of each.
    #[serde(default, skip_serializing_if = "is_default")]
    pub revisions: OrdMap<u64, Revision>,
    /// The runs that have left the history, by number.
    #[serde(default, skip_serializing_if = "is_default")]
    pub archive: OrdMap<u64, Arc<ArchivedRun>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub rounds: Rounds,
    /// The size of the parameters, arguments and definitions of the active runs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub active_bytes: u64,
}

/// The definition of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSpec {
    /// The needs, user and priority of each task.
    pub task: Arc<Spec>,
    pub trigger: Trigger,
    /// A suspended job starts only manually.
    pub is_suspended: bool,
    /// The number of indexed tasks per run.
    pub count: u32,
    /// The maximum number of a run's tasks at a time.
    pub parallelism: u32,
    pub retry: RetryPolicy,
    /// An attempt is killed and fails after this long.
    pub time_limit_ms: Option<u64>,
    /// An attempt fails when its agent has been unreachable for this long.
    pub unreachable_ms: u64,
    pub overlap: Overlap,
    pub missed: Missed,
    /// A slot counts as missed once it is this late.
    pub lateness_ms: u64,
    /// Whether a failed run also satisfies the job's children.
    pub is_soft_error: bool,
    /// The Chronos document that it was translated from, for that API's responses. Empty for other sources.
    pub definition: Bytes,
    /// The text that the schedule was parsed from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timetable: Option<Timetable>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub policy: RunPolicy,
}

/// A schedule as a definition states it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Timetable {
    /// A cron expression, or an ISO 8601 interval such as `R//PT10M`.
    pub expression: String,
    /// An IANA name, or an offset such as `+02:00`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
}

/// What starts a job, besides an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trigger {
    Manual,
    Schedule(Schedule),
    /// All of these jobs have succeeded in one round.
    After(Vec<JobName>),
}

/// A series of times, called slots.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// An IANA name, or an offset such as `+02:00`.
    pub zone: Arc<str>,
    pub rule: Recurrence,
}

/// The rule of a [`Schedule`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recurrence {
    Cron(Arc<str>),
    /// Slot `n` is `start` plus `n` times the ISO 8601 `period`.
    Interval {
        start: Time,
        period: Arc<str>,
        repetitions: Option<u64>,
    },
}

/// How often and when a failed index runs again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetryPolicy {
    pub retries: u32,
    /// The first delay. `None` is the master's default.
    pub delay_ms: Option<u64>,
    /// The growth per failure, in thousandths.
    pub factor_permille: u32,
}

/// What a slot does while an earlier run has not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Overlap {
    Skip,
    Queue,
    Replace,
    Allow,
}

/// What happens to missed slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Missed {
    Skip,
    /// One run stands for all of them.
    Latest,
    All,
}

/// Consecutive slots that did not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skip {
    pub first: Time,
    /// Counting stops at [`crate::jobs::COUNTED_SLOTS_MAX`].
    pub count: u32,
    /// Whether an earlier run was in the way. Otherwise the slots were missed.
    pub is_overlap: bool,
    pub at: Time,
}

/// The counters of a job since it was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    pub runs: u64,
    pub successes: u64,
    pub errors: u64,
    pub errors_since_success: u64,
    pub missed: u64,
    pub overlaps: u64,
    pub last_success: Option<Time>,
    pub last_error: Option<Time>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub usage: UsageTotals,
}

/// One execution of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// Counts the job's runs, from 1.
    pub number: u64,
    pub cause: RunCause,
    /// Its slot, or when it was requested.
    pub due: Time,
    /// Appended to the command.
    pub arguments: Option<Arc<str>>,
    pub count: u32,
    pub started_at: Option<Time>,
    /// All lower indexes have been launched.
    pub next_index: u32,
    pub running: OrdMap<u32, Attempt>,
    /// The ended attempts whose index runs again, by time and index.
    pub retries: OrdMap<(Time, u32), Attempt>,
    pub succeeded: u32,
    pub failed: u32,
    /// The last attempts of some indexes that will not run again.
    pub results: Vector<Attempt>,
    /// The outcome that it gets once its tasks are killed.
    pub stopping: Option<RunOutcome>,
    pub outcome: Option<(Time, RunOutcome)>,
    /// Whether it launches no more tasks, because they may have run in the history that a restore lost.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_interrupted: bool,
    /// With `None`, it follows its job's definition, and the following fields stay empty.
    #[serde(default, skip_serializing_if = "is_default")]
    pub input: Option<Arc<Input>>,
    /// The key of its definition in [`Job::revisions`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub revision: u64,
    /// Its indexes, unless it has all of `count`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub selection: Option<Box<Selection>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub trail: Trail,
    /// The latest attempts whose index was launched again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub superseded: Vector<Attempt>,
    /// The ends of a gang's tasks, in their order. The attempts stay in `running` until all have one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub gang_ends: Vector<(u32, AttemptEnd)>,
    /// Replaces the parallelism of its definition. 0 pauses it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub parallelism: Option<u32>,
    /// The digest that all its tasks run.
    #[serde(default, skip_serializing_if = "is_default")]
    pub images: Images,
    /// `None` unless it pins its image. True until a task has started, which resolves the tag.
    #[serde(default, skip_serializing_if = "is_default")]
    pub awaits_image: Option<bool>,
}

/// Why a run started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunCause {
    Schedule,
    Parents,
    Manual,
}

/// How a run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunOutcome {
    Succeeded,
    Failed,
    /// An operator stopped it, or deleted the job.
    Cancelled,
    /// A later slot stopped it.
    Replaced,
}

/// One task of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    pub index: u32,
    /// Counts the launches of the index, from 0.
    pub number: u32,
    /// The number of earlier attempts that used up a retry.
    pub failures: u32,
    pub task: TaskId,
    pub agent: AgentId,
    pub launched_at: Time,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<AttemptEnd>,
    /// Whether the scheduler killed it for a drain.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_evacuated: bool,
    /// Set once its task has been given further indexes. `task` is then that of the slot's first index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slot: Option<Arc<TaskSlot>>,
}

/// How an attempt ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
// `stored` implements the traits of serde.
#[serde(remote = "Self")]
pub struct AttemptEnd {
    pub at: Time,
    pub state: TaskState,
    pub message: Arc<str>,
    pub verdict: Verdict,
    /// Read it with [`Self::code`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub exit_code: Option<u8>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub usage: Option<task_slots::Usage>,
    /// Whether it was only queued in a task slot that was lost.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_in_doubt: bool,
    #[serde(default, skip_serializing_if = "KnownCause::is_implied")]
    pub cause: KnownCause,
    /// Whether its agent has not started it, because of a shortage of disk space.
    #[serde(default, skip_serializing_if = "is_default")]
    pub awaits_disk: bool,
}

impl AttemptEnd {
    /// Creates an end without an agent's numbers.
    pub fn new(at: Time, state: TaskState, message: Arc<str>, verdict: Verdict) -> Self {
        Self {
            at,
            state,
            message,
            verdict,
            exit_code: None,
            usage: None,
            is_in_doubt: false,
            cause: if state == TaskState::Finished {
                KnownCause::SUCCESS
            } else {
                KnownCause::default()
            },
            awaits_disk: false,
        }
    }

    /// Returns when the job may use the agent again, if that had no disk space for the attempt with this number.
    pub(crate) fn disk_pause_end(&self, attempt: u32) -> Option<Time> {
        const FIRST_MS: u64 = 5000;
        const DOUBLINGS_MAX: u32 = 5;
        self.awaits_disk.then(|| self.at.after_ms(FIRST_MS << attempt.min(DOUBLINGS_MAX)))
    }

    /// Returns the exit code, or 128 plus the number of the fatal signal.
    pub fn code(&self) -> Option<u8> {
        self.exit_code.or_else(|| messages::exit_code_in(&self.message))
    }

    /// Returns why the task has ended.
    pub fn cause(&self) -> EndCause {
        self.cause.into()
    }
}

/// What the end of an attempt means for its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    Succeeded,
    Failed,
    /// It failed, and runs again at this time.
    Retry(Time),
    /// It was preempted or drained, and runs again at once without using up a retry.
    Displaced,
}

impl JobSpec {
    /// Returns the jobs that it runs after.
    pub fn parents(&self) -> &[JobName] {
        if let Trigger::After(parents) = &self.trigger { parents } else { &[] }
    }
}

impl Attempt {
    /// Returns whether it ended its index with a success.
    pub fn has_succeeded(&self) -> bool {
        self.end.as_ref().is_some_and(|it| it.verdict == Verdict::Succeeded)
    }
}
