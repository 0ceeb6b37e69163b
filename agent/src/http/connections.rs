//! Limits concurrent connections, and evicts idle ones when the limit is reached.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// How long one that is asked to go may take before the next is asked.
const PATIENCE: Duration = Duration::from_millis(5);
/// How long one that has just come, or just asked, counts as busy: its next request may be on its way.
const FRESH: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub(super) struct ConnectionLimiter {
    free: Arc<Semaphore>,
    taken: Arc<Mutex<BTreeMap<u64, Arc<Use>>>>,
    /// Before all of them.
    start: Instant,
}

/// What is known of a connection.
#[derive(Debug, Default)]
struct Use {
    /// Where it comes from, unless from this machine, where anybody can have thousands of addresses.
    peer: Option<IpAddr>,
    /// When its last request began, in microseconds since the start.
    since: AtomicU64,
    /// Requests that are not answered yet, to the last byte.
    running: AtomicUsize,
    /// Whether the rest of its request is still waited for, which anybody can have others do.
    is_coming: AtomicBool,
    /// Whether it goes last: it is the stream of an executor, of which each has one.
    is_kept: AtomicBool,
    /// Has it closed.
    leave: CancellationToken,
}

/// A request of a connection, until its answer is dropped.
#[derive(Debug)]
pub(super) struct ActiveRequest(Arc<Use>);

impl ActiveRequest {
    pub(super) fn keep(&self) {
        self.0.is_kept.store(true, Ordering::Relaxed);
    }

    /// It has a body.
    pub(super) fn coming(&self) -> PendingBody {
        self.0.is_coming.store(true, Ordering::Relaxed);
        PendingBody(Arc::clone(&self.0))
    }

    pub(super) fn leave(&self) -> CancellationToken {
        self.0.leave.clone()
    }
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        self.0.is_kept.store(false, Ordering::Relaxed);
        self.0.is_coming.store(false, Ordering::Relaxed);
        self.0.running.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A request that has not come whole.
#[derive(Debug, Clone, Default)]
pub(super) struct PendingBody(Arc<Use>);

impl PendingBody {
    pub(super) fn is_here(&self) {
        self.0.is_coming.store(false, Ordering::Relaxed);
    }
}

/// The place of one connection, until it is dropped.
#[derive(Debug)]
pub(super) struct ConnectionSlot {
    seats: ConnectionLimiter,
    number: u64,
    its: Arc<Use>,
}

impl ConnectionLimiter {
    pub(super) fn new(count: usize) -> Self {
        let (free, taken) = (Arc::new(Semaphore::new(count)), Arc::default());
        Self { free, taken, start: Instant::now() }
    }

    /// Waits for a place. If there is none, others are asked to go: of the address that has most of them those whose last
    /// request is the oldest.
    pub(super) async fn take(&self, peer: Option<IpAddr>) -> ConnectionSlot {
        loop {
            // It is never closed.
            if let Ok(Ok(permit)) = timeout(PATIENCE, self.free.acquire()).await {
                permit.forget();
                break;
            }
            self.ask_one_to_leave();
        }
        let peer = peer.filter(|peer| !peer.to_canonical().is_loopback());
        let its = Arc::new(Use { peer, ..Use::default() });
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        let number = taken.last_key_value().map_or(0, |(last, _)| last + 1);
        taken.insert(number, Arc::clone(&its));
        let seat = ConnectionSlot { seats: self.clone(), number, its };
        drop(seat.note_request());
        seat
    }

    fn ask_one_to_leave(&self) {
        let taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        let staying = taken.values().filter(|it| !it.leave.is_cancelled());
        let fresh = self.start.elapsed().saturating_sub(FRESH).as_micros() as u64;
        let mut counts = HashMap::new();
        for it in staying.clone().filter(|it| !it.is_kept.load(Ordering::Relaxed)) {
            *counts.entry(it.peer).or_insert(0_usize) += 1;
        }
        let age = |it: &&Arc<Use>| {
            let since = it.since.load(Ordering::Relaxed);
            let is_running =
                it.running.load(Ordering::Relaxed) > 0 && !it.is_coming.load(Ordering::Relaxed);
            let is_busy = is_running || since > fresh;
            (it.is_kept.load(Ordering::Relaxed), is_busy, Reverse(counts.get(&it.peer)), since)
        };
        let Some(oldest) = staying.min_by_key(age) else { return };
        // Others are on their way out: an executor need not go.
        let is_enough = || taken.values().any(|it| it.leave.is_cancelled());
        if !oldest.is_kept.load(Ordering::Relaxed) || !is_enough() {
            oldest.leave.cancel();
        }
    }
}

impl ConnectionSlot {
    /// A request has come.
    pub(super) fn note_request(&self) -> ActiveRequest {
        let since = self.seats.start.elapsed().as_micros() as u64;
        self.its.since.store(since, Ordering::Relaxed);
        self.its.running.fetch_add(1, Ordering::Relaxed);
        ActiveRequest(Arc::clone(&self.its))
    }

    /// Waits until others need its place, or its memory.
    pub(super) async fn asked_to_leave(&self) {
        self.its.leave.cancelled().await;
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.seats.taken.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.number);
        self.seats.free.add_permits(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn who_is_answered_stays_longer_than_who_does_not_finish() {
        let seats = ConnectionLimiter::new(2);
        let (answered, unfinished) = (seats.take(None).await, seats.take(None).await);
        let running = [&answered, &unfinished].map(ConnectionSlot::note_request);
        running[0].coming().is_here();
        running[1].coming();
        for seat in [&answered, &unfinished] {
            seat.its.since.store(0, Ordering::Relaxed);
        }
        seats.ask_one_to_leave();
        assert!(unfinished.its.leave.is_cancelled() && !answered.its.leave.is_cancelled());
    }

    #[tokio::test]
    async fn who_has_most_makes_room() {
        let (seats, other) = (ConnectionLimiter::new(3), Some([10, 0, 0, 1].into()));
        let all = [seats.take(other).await, seats.take(None).await, seats.take(None).await];
        let _running = all.each_ref().map(ConnectionSlot::note_request);
        seats.ask_one_to_leave();
        assert_eq!(all.map(|seat| seat.its.leave.is_cancelled()), [false, true, false]);
    }

    #[tokio::test]
    async fn who_was_silent_for_longest_makes_room() {
        let seats = ConnectionLimiter::new(2);
        let (first, second) = (seats.take(None).await, seats.take(None).await);
        first.its.since.store(u64::MAX, Ordering::Relaxed);
        seats.ask_one_to_leave();
        assert!(second.its.leave.is_cancelled() && !first.its.leave.is_cancelled());
        let (third, ()) = tokio::join!(seats.take(None), async { drop(second) });
        drop((first, third));
        assert_eq!(seats.free.available_permits(), 2);
    }
}
