//! The memory budget that all of a daemon's requests in flight share, on every protocol.
//!
//! A request is charged for the bytes that it has sent, never for those that it announces, and never waits for capacity.
//! When the total exceeds the limit, a request of the class that uses the most is evicted, so each class is guaranteed a
//! quarter of the limit. The victim is the request with the largest product of size and age, which spares small and
//! fast ones.

use std::collections::HashMap;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::task::AtomicWaker;
use tokio_util::sync::CancellationToken;

/// A request of this size may grow even while evicted requests still hold their memory.
const SMALL_BYTES: usize = 128 << 10;
/// Added to each age, so that a large new request does not displace many small ones.
const MIN_AGE: Duration = Duration::from_millis(10);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The kind of sender that memory is charged to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    Anonymous,
    Authenticated,
    Agent,
    Raft,
}

impl Class {
    const ALL: [Self; 4] = [Self::Anonymous, Self::Authenticated, Self::Agent, Self::Raft];

    /// Returns the class of a scheduler or an operator.
    pub fn of_client(is_authenticated: bool) -> Self {
        if is_authenticated { Self::Authenticated } else { Self::Anonymous }
    }
}

/// The request must be aborted and its memory freed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Requests in flight exceed --max-request-memory; retry later")]
pub struct Evicted;

/// The budget. Clones share it.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Mutex<Ledger>>);

#[derive(Debug, Default)]
struct Ledger {
    limit: usize,
    /// How the log refers to the limit.
    name: &'static str,
    /// The leases that hold memory and are not evicted, by [`Eviction::key`].
    charges: HashMap<usize, Charge>,
    by_class: [usize; Class::ALL.len()],
    /// The memory of evicted leases that have not been dropped yet.
    evicted_bytes: usize,
    evictions: u64,
    warned_at: Option<Instant>,
}

#[derive(Debug)]
struct Charge {
    class: Class,
    bytes: usize,
    since: Instant,
    eviction: Eviction,
}

impl Budget {
    pub fn new(name: &'static str, limit: usize) -> Self {
        Self(Arc::new(Mutex::new(Ledger { limit, name, ..Ledger::default() })))
    }

    pub fn limit(&self) -> usize {
        self.lock().limit
    }

    /// Returns a lease of zero bytes.
    pub fn lease(&self) -> Lease {
        Lease { budget: self.clone(), bytes: 0, eviction: Eviction::default() }
    }

    /// Returns a lease of zero bytes whose eviction also cancels `connection`.
    pub fn lease_of(&self, connection: CancellationToken) -> Lease {
        let signal = Signal { connection: Some(connection), ..Signal::default() };
        Lease { budget: self.clone(), bytes: 0, eviction: Eviction(Arc::new(signal)) }
    }

    /// Returns the bytes of all leases, including evicted ones that are not dropped yet.
    pub fn bytes(&self) -> usize {
        let ledger = self.lock();
        ledger.used() + ledger.evicted_bytes
    }

    /// Returns the number of evictions so far.
    pub fn evictions(&self) -> u64 {
        self.lock().evictions
    }

    fn lock(&self) -> MutexGuard<'_, Ledger> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Ledger {
    fn used(&self) -> usize {
        self.by_class.iter().sum()
    }

    fn largest_class(&self) -> Class {
        let largest = Class::ALL.into_iter().max_by_key(|class| self.by_class[*class as usize]);
        largest.unwrap_or(Class::Anonymous)
    }

    fn remove(&mut self, key: usize) -> Option<Charge> {
        let charge = self.charges.remove(&key)?;
        self.by_class[charge.class as usize] -= charge.bytes;
        Some(charge)
    }

    fn victim(&self) -> Option<usize> {
        let (class, now) = (self.largest_class(), Instant::now());
        let cost = |it: &Charge| it.bytes as u128 * (now - it.since + MIN_AGE).as_micros();
        let candidates = self.charges.iter().filter(|(_, charge)| charge.class == class);
        candidates.max_by_key(|(_, charge)| cost(charge)).map(|(key, _)| *key)
    }

    fn evict(&mut self, key: usize) {
        let Some(charge) = self.remove(key) else { return };
        self.evicted_bytes += charge.bytes;
        self.evictions += 1;
        charge.eviction.signal();
        if self.warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            self.warned_at = Some(Instant::now());
            tracing::warn!(
                           class = ?charge.class,
                           evictions = self.evictions,
                           "requests in flight exceed {}; aborting the largest and oldest",
            self.name
                       );
        }
    }
}

/// The memory of one request or connection, released on drop.
#[derive(Debug)]
pub struct Lease {
    budget: Budget,
    bytes: usize,
    eviction: Eviction,
}

