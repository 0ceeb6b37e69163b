//! The typed definitions of services and jobs. Every format translates to these.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use scheduler_core::model::Timetable;
use scheduler_core::model::{self, Constraint, Field, Operator, Spec};
use scheduler_core::template::{Lifecycle, Placement, Rule, Seconds, Template, is_default};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A long-running workload.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ServiceDefinition {
    /// A path such as `/prod/web`.
    pub id: String,
    /// By default the current number, or 1.
    #[serde(default, skip_serializing_if = "is_default")]
    pub instances: Option<u32>,
    /// Runs one instance on every agent that satisfies the constraints.
    #[serde(default, skip_serializing_if = "is_default")]
    pub per_agent: bool,
    #[serde(serialize_with = "crate::network::explicit")]
    pub template: Template,
    #[serde(default, skip_serializing_if = "is_default")]
    pub placement: Placement,
    /// The services and groups that are deployed first, relative to the service's group.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dependencies: Vec<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub update: Update,
    #[serde(default, skip_serializing_if = "is_default")]
    pub backoff: Backoff,
    /// By default an instance is replaced at once, unless it has persistent volumes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unreachable: Option<Unreachable>,
    /// Stops the oldest instances first, instead of the youngest.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stops_oldest_first: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub lifecycle: Lifecycle,
}

/// How a deployment replaces instances.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Update {
    /// The share of the instances that stays healthy: by default 1, or 0.5 with volumes.
    pub minimum_healthy: Option<f64>,
    /// The share of additional instances: by default 1, or 0 with volumes.
    pub maximum_surge: Option<f64>,
    /// The number of new instances after which an update waits for promotion.
    pub canaries: u32,
    /// How long a new instance must be ready to count as healthy: by default 0 with checks, and otherwise 1.
    pub minimum_ready: Option<Seconds>,
    /// A deployment without progress for this long fails.
    pub deadline: Option<Seconds>,
    /// Rolls a failed deployment back. It requires a deadline, or a restart policy that gives up.
    pub auto_rollback: bool,
    /// The delay between withdrawing an instance and killing it: by default 5 with ports, and otherwise 0. With
    /// routes it is the longest wait for the proxies to finish its requests, and 30 by default.
    pub withdrawal: Option<Seconds>,
    /// Keeps the running instances if only labels change.
    pub labels_in_place: bool,
}

/// The delay before a failed instance is launched again.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Backoff {
    pub initial: Seconds,
    /// The growth per failure.
    pub factor: f64,
    pub maximum: Seconds,
}

/// What happens to an instance whose agent is unreachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum Unreachable {
    /// It is never replaced.
    Keep,
    Replace {
        after: Seconds,
        expunge_after: Seconds,
    },
}

