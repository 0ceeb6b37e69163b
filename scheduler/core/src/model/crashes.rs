//! Recognizes a service whose instances keep crashing, although each of them becomes ready first.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::{TaskState, Time};

use super::end_cause::EndCause;
use super::service::{Failure, Service};

/// Crashes that are this far apart are unrelated, and an instance that has run this long has not relapsed.
const GAP_MS: u64 = 300_000;
/// A loop has this many relapses within at least this time. An instance may crash briefly while its database starts.
const RELAPSES_MIN: u32 = 2;
const DURATION_MIN_MS: u64 = 30_000;

/// A series of crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Crashes {
    /// The `changed_at` of the service's version. Another definition starts another series.
    changed_at: Time,
    first: Time,
    last: Time,
    /// The number of crashes of instances that were launched after the first.
    relapses: u32,
    /// How long the latest of those has run.
    lifetime_ms: u64,
}

impl Service {
    /// Records a failure, while its instance still has the task. One without a recorded cause is not counted.
    pub(crate) fn record_failure(&mut self, failure: &Arc<Failure>) {
        self.last_failure = Some(failure.clone());
        let is_crash = matches!(failure.state, TaskState::Failed | TaskState::Killed)
            && !failure.cause.is_implied()
            && !matches!(failure.cause(), EndCause::Lost | EndCause::Reclaimed);
        let mut instances = self.instances.values().take_while(|_| is_crash);
        let instance = instances.find(|it| it.tasks.iter().any(|task| task.id == failure.task));
        let Some(launched_at) = instance.map(|it| it.launched_at) else { return };
        let (changed_at, at) = (self.current.changed_at, failure.at);
        let new = Crashes { changed_at, first: at, last: at, relapses: 0, lifetime_ms: 0 };
        let earlier =
            self.crashes.filter(|it| it.changed_at == changed_at && at.since_ms(it.last) < GAP_MS);
        let mut crashes = Crashes { last: at, ..earlier.unwrap_or(new) };
        if earlier.is_some() && launched_at >= crashes.first && at.since_ms(launched_at) < GAP_MS {
            crashes.relapses = crashes.relapses.saturating_add(1);
            crashes.lifetime_ms = at.since_ms(launched_at);
        }
        self.crashes = Some(crashes);
    }

    /// Returns until when it is in a crash loop unless it crashes again, and the cause. That time can have passed.
    pub fn crash_loop(&self) -> Option<(Time, String)> {
        let crashes = self.crashes.filter(|it| {
            it.changed_at == self.current.changed_at
                && it.relapses >= RELAPSES_MIN
                && it.last.since_ms(it.first) >= DURATION_MIN_MS
        })?;
        let is_stopped = self.is_removed || self.current.runs_nothing();
        let failure = self.last_failure.as_ref().filter(|_| !is_stopped)?;
        let until = crashes.last.after_ms((2 * crashes.lifetime_ms).max(DURATION_MIN_MS));
        Some((until, format!("its instances keep crashing: {}", failure.message)))
    }
}
