//! Bounds concurrent connections. An idle connection stays open until its slot is needed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// Time for an evicted connection to close before the next is evicted.
const EVICTION_INTERVAL: Duration = Duration::from_millis(5);
/// A connection counts as busy for this long after it opens or starts a request.
const RECENT: Duration = Duration::from_secs(1);

/// A fixed number of connection slots.
#[derive(Debug, Clone)]
pub struct ConnectionLimiter {
    free: Arc<Semaphore>,
    open: Arc<Mutex<BTreeMap<u64, Arc<Activity>>>>,
    start: Instant,
}

#[derive(Debug, Default)]
struct Activity {
    /// `None` for loopback, where one client can use many addresses.
    peer: Option<IpAddr>,
    /// Start of the latest request, in microseconds since the limiter was created.
    since: AtomicU64,
    running: AtomicUsize,
    awaits_body: AtomicBool,
    /// Evicted last, until the current request ends.
    is_protected: AtomicBool,
    /// Evicted last, for the lifetime of the connection.
    is_pinned: AtomicBool,
    eviction: CancellationToken,
}

impl Activity {
    fn is_protected(&self) -> bool {
        self.is_protected.load(Ordering::Relaxed) || self.is_pinned.load(Ordering::Relaxed)
    }

    /// Returns whether a complete request is being served, or one started after `recent`.
    fn is_busy(&self, recent: u64) -> bool {
        let is_running =
            self.running.load(Ordering::Relaxed) > 0 && !self.awaits_body.load(Ordering::Relaxed);
        is_running || self.since.load(Ordering::Relaxed) > recent
    }
}

/// Marks a connection as busy until dropped.
#[derive(Debug)]
pub struct ActiveRequest(Arc<Activity>);

impl ActiveRequest {
    /// Makes the connection the last to be evicted, even after this request ends.
    pub fn pin(&self) {
        self.0.is_pinned.store(true, Ordering::Relaxed);
    }

    /// Makes the connection the last to be evicted while this request runs.
    pub fn protect(&self) {
        self.0.is_protected.store(true, Ordering::Relaxed);
    }

    /// Marks the request body as incomplete, which counts as idle.
    pub fn expect_body(&self) -> PendingBody {
        self.0.awaits_body.store(true, Ordering::Relaxed);
        PendingBody(Arc::clone(&self.0))
    }

    /// Returns the token that closes the connection.
    pub fn eviction(&self) -> CancellationToken {
        self.0.eviction.clone()
    }
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        self.0.is_protected.store(false, Ordering::Relaxed);
        self.0.awaits_body.store(false, Ordering::Relaxed);
        self.0.running.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A request body that has not fully arrived.
#[derive(Debug, Clone, Default)]
pub struct PendingBody(Arc<Activity>);

impl PendingBody {
    /// Marks the body as complete.
    pub fn received(&self) {
        self.0.awaits_body.store(false, Ordering::Relaxed);
    }
}

/// The slot of one connection, released on drop.
#[derive(Debug)]
pub struct Connection {
    limiter: ConnectionLimiter,
    number: u64,
    activity: Arc<Activity>,
}

impl ConnectionLimiter {
    /// Creates a limiter with `count` slots.
    pub fn new(count: usize) -> Self {
        let (free, open) = (Arc::new(Semaphore::new(count)), Arc::default());
        Self { free, open, start: Instant::now() }
    }

    /// Waits for a slot, evicting if necessary: idle connections first, then by the address with
    /// the most connections, then by the oldest request.
    pub async fn acquire(&self, peer: Option<IpAddr>) -> Connection {
        loop {
            if let Ok(Ok(permit)) = timeout(EVICTION_INTERVAL, self.free.acquire()).await {
                permit.forget();
                break;
            }
            self.evict_one();
        }
        self.register(peer)
    }

    /// Takes a slot, evicting only an idle connection for it. Returns `None` if all are busy.
    pub async fn try_acquire(&self, peer: Option<IpAddr>) -> Option<Connection> {
        let permit = match self.free.try_acquire() {
            Ok(permit) => permit,
            Err(_) if self.evict_idle() => timeout(RECENT, self.free.acquire()).await.ok()?.ok()?,
            Err(_) => return None,
        };
        permit.forget();
        Some(self.register(peer))
    }

