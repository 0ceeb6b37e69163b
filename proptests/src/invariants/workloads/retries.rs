//! Every retry backs off, and a failing service does not keep evicting.

use std::collections::{BTreeMap, BTreeSet};

use scheduler_core::Event;
use scheduler_core::model::Workload;
use statemachine::{TaskState, Time};

use super::process::{End, Process};
use super::runs::index_of;
use crate::client::definition::{BACKOFF_MS, RETRY_DELAY_MS};
use crate::invariants::{Violation, require};

/// How often a service may evict while all its processes fail.
const EVICTIONS_MAX: usize = 5;

/// The recent failures. A user's request resets those of its service.
#[derive(Debug, Default)]
pub(super) struct Retries {
    /// When the failing processes of each service started, since its last working one.
    failing: BTreeMap<String, Vec<u64>>,
    /// The evictions by each service since then.
    evictions: BTreeMap<String, usize>,
    /// When the masters learned of the last failure of each index of a run.
    failed_at: BTreeMap<String, Time>,
    /// The tasks that their host has evicted, or that maintenance ended before any result of theirs had reached the masters.
    pub(super) displaced: BTreeSet<String>,
}

impl Retries {
    pub(super) fn reset(&mut self, service: &str) {
        self.failing.remove(service);
        self.evictions.remove(service);
    }

    pub(super) fn started(
        &mut self,
        process: &Process,
        launched_at: Option<Time>,
        largest: usize,
        now: u64,
    ) -> Result<(), Violation> {
        const BACKS_OFF: &str = "every retry backs off";
        let (task, workload) = (&process.task, &process.start.program.workload);
        if let Some(index) = index_of(task) {
            let delay_ms = self
                .failed_at
                .remove(&index)
                .zip(launched_at)
                .map(|(failed, at)| at.since_ms(failed));
            return require(delay_ms.is_none_or(|it| it >= RETRY_DELAY_MS), BACKS_OFF, || {
                format!("{task} is launched {delay_ms:?} ms after a failure")
            });
        }
        if !process.start.will_fail {
            self.reset(workload);
            return Ok(());
        }
        let starts = self.failing.entry(workload.clone()).or_default();
        starts.push(now);
        // A surge doubles the instances, and a clock step can end one delay early.
        let recent = starts.iter().filter(|at| now < **at + BACKOFF_MS).count();
        require(recent <= 3 * largest + 1, BACKS_OFF, || {
            format!("{workload} starts {recent} failing processes within its first delay")
        })
    }

    /// Records the events of an entry that starts maintenance. The tasks that it ends are requeued, which is no retry.
    pub(super) fn maintained(&mut self, events: &[Event]) {
        self.displaced.extend(events.iter().filter_map(|event| match event {
            Event::AttemptEnded { task, end, .. } if end.state == TaskState::Lost => {
                Some(task.to_string())
            }
            _ => None,
        }));
    }

    /// Records a process that has ended, also for the masters.
    pub(super) fn ended(&mut self, process: &Process) {
        let has_failed = !self.displaced.remove(&process.task)
            && process.end == Some(End::Failure)
            && !process.is_condemned
            && !process.is_signalled;
        if let Some((index, at)) =
            index_of(&process.task).zip(process.concluded_at).filter(|_| has_failed)
        {
            self.failed_at.insert(index, at);
        }
    }

    pub(super) fn evicted(&mut self, events: &[Event]) -> Result<(), Violation> {
        for event in events {
            if let Event::TasksPreempted { eviction } = event
                && let Workload::Service(id) = &eviction.claimant
                && self.failing.contains_key(id.as_str())
            {
                let count = self.evictions.entry(id.as_str().to_owned()).or_default();
                *count += 1;
                require(
                    *count <= EVICTIONS_MAX,
                    "a failing service does not keep evicting",
                    || format!("{id} evicts for the {count}th time"),
                )?;
            }
        }
        Ok(())
    }
}
