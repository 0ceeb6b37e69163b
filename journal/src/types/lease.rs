//! The leader lease and the time bounds that make lease reads safe.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::runtime;

/// After a message from its leader, and after its own start, a voter neither votes nor campaigns for this long.
/// Every release uses this value, so it holds in a mixed quorum and is not configurable.
pub(crate) const VOTE_GUARD: Duration = Duration::from_millis(200);
/// How long after sending a message that a majority acknowledged a leader may serve reads without another round trip.
/// The difference from [`VOTE_GUARD`] allows for clock drift.
pub(crate) const READ_LEASE: Duration = Duration::from_millis(180);

/// The time until which this node keeps acting as leader without another acknowledgement from a majority.
///
/// It is checked on use, because a process that was paused has not yet learned of its successor. A read must also
/// wait for [`Journal::read_barrier`](crate::Journal::read_barrier). Clones share the lease.
#[derive(Clone, Debug)]
pub struct Lease {
    start: Instant,
    /// Milliseconds after `start`; 0 if the lease is not held.
    until_ms: Arc<AtomicU64>,
}

impl Lease {
    /// Creates a lease that is not held.
    pub fn new() -> Self {
        Self { start: runtime::now(), until_ms: Arc::new(AtomicU64::new(0)) }
    }

    /// Returns whether a majority has confirmed this node recently enough.
    pub fn holds(&self) -> bool {
        self.holds_at(runtime::now())
    }

    /// Records a confirmation by a majority at `at`, which is valid for `duration`.
    pub fn renew(&self, at: Instant, duration: Duration) {
        let until = at.saturating_duration_since(self.start).saturating_add(duration);
        let until_ms = u64::try_from(until.as_millis()).unwrap_or(u64::MAX);
        self.until_ms.store(until_ms, Ordering::Release);
    }

    /// Ends the lease.
    pub fn end(&self) {
        self.until_ms.store(0, Ordering::Release);
    }

    fn holds_at(&self, now: Instant) -> bool {
        let elapsed = now.saturating_duration_since(self.start);
        elapsed < Duration::from_millis(self.until_ms.load(Ordering::Acquire))
    }
}

impl Default for Lease {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_holds_until_it_expires_or_ends() {
        const DURATION: Duration = Duration::from_millis(600);
        let lease = Lease::new();
        let check = |after_ms| lease.holds_at(lease.start + Duration::from_millis(after_ms));
        assert!(!check(0), "it was never confirmed");
        lease.renew(lease.start + Duration::from_millis(100), DURATION);
        assert!(check(100));
        assert!(check(699));
        assert!(!check(700), "the lease has expired");
        lease.renew(lease.start + Duration::from_millis(650), DURATION);
        assert!(check(700));
        lease.end();
        assert!(!check(700));
    }
}
