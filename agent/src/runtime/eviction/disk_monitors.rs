//! Keeps a disk monitor for each quota, and one for the host while it is short of space.
//!
//! Each scan has a thread of its own, so no namespace's files delay the enforcement of another's quota.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use agent_config::Flags;

use super::census::CensusTaker;
use super::disk::{Disk, DiskMonitor, Expendable, Reading};
use super::disk_outcomes::{Outcome, Outcomes, Scope};
use super::workloads::Workloads;
use crate::runtime::sandboxes::Sandboxes;

/// The pauses allow for a writer of a megabyte per millisecond.
const PAUSE_MS: (u64, u64) = (250, 5000);
const QUOTA_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct DiskMonitors {
    disk: Disk,
    workloads: Workloads,
    census: CensusTaker,
    outcomes: Arc<Outcomes>,
    monitors: BTreeMap<Scope, Background<DiskMonitor>>,
}

impl DiskMonitors {
    pub(super) fn new(
        config: &Flags,
        workloads: Workloads,
        sandboxes: Sandboxes,
        copies: Arc<dyn Expendable>,
    ) -> Self {
        Self {
            disk: Disk::of(config, copies),
            census: CensusTaker::new(config, sandboxes),
            outcomes: Arc::new(Outcomes::new(workloads.clone())),
            workloads,
            monitors: BTreeMap::new(),
        }
    }

    /// Starts the scans that are due, and returns the pause until the next check.
    pub(super) fn check(&mut self) -> Duration {
        let (free_mb, (agent, budgets)) = (self.disk.free_mb(), self.workloads.budgets());
        let spare_mb = free_mb.saturating_sub(2 * self.disk.reserve_mb);
        let spare_inodes_mb = self.disk.free_inodes_mb().saturating_sub(2 * self.disk.reserve_mb);
        let pause =
            Duration::from_millis(spare_mb.min(spare_inodes_mb).clamp(PAUSE_MS.0, PAUSE_MS.1));
        self.workloads.containerizer.disk_gate().set_budgets(&budgets);
        if spare_mb > 0 {
            self.workloads.feed.report(|all| &mut all.disk_shortage, &String::new());
        }
        self.monitors.retain(|scope, monitor| {
            let is_wanted =
                scope.as_ref().map_or(spare_mb == 0, |it| budgets.disk.contains_key(it));
            // A running scan has yet to set its outcome.
            let is_kept = is_wanted || monitor.idle().is_none();
            if !is_kept {
                self.outcomes.set(scope, Outcome::default());
            }
            is_kept
        });
        let quotas = budgets.disk.keys().cloned().map(Some);
        let scopes: Vec<Scope> =
            (spare_mb == 0).then_some(None).into_iter().chain(quotas).collect();
        let (reading, mut census) = (Arc::new(Reading { free_mb, agent, budgets }), None);
        for scope in scopes {
            let monitor = self.monitors.entry(scope.clone()).or_insert_with_key(|scope| {
                let (workloads, outcomes) = (self.workloads.clone(), Arc::clone(&self.outcomes));
                Background::new(DiskMonitor::new(
                    scope.clone(),
                    self.disk.clone(),
                    workloads,
                    outcomes,
                ))
            });
            let Some(idle) = monitor.idle().filter(|it| it.is_due(&reading)) else { continue };
            let take = || Arc::new(self.census.take(&mut self.workloads, &reading.budgets));
            let (reading, census) =
                (Arc::clone(&reading), Arc::clone(census.get_or_insert_with(take)));
            if scope.is_some_and(|namespace| !census.has(&namespace)) {
                idle.scan(&reading, &census);
            } else {
                monitor.start(move |it| it.scan(&reading, &census));
            }
        }
        if self.monitors.is_empty() { pause } else { pause.min(QUOTA_INTERVAL) }
    }
}

/// A value that a thread borrows for one piece of work.
struct Background<T>(Arc<Mutex<T>>);

impl<T: Send + 'static> Background<T> {
    fn new(value: T) -> Self {
        Self(Arc::new(Mutex::new(value)))
    }

    /// Returns the value, unless a thread has it.
    fn idle(&mut self) -> Option<&mut T> {
        Some(Arc::get_mut(&mut self.0)?.get_mut().unwrap_or_else(PoisonError::into_inner))
    }

    /// Starts the work. If no thread can be started, it does the work before it returns.
    fn start(&self, work: impl Fn(&mut T) + Clone + Send + 'static) {
        let value = Arc::clone(&self.0);
        let run = move || {
            let mut value = value.lock().unwrap_or_else(PoisonError::into_inner);
            work(&mut value);
        };
        if std::thread::Builder::new().name("scan-disk".into()).spawn(run.clone()).is_err() {
            run();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    fn result(of: &mut Background<u32>) -> u32 {
        loop {
            match of.idle() {
                Some(value) => return *value,
                None => std::thread::yield_now(),
            }
        }
    }

    #[test]
    fn blocked_work_delays_no_other() {
        let (mut blocked, mut other) = (Background::new(0_u32), Background::new(0_u32));
        let barrier = Arc::new(Barrier::new(2));
        let own = Arc::clone(&barrier);
        blocked.start(move |value| {
            own.wait();
            *value = 7;
        });
        for count in 1..=3 {
            other.start(|value| *value += 1);
            assert_eq!(result(&mut other), count);
            assert!(blocked.idle().is_none());
        }
        barrier.wait();
        assert_eq!(result(&mut blocked), 7);
    }
}
