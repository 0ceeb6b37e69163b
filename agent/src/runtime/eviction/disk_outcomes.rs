//! Combines what the disk monitors have decided, for the containerizer and for the leader.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use task_usage::{Report, Usage};

use super::workloads::Workloads;

/// The namespace whose quota a monitor enforces, or `None` for the host.
pub(super) type Scope = Option<String>;

/// The result of a monitor's last scan.
#[derive(Default)]
pub(super) struct Outcome {
    /// The volumes and layers that are closed to writers, with the causes.
    pub(super) full_volumes: BTreeMap<PathBuf, String>,
    /// The owners whose jobs may start no task, with the causes.
    pub(super) full_results: BTreeMap<String, String>,
    pub(super) usage: Usage,
    /// The megabytes of the users that weigh by their growth.
    pub(super) sizes: BTreeMap<PathBuf, u64>,
}

pub(super) struct Outcomes {
    workloads: Workloads,
    all: Mutex<BTreeMap<Scope, Outcome>>,
}

impl Outcomes {
    pub(super) fn new(workloads: Workloads) -> Self {
        let outcomes = Self { workloads, all: Mutex::default() };
        outcomes.publish(&BTreeMap::new());
        outcomes
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Scope, Outcome>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the outcome of a scope.
    pub(super) fn set(&self, scope: &Scope, outcome: Outcome) {
        let mut all = self.lock();
        let last = all.remove(scope).unwrap_or_default();
        for (owner, cause) in &outcome.full_results {
            if last.full_results.get(owner) != Some(cause) {
                tracing::warn!(owner, "rejecting further tasks of jobs: {cause}");
            }
        }
        let has_changed = last.full_volumes != outcome.full_volumes
            || last.full_results != outcome.full_results
            || last.usage != outcome.usage;
        if outcome.usage != Usage::default()
            || !outcome.sizes.is_empty()
            || !outcome.full_volumes.is_empty()
            || !outcome.full_results.is_empty()
        {
            all.insert(scope.clone(), outcome);
        }
        if has_changed {
            self.publish(&all);
        }
    }

    pub(super) fn sizes(&self) -> BTreeMap<PathBuf, u64> {
        self.lock().values().flat_map(|outcome| outcome.sizes.clone()).collect()
    }

    fn publish(&self, all: &BTreeMap<Scope, Outcome>) {
        let (mut volumes, mut results, mut report) =
            (BTreeMap::new(), BTreeMap::new(), Report::new());
        // The host's causes come last, and replace those of quotas.
        for (scope, outcome) in all.iter().rev() {
            volumes.extend(outcome.full_volumes.clone());
            results.extend(outcome.full_results.clone());
            if let Some(namespace) = scope
                && outcome.usage != Usage::default()
            {
                report.insert(namespace.clone(), outcome.usage.clone());
            }
        }
        self.workloads.containerizer.set_full_volumes(volumes);
        self.workloads.containerizer.disk_gate().set_full_results(results);
        self.workloads.feed.report(|all| &mut all.disk, &report);
    }
}
