//! Process-local counters, which reset on restart.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use protocol::v1::offer::operation;
use protocol::v1::scheduler::{call, event};
use protocol_server::metrics::Metrics;
use statemachine::{FrameworkId, State};

use super::operations::OperationCounts;
use super::timer::Timer;

/// The counters, without `master/`, that are reported even when they are zero.
const NAMES: [&str; 39] = [
    "dropped_messages",
    "invalid_executor_to_framework_messages",
    "invalid_framework_to_executor_messages",
    "invalid_operation_status_update_acknowledgements",
    "invalid_operation_status_updates",
    "invalid_status_update_acknowledgements",
    "invalid_status_updates",
    "messages_authenticate",
    "messages_deactivate_framework",
    "messages_decline_offers",
    "messages_executor_to_framework",
    "messages_exited_executor",
    "messages_framework_to_executor",
    "messages_kill_task",
    "messages_launch_tasks",
    "messages_operation_status_update",
    "messages_operation_status_update_acknowledgement",
    "messages_reconcile_operations",
    "messages_reconcile_tasks",
    "messages_register_framework",
    "messages_register_slave",
    "messages_reregister_framework",
    "messages_reregister_slave",
    "messages_resource_request",
    "messages_revive_offers",
    "messages_status_update",
    "messages_status_update_acknowledgement",
    "messages_suppress_offers",
    "messages_unregister_framework",
    "messages_unregister_slave",
    "messages_update_slave",
    "valid_executor_to_framework_messages",
    "valid_framework_to_executor_messages",
    "valid_operation_status_update_acknowledgements",
    "valid_operation_status_updates",
    "valid_status_update_acknowledgements",
    "valid_status_updates",
    "http_cache_hits",
    "http_requests",
];

/// A gauge of concurrent items.
#[derive(Debug, Default)]
pub(crate) struct Level(AtomicI64);

impl Level {
    /// Increments the gauge until the guard is dropped.
    pub(crate) fn enter(&self) -> impl Drop + '_ {
        self.rise();
        Entered(self)
    }

    pub(crate) fn rise(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn fall(&self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }

    fn get(&self) -> f64 {
        self.0.load(Ordering::Relaxed).max(0) as f64
    }
}

struct Entered<'a>(&'a Level);

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        self.0.fall();
    }
}

/// Metrics of the leader task.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    /// The number of allocation cycles.
    pub(crate) allocation_runs: AtomicU64,
    /// The duration of a cycle.
    pub(crate) allocation_run: Timer,
    /// The delay from the start of the loop iteration to the start of its cycle.
    pub(crate) allocation_latency: Timer,
    /// The time from a proposal to its commit.
    pub(crate) store: Timer,
    /// Committed releases that have not been delivered yet.
    pub(crate) unsent: Level,
    /// Completed resource operations.
    pub(crate) operations: OperationCounts,
}

/// Message counts of one framework, by type.
#[derive(Debug, Default)]
struct Traffic {
    calls: BTreeMap<i32, u64>,
    events: BTreeMap<i32, u64>,
    operations: BTreeMap<i32, u64>,
}

/// All counters of this process.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    named: Mutex<BTreeMap<&'static str, u64>>,
    traffic: Mutex<BTreeMap<FrameworkId, Traffic>>,
    /// HTTP requests in progress.
    pub(crate) requests: Level,
    /// The time taken to open the journal at startup.
    pub(crate) fetch: Timer,
    pub(crate) meter: Arc<Meter>,
}

impl Counters {
    /// Increments a counter.
    pub(crate) fn count(&self, name: &'static str) {
        *lock(&self.named).entry(name).or_default() += 1;
    }

    /// Increments the first or the second counter.
    pub(crate) fn count_either(&self, is_first: bool, names: [&'static str; 2]) {
        let [first, second] = names;
        self.count(if is_first { first } else { second });
    }

    /// Counts a call from a framework.
    pub(crate) fn call(&self, framework: FrameworkId, r#type: call::Type) {
        let mut traffic = lock(&self.traffic);
        let calls = &mut traffic.entry(framework).or_default().calls;
        *calls.entry(r#type as i32).or_default() += 1;
    }

    /// Counts an event to a framework.
    pub(crate) fn event(&self, framework: FrameworkId, r#type: i32) {
        let mut traffic = lock(&self.traffic);
        let events = &mut traffic.entry(framework).or_default().events;
        *events.entry(r#type).or_default() += 1;
    }

    /// Counts an offer operation of a framework.
    pub(crate) fn operation(&self, framework: FrameworkId, r#type: i32) {
        let mut traffic = lock(&self.traffic);
        let operations = &mut traffic.entry(framework).or_default().operations;
        *operations.entry(r#type).or_default() += 1;
    }

    /// Drops the counters of removed frameworks.
    pub(crate) fn retain(&self, state: &State) {
        lock(&self.traffic).retain(|framework, _| state.frameworks.contains_key(framework));
    }

    /// Adds all metrics that are not per framework.
    pub(crate) fn add_to(&self, metrics: &mut Metrics) {
        let named = lock(&self.named);
        for name in NAMES {
            let count = named.get(name).copied().unwrap_or(0);
            metrics.counter(format!("master/{name}"), count as f64);
        }
        drop(named);
        metrics.gauge("master/event_queue_http_requests", self.requests.get());
        metrics.gauge("master/event_queue_dispatches", self.meter.unsent.get());
        // Allocation runs inside the leader loop, so it has no queue of its own.
        for name in ["allocator/event_queue_dispatches", "allocator/mesos/event_queue_dispatches"] {
            metrics.gauge(name, 0.0);
        }
        let runs = self.meter.allocation_runs.load(Ordering::Relaxed);
        metrics.counter("allocator/mesos/allocation_runs", runs as f64);
        self.meter.allocation_run.add_to(metrics, "allocator/mesos/allocation_run_ms");
        self.meter.allocation_latency.add_to(metrics, "allocator/mesos/allocation_run_latency_ms");
        self.meter.store.add_to(metrics, "registrar/state_store_ms");
        self.fetch.add_to(metrics, "registrar/state_fetch_ms");
    }

    /// Returns the counters of one framework, by metric name suffix.
    pub(crate) fn of_framework(&self, framework: FrameworkId) -> Vec<(String, f64)> {
        let traffic = lock(&self.traffic);
        let empty = Traffic::default();
        let of = traffic.get(&framework).unwrap_or(&empty);
        let mut found = Vec::new();
        let name = |number| Some(call::Type::try_from(number).ok()?.as_str_name());
        add_kinds(&mut found, "calls", &of.calls, name);
        let name = |number| Some(event::Type::try_from(number).ok()?.as_str_name());
        add_kinds(&mut found, "events", &of.events, name);
        let name = |number| Some(operation::Type::try_from(number).ok()?.as_str_name());
        add_kinds(&mut found, "operations", &of.operations, name);
        found
    }
}

/// Adds the total and a count for each named type, except UNKNOWN (0).
fn add_kinds(
    found: &mut Vec<(String, f64)>,
    prefix: &str,
    counts: &BTreeMap<i32, u64>,
    name: impl Fn(i32) -> Option<&'static str>,
) {
    found.push((prefix.to_owned(), counts.values().sum::<u64>() as f64));
    for (number, name) in (1..64).filter_map(|number| Some((number, name(number)?))) {
        let count = counts.get(&number).copied().unwrap_or(0);
        found.push((format!("{prefix}/{}", name.to_lowercase()), count as f64));
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
