//! Jobs, their runs and their tasks.

use std::collections::BTreeMap;

use scheduler_admission::definition::JobDefinition;
use scheduler_core::template::Template;
use serde_json::Value;

use super::preemption::Victim;

words! {
    RunState {
        Waiting = "waiting",
        Running = "running",
        Retrying = "retrying",
        Stopping = "stopping",
        Succeeded = "succeeded",
        Failed = "failed",
        Cancelled = "cancelled",
        Replaced = "replaced",
    }

    RunCause { Schedule = "schedule", Parents = "parents", Manual = "manual" }

    SkipCause { Overlap = "overlap", Missed = "missed" }

    /// What a request does to a job.
    JobAction { Created = "created", Updated = "updated", Unchanged = "unchanged" }
}

/// Jobs that are created or replaced together, so they can name each other as parents.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DefineJobs {
    pub jobs: Vec<JobDefinition>,
}

/// The parameters of a run.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct StartRun {
    pub parameters: BTreeMap<String, String>,
}

/// A job that is created or replaced, and run with exactly this definition.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SubmitRun {
    pub job: JobDefinition,
    #[serde(default)]
    pub parameters: BTreeMap<String, String>,
}

body! {
    pub struct Jobs {
        pub jobs: Vec<JobSummary>,
        /// With the parameter `details`: everything about each of them.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub details: Vec<Job>,
    }

    pub struct JobSummary {
        pub name: String,
        /// `idle`, `queued`, `running` or `suspended`.
        pub state: String,
        /// The latest result: `fresh`, `success` or `failure`.
        pub status: String,
        pub suspended: bool,
        pub schedule: Option<String>,
        pub time_zone: Option<String>,
        pub parents: Vec<String>,
        /// The next slot.
        pub next: Option<String>,
        pub priority: i32,
        pub successes: u64,
        pub errors: u64,
        pub missed: u64,
        pub overlaps: u64,
        /// The number of the latest run, or 0.
        pub latest_run: u64,
        /// The number of runs that have not started.
        pub queued: usize,
        /// Of all its runs.
        pub usage: JobUsage,
        /// The 20 latest ended runs, and then the first 100 active ones.
        pub runs: Vec<Run>,
    }

    /// Everything about a job. Its runs have their tasks.
    pub struct Job {
        #[serde(flatten)]
        pub summary: JobSummary,
        /// When the definition was changed last.
        pub defined_at: String,
        /// The principal that changed it.
        pub author: Option<String>,
        pub template: Template,
        /// The job as `PUT jobs` takes it.
        pub spec: JobDefinition,
        /// The job as Chronos's document.
        pub definition: Value,
        /// Whether it was defined with Chronos's document, which can have fields that `spec` lacks.
        pub has_document: bool,
        /// Whether the principal may change it.
        pub may_change: bool,
        /// In the schedule's time zone.
        pub next_runs: Vec<String>,
        /// The parents that have a result which has not started a run.
        pub satisfied_parents: Vec<String>,
        pub children: Vec<String>,
        pub skips: Vec<Skip>,
        /// Why its tasks wait.
        pub reason: Option<String>,
        /// The kind of `reason`, such as `placement`. Clients must accept unknown codes.
        pub reason_code: Option<String>,
        pub framework_id: Option<String>,
    }

    pub struct Run {
        pub number: u64,
        pub state: RunState,
        pub cause: RunCause,
        pub due: String,
        pub started_at: Option<String>,
        pub ended_at: Option<String>,
        pub count: u32,
        /// The number of indexes that it executes. A repeat has fewer than `count`.
        pub size: u32,
        pub running: usize,
        pub succeeded: u32,
        pub failed: u32,
        pub usage: JobUsage,
        /// The digest that its image's tag resolved to.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub image_digest: Option<String>,
        /// Whether a restore has lost part of its history, so that more indexes may have run than it records.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        pub interrupted: bool,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub arguments: Option<String>,
        /// The run whose unfinished indexes it executes.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub repeats: Option<u64>,
        /// The run of each job without parents that it descends from. Absent in a list of jobs.
        #[serde(skip_serializing_if = "BTreeMap::is_empty")]
        pub round: BTreeMap<String, u64>,
        /// Absent in a list of jobs. Other lists have the start of each value.
        #[serde(skip_serializing_if = "BTreeMap::is_empty")]
        pub parameters: BTreeMap<String, String>,
        /// Such as `3,7-9`. After 100 ranges it ends with `,...`. Absent in lists.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub failed_indexes: Option<String>,
        /// Some of its attempts, failures first. Absent in lists.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub tasks: Option<Vec<Attempt>>,
    }

    /// A page of a job's runs, in the order of their numbers.
    pub struct Runs {
        pub runs: Vec<Run>,
        /// The value of `after` for the next page.
        pub next: Option<u64>,
    }

    /// Everything about a run.
    pub struct RunDetail {
        #[serde(flatten)]
        pub run: Run,
        pub job: String,
        /// For each task slot that runs a later index than its first, or has failed in one: that attempt's id.
        pub slots: BTreeMap<String, String>,
        /// The definition that it was created with, if the principal may view that.
        pub spec: Option<JobDefinition>,
        /// Why it waits.
        pub reason: Option<String>,
        /// The kind of `reason`, such as `placement`. Clients must accept unknown codes.
        pub reason_code: Option<String>,
        pub framework_id: Option<String>,
    }

    pub struct FailedIndexes {
        pub count: u32,
        /// Such as `3,7-9`.
        pub indexes: String,
    }

    /// A page of a run's attempts, in the order of their indexes.
    pub struct Attempts {
        pub attempts: Vec<Attempt>,
        /// The value of `from` for the next page.
        pub next: Option<u32>,
        /// All lower indexes have had their last attempt.
        pub first_open: u32,
    }

    /// One task of a run. Once its details are pruned, it has no message, and its times are empty.
    pub struct Attempt {
        pub index: u32,
        pub attempt: u32,
        pub task_id: String,
        pub agent_id: String,
        pub host: Option<String>,
        /// Such as `TASK_RUNNING`.
        pub state: Option<String>,
        pub message: Option<String>,
        pub retry_at: Option<String>,
        pub launched_at: String,
        pub ended_at: Option<String>,
        /// After a fatal signal, 128 plus its number.
        pub exit_code: Option<u8>,
        pub cpu_seconds: Option<f64>,
        pub peak_memory_bytes: Option<u64>,
        /// The Mesos task of the task slot whose latest attempt this is.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub slot_task_id: Option<String>,
        /// Whether that task may already run another index.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        pub in_open_slot: bool,
    }

    /// The totals of the ended attempts that their agents have measured.
    pub struct JobUsage {
        pub attempts: u64,
        pub cpu_seconds: f64,
        /// The largest of any one attempt.
        pub peak_memory_bytes: u64,
    }

    /// Consecutive slots that did not run.
    pub struct Skip {
        pub first: String,
        pub count: u32,
        pub cause: SkipCause,
    }

    pub struct StartedRun {
        pub run: u64,
        /// Why its tasks exceed a quota limit or fit on no agent, even an empty one.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub unsatisfiable: Option<String>,
    }

    /// What a request did to jobs, or would do.
    pub struct JobChanges {
        pub jobs: Vec<JobChange>,
        /// The paths of the unknown fields in a Chronos document.
        pub ignored_fields: Vec<String>,
        /// In a dry run, the jobs that are removed and the runs that are cancelled.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub effects: Vec<super::PlannedEffect>,
    }

    pub struct JobChange {
        pub name: String,
        pub action: JobAction,
        /// In a dry run, the current version, for `ifVersion`. A new job has none.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub version: Option<String>,
        pub next_runs: Vec<String>,
        /// Where other schedulers would read its schedule differently.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub warnings: Vec<String>,
        /// In a dry run, the tasks that a run launches at once.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub launches: Option<usize>,
        /// Those of them that fit now.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub fitting: Option<usize>,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub evicts: Option<Vec<Victim>>,
        /// In a dry run, the permission that all eligible agents deny, with the flag that grants it.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub forbidden: Option<String>,
        /// Why its tasks exceed a quota limit or fit on no agent, even an empty one.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub unsatisfiable: Option<String>,
    }
}
