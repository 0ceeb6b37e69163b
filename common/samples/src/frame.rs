//! What an agent records. Every figure is a sum or a maximum, so that instances, periods and hosts add up in any order.
//!
//! The structs are stored as arrays: add fields only at the end.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use task_usage::names;

/// The time between samples.
pub const INTERVAL_MS: u64 = 10_000;
/// The time that older samples are summarized over.
pub const PERIOD_MS: u64 = 300_000;
/// How many tasks of a workload that ran for only part of a period keep their own rows.
const BRIEF_TASKS_MAX: usize = 8;
const BRIEF_SECONDS: u64 = 240;

/// Identifies an instance.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Key {
    /// Empty if it is known to be the built-in scheduler.
    pub framework: String,
    pub workload: String,
    pub instance: String,
}

impl Key {
    pub fn of_executor(framework: &str, executor: &str) -> Self {
        let workload = names::workload_of(executor).unwrap_or_default();
        Self { framework: framework.to_owned(), workload, instance: names::short_name(executor) }
    }

    /// Replaces the workload with the one that a namespace's framework is listed as.
    #[must_use]
    pub fn in_framework(self, workload: Option<String>) -> Self {
        Self { workload: workload.unwrap_or(self.workload), ..self }
    }

    /// Names the receiver of requests. `uuid` is empty if they reached no instance.
    pub fn of_requests(service: &str, uuid: &str) -> Self {
        let instance =
            if uuid.is_empty() { String::new() } else { names::instance_name(service, uuid) };
        Self { framework: String::new(), workload: service.to_owned(), instance }
    }

    /// Returns the namespace that the workload's name starts with.
    pub fn namespace(&self) -> Option<&str> {
        let split = match self.workload.strip_prefix('/') {
            Some(path) => path.split_once('/'),
            None => self.workload.split_once('.'),
        };
        split.map(|(namespace, _)| namespace)
    }
}

/// What was used during some time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Totals {
    /// The time that was measured, summed over the instances.
    pub seconds: u64,
    pub cpu_ms: u64,
    pub memory_kb_seconds: u64,
    pub memory_peak_kb: u64,
    pub memory_limit_mb: u64,
    /// The part of `seconds` in which the size on disk was known.
    pub disk_seconds: u64,
    pub disk_kb_seconds: u64,
    pub oom_kills: u64,
    pub requests: u64,
    pub errors: u64,
    /// The periods of a CPU limit in which the instances had work, and those in which they reached the limit.
    pub cpu_periods: u64,
    pub throttled_periods: u64,
}

impl Totals {
    pub fn add(&mut self, other: &Self) {
        *self = Self {
            seconds: self.seconds.saturating_add(other.seconds),
            cpu_ms: self.cpu_ms.saturating_add(other.cpu_ms),
            memory_kb_seconds: self.memory_kb_seconds.saturating_add(other.memory_kb_seconds),
            memory_peak_kb: self.memory_peak_kb.max(other.memory_peak_kb),
            memory_limit_mb: self.memory_limit_mb.max(other.memory_limit_mb),
            disk_seconds: self.disk_seconds.saturating_add(other.disk_seconds),
            disk_kb_seconds: self.disk_kb_seconds.saturating_add(other.disk_kb_seconds),
            oom_kills: self.oom_kills.saturating_add(other.oom_kills),
            requests: self.requests.saturating_add(other.requests),
            errors: self.errors.saturating_add(other.errors),
            cpu_periods: self.cpu_periods.saturating_add(other.cpu_periods),
            throttled_periods: self.throttled_periods.saturating_add(other.throttled_periods),
        };
    }
}

/// The usage of an agent's instances between two times.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Frame {
    pub start: u64,
    pub end: u64,
    pub rows: BTreeMap<Key, Totals>,
}

impl Frame {
    pub fn add(&mut self, key: &Key, totals: &Totals) {
        match self.rows.get_mut(key) {
            Some(row) => row.add(totals),
            None => drop(self.rows.insert(key.clone(), *totals)),
        }
    }

    /// Adds a row of another frame, and extends this frame over that one's time.
    pub(crate) fn absorb(&mut self, (start, end): (u64, u64), key: &Key, totals: &Totals) {
        self.start = if self.rows.is_empty() { start } else { self.start.min(start) };
        self.end = self.end.max(end);
        self.add(key, totals);
    }

    /// Merges a workload's brief tasks beyond the heaviest few, so that an array does not displace the history of services.
    pub(crate) fn merge_brief_tasks(&mut self) {
        let mut brief = BTreeMap::<Key, Vec<(Key, Totals)>>::new();
        for (key, totals) in std::mem::take(&mut self.rows) {
            if totals.seconds < BRIEF_SECONDS && totals.requests == 0 {
                let shared = Key { instance: String::new(), ..key.clone() };
                brief.entry(shared).or_default().push((key, totals));
            } else {
                self.rows.insert(key, totals);
            }
        }
        for (shared, mut tasks) in brief {
            tasks.sort_by_key(|(_, totals)| (totals.oom_kills, totals.memory_peak_kb));
            for (rank, (key, totals)) in tasks.iter().rev().enumerate() {
                self.add(if rank < BRIEF_TASKS_MAX { key } else { &shared }, totals);
            }
        }
    }
}