/// A workload that runs to completion.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent field of the API")]
pub struct JobDefinition {
    pub name: String,
    /// One container, without ports, checks or persistent volumes.
    #[serde(serialize_with = "crate::network::explicit")]
    pub template: Template,
    #[serde(default)]
    pub placement: Placement,
    /// Without a schedule or parents, the job starts only manually.
    pub schedule: Option<Timetable>,
    /// It runs whenever all of these jobs have succeeded in one round.
    #[serde(default)]
    pub parents: Vec<String>,
    #[serde(default)]
    pub suspended: bool,
    /// The number of indexed tasks per run; 1 by default.
    pub count: Option<u32>,
    /// The maximum number of a run's tasks at a time; all by default.
    pub parallelism: Option<u32>,
    /// How often a failed task runs again.
    #[serde(default)]
    pub retries: u32,
    /// The master's `--failure-retry` by default.
    pub retry_delay: Option<Seconds>,
    /// The growth of the delay per failure; 1 by default.
    pub retry_factor: Option<f64>,
    /// A task is killed and fails after this long.
    pub time_limit: Option<Seconds>,
    /// A task fails when its agent has been unreachable for this long; 900 by default.
    pub unreachable: Option<Seconds>,
    /// By default `skip`, or `queue` with `concurrentRuns` or if all missed slots run.
    pub overlap: Option<Overlap>,
    /// `latest` by default.
    pub missed: Option<Missed>,
    /// A slot counts as missed once it is this many milliseconds late; 60,000 by default.
    pub lateness_ms: Option<u64>,
    /// A failed run also starts the job's children.
    #[serde(default)]
    pub soft_error: bool,
    /// The parameters of a run, with their defaults. One whose default is null is required.
    #[serde(default, skip_serializing_if = "is_default")]
    pub parameters: BTreeMap<String, Option<String>>,
    /// The maximum number of runs that execute at a time: by default 1, or any number if overlap is allowed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub concurrent_runs: Option<u32>,
    /// A run stops once this many indexes have failed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub max_failures: Option<u32>,
    /// Starts all tasks of a run together, and repeats all if one fails.
    #[serde(default, skip_serializing_if = "is_default")]
    pub gang: bool,
    /// Lets a gang succeed, and kills its other tasks, once rank 0 has exited with 0.
    #[serde(default, skip_serializing_if = "is_default")]
    pub end_with_leader: bool,
    /// Whether its tasks use only idle capacity. They yield to all other work, and then run again without using a retry.
    #[serde(default, skip_serializing_if = "is_default")]
    pub preemptible: bool,
    /// A task that exits with one of these is not retried.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_retry_exit_codes: BTreeSet<u8>,
    /// The path of a mounted, uploaded file. Each index gets its line in `MESOLITH_JOB_VALUE`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub values: Option<String>,
}

/// What a slot does while an earlier run has not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Overlap {
    Skip,
    Queue,
    Replace,
    Allow,
}

/// Which missed slots run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Missed {
    Skip,
    Latest,
    All,
}

impl Default for Backoff {
    fn default() -> Self {
        Self { initial: Seconds::of(1.0), factor: 1.15, maximum: Seconds::of(300.0) }
    }
}

impl From<Overlap> for model::Overlap {
    fn from(overlap: Overlap) -> Self {
        match overlap {
            Overlap::Skip => Self::Skip,
            Overlap::Queue => Self::Queue,
            Overlap::Replace => Self::Replace,
            Overlap::Allow => Self::Allow,
        }
    }
}

impl From<Missed> for model::Missed {
    fn from(missed: Missed) -> Self {
        match missed {
            Missed::Skip => Self::Skip,
            Missed::Latest => Self::Latest,
            Missed::All => Self::All,
        }
    }
}

/// Returns the placement that would define a stored definition again.
pub fn placement_of(spec: &Spec) -> Placement {
    Placement {
        role: Some(Arc::from(&*spec.needs.role)),
        priority: spec.priority,
        constraints: spec.needs.constraints.iter().map(rule_of).collect(),
        preferences: spec.needs.preferences.iter().map(|field| name_of(field).to_owned()).collect(),
        avoids_unreserved: !spec.needs.accepts_unreserved,
        avoids_reserved: !spec.needs.accepts_reserved,
    }
}

fn name_of(field: &Field) -> &str {
    match field {
        Field::Hostname => "hostname",
        Field::Region => "@region",
        Field::Zone => "@zone",
        Field::Role => "@role",
        Field::Attribute(name) => name,
    }
}

fn rule_of(Constraint { field, operator }: &Constraint) -> Rule {
    let (operator, value) = match operator {
        Operator::MaxPer(1) => ("UNIQUE", None),
        Operator::MaxPer(count) => ("MAX_PER", Some(count.to_string())),
        Operator::Cluster => ("CLUSTER", None),
        Operator::GroupBy(count) => ("GROUP_BY", (*count > 0).then(|| count.to_string())),
        Operator::Is(value) => ("IS", Some(value.to_string())),
        Operator::Like(pattern) => ("LIKE", Some(pattern.as_str().to_owned())),
        Operator::Unlike(pattern) => ("UNLIKE", Some(pattern.as_str().to_owned())),
    };
    Rule { field: name_of(field).into(), operator: operator.into(), value }
}
