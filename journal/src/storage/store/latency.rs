//! Measures how long commits to the tail take, so that Raft timeouts can allow for a slow disk.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::runtime;

/// Commits that take longer are logged.
const SLOW: Duration = Duration::from_millis(250);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Bounds how far one stall extends the timeouts.
const ESTIMATE_MAX: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct CommitLatency(Mutex<Samples>);

#[derive(Default)]
struct Samples {
    recent: Duration,
    running_since: Option<Instant>,
    warned_at: Option<Instant>,
}

impl CommitLatency {
    /// Returns the start of the commit in progress, which is now if there was none.
    pub(super) fn begin(&self) -> Instant {
        *self.lock().running_since.get_or_insert_with(runtime::now)
    }

    /// Runs `commit` and records its duration.
    pub(super) fn measure<T>(&self, commit: impl FnOnce() -> T) -> T {
        let started = self.begin();
        let result = commit();
        let (duration, mut samples) = (runtime::elapsed(started), self.lock());
        samples.running_since = None;
        samples.recent = duration.max(samples.recent / 2);
        if duration > SLOW
            && samples.warned_at.is_none_or(|at| runtime::elapsed(at) > WARNING_INTERVAL)
        {
            samples.warned_at = Some(started);
            drop(samples);
            tracing::warn!(?duration, "slow fsync on the journal's disk delays every write");
        }
        result
    }

    /// Returns how long the commit in progress has been running.
    pub(super) fn pending_for(&self) -> Duration {
        self.lock().running_since.map_or(Duration::ZERO, runtime::elapsed)
    }

    /// Returns the recent commit latency, including that of a commit in progress.
    pub(super) fn estimate(&self) -> Duration {
        let samples = self.lock();
        let running = samples.running_since.map_or(Duration::ZERO, runtime::elapsed);
        samples.recent.max(running).min(ESTIMATE_MAX)
    }

    fn lock(&self) -> MutexGuard<'_, Samples> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
