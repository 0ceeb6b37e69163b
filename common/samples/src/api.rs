//! The parameters and the response of `GET /api/usage`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The maximum of [`Query::points`].
pub const POINTS_MAX: u64 = 1000;
/// Requests count as failing from this many errors, and from one in `FAILING_DIVISOR`.
pub const FAILING_ERRORS_MIN: u64 = 5;
const FAILING_DIVISOR: u64 = 20;

/// Returns whether enough of a minute's requests failed to flag their service.
pub fn is_failing(requests: u64, errors: u64) -> bool {
    errors >= FAILING_ERRORS_MIN && errors.saturating_mul(FAILING_DIVISOR) >= requests
}

/// What one series covers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Grouping {
    #[default]
    Instance,
    Workload,
    Host,
    Total,
}

/// The parameters of a request.
#[derive(Clone, Debug, Default)]
pub struct Query {
    /// A service, group, namespace, job or task. Empty for all.
    pub name: String,
    /// A hostname or an agent id. Empty for all.
    pub host: String,
    pub since: u64,
    pub until: u64,
    /// The maximum number of samples in a series.
    pub points: u64,
    pub by: Grouping,
}

/// What instances used in a period. Times are milliseconds since the epoch.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(rename = "UsageHistory")]
pub struct Usage {
    pub since: u64,
    pub until: u64,
    pub step_ms: u64,
    pub series: Vec<Series>,
    /// The agents whose samples are not included.
    pub missing: Vec<Missing>,
    /// Whether samples were omitted because the response would be too large.
    pub truncated: bool,
    /// Pairs of a selected workload, and a service whose name it has looked up. Only the master reads them.
    #[serde(skip)]
    pub connections: Vec<(String, String)>,
}

/// An agent that returned no samples.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "MissingUsage")]
pub struct Missing {
    pub hostname: String,
    pub cause: String,
}

/// The samples of an instance, or the sums of several. A name that does not apply is empty.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(rename = "UsageSeries")]
pub struct Series {
    /// Empty for services and jobs.
    pub framework_id: String,
    /// The name of that framework, or its id if the master no longer retains it.
    pub framework: String,
    /// A service such as `/prod/web`, or a job. Empty for the tasks of other frameworks.
    pub workload: String,
    /// The short name of the task. Empty for requests that reached no instance, and for many brief tasks.
    pub instance: String,
    pub hostname: String,
    /// Oldest first. Steps without data are omitted.
    pub samples: Vec<Sample>,
    /// What its running instances reserve now, if it has any.
    pub reserved: Option<Reservation>,
}

/// The resources of some instances together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(rename = "UsageReservation")]
pub struct Reservation {
    pub instances: u32,
    pub cpus: f64,
    pub memory_bytes: u64,
}

/// The usage during one step. Means are `null` if nothing was measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(rename = "UsageSample")]
pub struct Sample {
    /// The start of the step.
    pub time: u64,
    /// The mean number of cores.
    pub cpus: Option<f64>,
    /// The mean number of cores of one instance.
    pub cpus_per_instance: Option<f64>,
    /// The time that was measured, summed over the instances.
    pub measured_seconds: u64,
    /// The mean memory, without caches.
    pub memory_bytes: Option<u64>,
    /// The most memory of any one instance.
    pub memory_peak_bytes: u64,
    /// The highest limit of any one instance, or 0.
    pub memory_limit_bytes: u64,
    /// The mean size of the sandbox, the writable layer and the volumes.
    pub disk_bytes: Option<u64>,
    /// The processes that the kernel killed for lack of memory.
    pub oom_kills: u64,
    /// The requests through the ingress.
    pub requests: u64,
    /// The requests with a 5xx status.
    pub errors: u64,
    /// The share of the CPU periods in which a limit throttled an instance, from 0 to 1. It is `null` without a limit or load.
    pub throttled: Option<f64>,
}
