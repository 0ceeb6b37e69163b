//! Jobs, their runs and their tasks.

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

body! {
    pub struct Jobs {
        pub jobs: Vec<JobSummary>,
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
        /// The retained runs, and then the active ones.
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
        pub satisfied_parents: Vec<String>,
        pub children: Vec<String>,
        pub skips: Vec<Skip>,
        /// Why its tasks wait.
        pub reason: Option<String>,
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
        pub running: usize,
        pub succeeded: u32,
        pub failed: u32,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub arguments: Option<String>,
        /// Absent in a list of jobs.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub tasks: Option<Vec<Attempt>>,
    }

    /// One task of a run.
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
    }

    /// Consecutive slots that did not run.
    pub struct Skip {
        pub first: String,
        pub count: u32,
        pub cause: SkipCause,
    }

    pub struct StartedRun {
        pub run: u64,
    }

    /// What a request did to jobs, or would do.
    pub struct JobChanges {
        pub jobs: Vec<JobChange>,
        /// The paths of the unknown fields in a Chronos document.
        pub ignored_fields: Vec<String>,
    }

    pub struct JobChange {
        pub name: String,
        pub action: JobAction,
        /// In a dry run, the current version, for `ifVersion`. A new job has none.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub version: Option<String>,
        pub next_runs: Vec<String>,
        /// In a dry run, the tasks that a run launches at once.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub launches: Option<usize>,
        /// Those of them that fit now.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub fitting: Option<usize>,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub evicts: Option<Vec<Victim>>,
    }
}