impl Lease {
    /// Changes the size of the lease, and evicts leases until the budget holds. That may include this one.
    pub fn resize(&mut self, class: Class, bytes: usize) -> Result<(), Evicted> {
        if bytes == self.bytes {
            return self.eviction.check();
        }
        let (key, mut ledger) = (self.eviction.key(), self.budget.lock());
        self.eviction.check()?;
        let since = ledger.remove(key).map_or_else(Instant::now, |charge| charge.since);
        let previous = std::mem::replace(&mut self.bytes, bytes);
        if bytes > 0 {
            let eviction = self.eviction.clone();
            ledger.charges.insert(key, Charge { class, bytes, since, eviction });
            ledger.by_class[class as usize] += bytes;
        }
        // A victim frees its memory only when its task runs. Until then, other tasks could read without bound.
        let is_backlogged = ledger.evicted_bytes > ledger.limit / 2;
        if is_backlogged && bytes > previous.max(SMALL_BYTES) && ledger.largest_class() == class {
            ledger.evict(key);
        }
        while ledger.used() > ledger.limit
            && let Some(victim) = ledger.victim()
        {
            ledger.evict(victim);
        }
        self.eviction.check()
    }

    pub fn eviction(&self) -> &Eviction {
        &self.eviction
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if self.bytes > 0 {
            let mut ledger = self.budget.lock();
            if ledger.remove(self.eviction.key()).is_none() {
                ledger.evicted_bytes -= self.bytes;
            }
        }
    }
}

/// Notifies one task that a lease was evicted.
#[derive(Clone, Debug, Default)]
pub struct Eviction(Arc<Signal>);

#[derive(Debug, Default)]
struct Signal {
    is_evicted: AtomicBool,
    waker: AtomicWaker,
    connection: Option<CancellationToken>,
}

impl Eviction {
    pub async fn wait(&self) -> Evicted {
        poll_fn(|context| self.poll(context)).await
    }

    pub fn poll(&self, context: &Context<'_>) -> Poll<Evicted> {
        self.0.waker.register(context.waker());
        self.check().err().map_or(Poll::Pending, Poll::Ready)
    }

    fn check(&self) -> Result<(), Evicted> {
        if self.0.is_evicted.load(Ordering::Acquire) { Err(Evicted) } else { Ok(()) }
    }

    fn signal(&self) {
        self.0.is_evicted.store(true, Ordering::Release);
        self.0.waker.wake();
        if let Some(connection) = &self.0.connection {
            connection.cancel();
        }
    }

    fn key(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn charge(budget: &Budget, class: Class, bytes: usize) -> Lease {
        let mut lease = budget.lease();
        lease.resize(class, bytes).expect("not the victim");
        lease
    }

    fn is_evicted(lease: &Lease) -> bool {
        lease.eviction.check().is_err()
    }

    #[test]
    fn a_flood_evicts_only_its_own_class() {
        for flooding in Class::ALL {
            let budget = Budget::new("the limit", 100 * MIB);
            let others = Class::ALL.into_iter().filter(|class| *class != flooding);
            let others: Vec<_> = others.map(|class| charge(&budget, class, 24 * MIB)).collect();
            let mut flood = Vec::new();
            for _ in 0..1000 {
                let mut lease = budget.lease();
                if lease.resize(flooding, 15 * MIB).is_ok() {
                    flood.push(lease);
                }
                flood.retain(|lease| !is_evicted(lease));
            }
            assert_eq!(flood.len(), 1);
            assert!(!others.iter().any(is_evicted), "{flooding:?}");
        }
    }

    #[test]
    fn a_stalled_request_is_evicted_before_a_larger_new_one() {
        let budget = Budget::new("the limit", 10 * MIB);
        let stalled = charge(&budget, Class::Anonymous, 3 * MIB);
        std::thread::sleep(Duration::from_millis(200));
        let _new = charge(&budget, Class::Anonymous, 8 * MIB);
        assert!(is_evicted(&stalled));
    }

    #[test]
    fn eviction_closes_the_connection_of_the_largest_and_oldest_lease() {
        for (leases, expected) in [
            ([(16, 0), (64, 0), (32, 0)], [false, false, false]),
            ([(16, 1), (64, 1), (60, 0)], [false, true, false]),
            ([(16, 9), (64, 0), (60, 0)], [true, false, false]),
        ] {
            let budget = Budget::new("the limit", 128 * MIB);
            let held = leases.map(|(megabytes, seconds)| {
                let connection = CancellationToken::new();
                let mut lease = budget.lease_of(connection.clone());
                lease.resize(Class::Anonymous, megabytes * MIB).expect("not the victim");
                let mut ledger = budget.lock();
                let charge = ledger.charges.get_mut(&lease.eviction.key()).expect("charged");
                charge.since -= Duration::from_secs(seconds);
                (lease, connection)
            });
            assert_eq!(held.each_ref().map(|(_, it)| it.is_cancelled()), expected, "{leases:?}");
        }
    }

    #[test]
    fn memory_is_bounded_while_victims_have_not_freed_theirs() {
        let budget = Budget::new("the limit", 10 * MIB);
        let mut held = Vec::new();
        for _ in 0..1000 {
            let mut lease = budget.lease();
            if lease.resize(Class::Anonymous, MIB).is_ok() {
                held.push(lease);
            }
        }
        assert!(held.len() <= 16, "{}", held.len());
        drop(charge(&budget, Class::Raft, MIB));
        drop(held);
        let ledger = budget.lock();
        assert_eq!((ledger.used(), ledger.evicted_bytes, ledger.charges.len()), (0, 0, 0));
    }
}