    fn evict_idle(&self) -> bool {
        let open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = self.recent();
        let idle = open
            .values()
            .filter(|it| !(it.is_busy(recent) || it.is_protected() || it.eviction.is_cancelled()));
        let oldest = idle.min_by_key(|it| it.since.load(Ordering::Relaxed));
        oldest.inspect(|it| it.eviction.cancel()).is_some()
    }

    fn recent(&self) -> u64 {
        self.start.elapsed().saturating_sub(RECENT).as_micros() as u64
    }

    fn register(&self, peer: Option<IpAddr>) -> Connection {
        let peer = peer.filter(|peer| !peer.to_canonical().is_loopback());
        let activity = Arc::new(Activity { peer, ..Activity::default() });
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let number = open.last_key_value().map_or(0, |(last, _)| last + 1);
        open.insert(number, Arc::clone(&activity));
        let connection = Connection { limiter: self.clone(), number, activity };
        drop(connection.start_request());
        connection
    }

    fn evict_one(&self) {
        let open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let staying = open.values().filter(|it| !it.eviction.is_cancelled());
        let recent = self.recent();
        let mut counts = HashMap::new();
        for it in staying.clone().filter(|it| !it.is_protected()) {
            *counts.entry(it.peer).or_insert(0_usize) += 1;
        }
        let age = |it: &&Arc<Activity>| {
            let since = it.since.load(Ordering::Relaxed);

            (it.is_protected(), it.is_busy(recent), Reverse(counts.get(&it.peer)), since)
        };
        let Some(oldest) = staying.min_by_key(age) else { return };
        // Spare a protected connection while another eviction is in progress.
        let is_enough = || open.values().any(|it| it.eviction.is_cancelled());
        if !oldest.is_protected() || !is_enough() {
            oldest.eviction.cancel();
        }
    }
}

impl Connection {
    /// Records the start of a request.
    pub fn start_request(&self) -> ActiveRequest {
        let since = self.limiter.start.elapsed().as_micros() as u64;
        self.activity.since.store(since, Ordering::Relaxed);
        self.activity.running.fetch_add(1, Ordering::Relaxed);
        ActiveRequest(Arc::clone(&self.activity))
    }

    /// Waits until the connection must close.
    pub async fn evicted(&self) {
        self.activity.eviction.cancelled().await;
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.limiter.open.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.number);
        self.limiter.free.add_permits(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn try_acquire_evicts_only_idle_connections() {
        let limiter = ConnectionLimiter::new(1);
        let first = limiter.acquire(None).await;
        let request = first.start_request();
        first.activity.since.store(0, Ordering::Relaxed);
        assert!(limiter.try_acquire(None).await.is_none());
        drop(request);
        let close = async move { first.evicted().await };
        assert!(tokio::join!(limiter.try_acquire(None), close).0.is_some());
    }

    #[tokio::test]
    async fn incomplete_requests_are_evicted_before_running_ones() {
        let limiter = ConnectionLimiter::new(2);
        let (answered, unfinished) = (limiter.acquire(None).await, limiter.acquire(None).await);
        let running = [&answered, &unfinished].map(Connection::start_request);
        running[0].expect_body().received();
        running[1].expect_body();
        for connection in [&answered, &unfinished] {
            connection.activity.since.store(0, Ordering::Relaxed);
        }
        limiter.evict_one();
        assert!(
            unfinished.activity.eviction.is_cancelled()
                && !answered.activity.eviction.is_cancelled()
        );
    }

    #[tokio::test]
    async fn the_address_with_most_connections_is_evicted_first() {
        let (limiter, other) = (ConnectionLimiter::new(3), Some([10, 0, 0, 1].into()));
        let all = [
            limiter.acquire(other).await,
            limiter.acquire(None).await,
            limiter.acquire(None).await,
        ];
        let _running = all.each_ref().map(Connection::start_request);
        limiter.evict_one();
        assert_eq!(
            all.map(|connection| connection.activity.eviction.is_cancelled()),
            [false, true, false]
        );
    }

    #[tokio::test]
    async fn the_longest_idle_connection_is_evicted_first() {
        let limiter = ConnectionLimiter::new(2);
        let (first, second) = (limiter.acquire(None).await, limiter.acquire(None).await);
        first.activity.since.store(u64::MAX, Ordering::Relaxed);
        limiter.evict_one();
        assert!(second.activity.eviction.is_cancelled() && !first.activity.eviction.is_cancelled());
        let (third, ()) = tokio::join!(limiter.acquire(None), async { drop(second) });
        drop((first, third));
        assert_eq!(limiter.free.available_permits(), 2);
    }
}
