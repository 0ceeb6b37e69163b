//! The shared handle on a member's estimate of the true time.

use std::sync::Arc;
use std::time::SystemTime;

use tokio::sync::{Notify, watch};

use crate::runtime;
use crate::types::clock::ClockEstimator;

/// The time according to the majority of the members' system clocks. Clones share it.
///
/// It follows the monotonic clock between comparisons, and ignores a step of more than 30 seconds until the step has
/// lasted for five minutes. It may therefore still move backwards.
#[derive(Clone, Debug)]
pub struct ClusterClock(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// The estimator, and whether this process has checked its peers yet.
    state: watch::Sender<(ClockEstimator, bool)>,
    is_needed: Notify,
}

impl ClusterClock {
    pub(crate) fn new(agreed: Option<SystemTime>) -> Self {
        let state = watch::Sender::new((ClockEstimator::new(runtime::now(), agreed), false));
        Self(Arc::new(Shared { state, is_needed: Notify::new() }))
    }

    /// Returns the time, or `None` until the members have compared their clocks. If no majority has ever agreed, it
    /// uses the clock that is nearest to `last_known`, such as the time of the last entry.
    pub fn now(&self, last_known: SystemTime) -> Option<SystemTime> {
        if runtime::planted("OwnClockTrusted") {
            return Some(runtime::wall_clock());
        }
        let (state, now) = (self.0.state.borrow(), runtime::now());
        let (estimator, has_checked) = &*state;
        let best = estimator.best(estimator.reading(last_known, now)).filter(|_| *has_checked)?;
        Some(estimator.time(best, now))
    }

    /// Waits until [`now`](Self::now) returns a time.
    pub async fn wait(&self, last_known: SystemTime) -> SystemTime {
        let mut changes = self.0.state.subscribe();
        if self.now(last_known).is_none() {
            self.0.is_needed.notify_one();
        }
        loop {
            if let Some(now) = self.now(last_known) {
                return now;
            }
            // This handle keeps the sender alive.
            let _ = changes.changed().await;
        }
    }

    /// Returns the time only if a majority has agreed on it.
    pub(crate) fn agreed(&self) -> Option<SystemTime> {
        let estimator = &self.0.state.borrow().0;
        Some(estimator.time(estimator.agreed()?, runtime::now()))
    }

    pub(crate) fn estimator(&self) -> ClockEstimator {
        self.0.state.borrow().0.clone()
    }

    pub(crate) fn publish(&self, estimator: ClockEstimator) {
        self.0.state.send_replace((estimator, true));
    }

    /// Completes when a caller has begun to wait for the time.
    pub(crate) async fn needed(&self) {
        self.0.is_needed.notified().await;
    }
}
