//! The bodies of the masters' routes for logs.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The key of the [`Receiver`] in the agents' feed.
pub const SHIPPING_KEY: &str = "log-shipping";
/// The last time that RFC 3339 can express, in microseconds since the epoch.
pub const TIME_MAX: u64 = 253_402_300_799_999_999;

/// The origin of a line.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "LogStream")]
pub enum Stream {
    Stdout,
    Stderr,
    /// The ingress's requests that have not failed.
    Access,
    /// The ingress's requests with a status of 5xx.
    Error,
}

impl Stream {
    pub const ALL: [Self; 4] = [Self::Stdout, Self::Stderr, Self::Access, Self::Error];

    pub fn name(self) -> &'static str {
        match self {
            Self::Stdout => "stdout",
            Self::Stderr => "stderr",
            Self::Access => "access",
            Self::Error => "error",
        }
    }
}

/// Selects lines. Times are microseconds since the epoch.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(rename = "LogQuery")]
pub struct Query {
    /// Services such as `/shop/web`, groups such as `/shop/`, jobs such as `shop.report`, or the start of their names
    /// such as `shop.*`. A namespace's framework is `/shop/framework:NAME`. They need not exist any more.
    pub workloads: Vec<String>,
    /// Empty for `stdout` and `stderr`.
    pub streams: Vec<Stream>,
    /// Only the tasks with these ids.
    pub tasks: Option<BTreeSet<String>>,
    /// Whether `tasks` applies only to lines from before the first page.
    pub includes_new_tasks: bool,
    pub except_tasks: BTreeSet<String>,
    /// Only this run of a job.
    pub run: Option<u64>,
    /// Only this index of a job's runs.
    pub index: Option<u32>,
    pub since: Option<u64>,
    pub until: Option<u64>,
    /// A regular expression.
    pub grep: Option<String>,
    /// Start with this many of the last lines. With `tasks`, it counts each stream of each.
    pub tail: Option<u64>,
    /// Continue after the page that has this cursor.
    pub cursor: Option<String>,
}

/// Lines in the order of their times.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "LogPage")]
pub struct Page {
    pub entries: Vec<Entry>,
    pub cursor: String,
    /// The master's time.
    pub time: u64,
    /// Whether the next page is ready. Otherwise it has the lines that are written from now on.
    pub has_more: bool,
    /// Whether `tail` has reached a limit of size or time. A query without it returns all lines.
    pub is_cut: bool,
    /// The bytes that retention has deleted between the previous page and this one.
    pub missed_bytes: u64,
    /// The hosts on which retention has deleted lines of the selected period, each with the time of the last one.
    pub deleted_until: BTreeMap<String, u64>,
    /// The hosts that may have had lines of the period, each with the time at which it was removed from the cluster.
    pub removed_hosts: BTreeMap<String, u64>,
    /// Whether one of the workloads has a task or a log.
    pub is_known: bool,
    /// The hosts whose lines are missing, each with the cause.
    pub failures: BTreeMap<String, String>,
    /// The running tasks whose output can be read only from their sandboxes, because their containers have no stored log.
    pub unstored_tasks: BTreeSet<String>,
    pub framework_id: String,
}

/// The lines that one task wrote at once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "LogEntry")]
pub struct Entry {
    /// Microseconds since the epoch.
    pub time: u64,
    pub stream: Stream,
    /// For a request, the id of the instance that received it, or else empty.
    pub task: String,
    pub workload: String,
    pub host: String,
    /// Each line ends with a newline.
    pub text: String,
}

impl Entry {
    /// Iterates over the lines, without their newlines.
    pub fn lines(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.text.split_terminator('\n')
    }
}

/// Where agents send their lines.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "LogDestination")]
pub struct Destination {
    /// `http` and `https` stand for OTLP. The others are `syslog+tcp`, `syslog+tls` and `syslog+udp`.
    pub url: String,
    /// The name of a secret with lines of `NAME: VALUE`, which agents send as headers to an OTLP receiver.
    #[serde(default, rename = "headersSecret", skip_serializing_if = "Option::is_none")]
    pub headers_secret: Option<String>,
}

/// The state of log shipping.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "LogShipping")]
pub struct Shipping {
    /// `null` while it is off.
    pub url: Option<String>,
    /// The name of the secret with the headers.
    #[serde(default, rename = "headersSecret", skip_serializing_if = "Option::is_none")]
    pub headers_secret: Option<String>,
    /// The hosts that do not deliver all lines, each with the cause.
    pub problems: BTreeMap<String, String>,
}

/// The setting as agents receive it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receiver {
    pub url: String,
    /// When shipping was turned on, in microseconds since the epoch. Earlier lines are not sent.
    pub since: u64,
    /// The id of the built-in scheduler.
    pub framework: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<Header>,
}

/// A header that authenticates to a receiver.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    pub name: String,
    pub value: String,
}

impl std::fmt::Debug for Header {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Header").field("name", &self.name).finish_non_exhaustive()
    }
}
