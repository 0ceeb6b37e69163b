//! Estimates the memory that each client connection holds, and closes connections when their sum exceeds the budget.
//!
//! Whatever can hold buffers for a client has a [`Charge`] of their maximum size. Measuring the process instead would not
//! name the client, and would lag behind a burst.

use std::cell::{Cell, OnceCell, RefCell};
use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::IpAddr;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::task::{AbortHandle, yield_now};

use super::memory::Allowance;

/// An idle connection, and what TLS adds to it.
pub(super) const CONNECTION_BYTES: usize = 4 << 10;
pub(super) const TLS_BYTES: usize = 12 << 10;
/// The buffers of a handshake, of an HTTP/1 connection with requests, or of a tunnel.
pub(super) const SESSION_BYTES: usize = 32 << 10;
pub(super) const HTTP2_BYTES: usize = 64 << 10;
/// A connection to an instance.
pub(super) const EXCHANGE_BYTES: usize = 48 << 10;
/// What the sender of a body can fill while the receiver accepts nothing, including the kernel's buffer.
pub(super) const BACKLOG_BYTES: usize = 384 << 10;
/// The write buffers of a client whose socket is full.
pub(super) const BLOCKED_BYTES: usize = 256 << 10;
pub(super) const GZIP_BYTES: usize = 384 << 10;
/// The number of copies of a head: as it was read, as it is written, and as it is recorded.
pub(super) const HEAD_COPIES: usize = 3;
/// The change after which a worker updates the shared sum.
const STEP_BYTES: usize = 256 << 10;
/// Added to the duration of every stall, so that size decides among recent ones.
const STALL_BASE: Duration = Duration::from_secs(1);
/// How long after closing connections a worker counts as short of memory.
const PRESSURE_DURATION: Duration = Duration::from_secs(5);
/// How long a small stall does not count.
const OPENING_GRACE: Duration = Duration::from_secs(5);

/// The memory of all workers.
#[derive(Debug, Default)]
pub(super) struct Budget {
    workers: usize,
    limit: AtomicUsize,
    includes_sockets: AtomicBool,
    used: AtomicUsize,
    /// Wakes the workers that have more than their share.
    exceeded: Notify,
}

impl Budget {
    pub(super) fn new(workers: usize) -> Self {
        Self { workers, ..Self::default() }
    }

    pub(super) fn allow(&self, allowance: Allowance) {
        self.includes_sockets.store(allowance.includes_sockets, Relaxed);
        if self.limit.swap(allowance.bytes, Relaxed) > allowance.bytes {
            self.exceeded.notify_waiters();
        }
    }
}

/// The accounts of one worker.
pub(super) struct Ledger {
    budget: Arc<Budget>,
    used: Cell<usize>,
    /// Its part of the budget's sum.
    published: Cell<usize>,
    accounts: RefCell<HashMap<*const Account, Weak<Account>>>,
    /// The number of connections that it has closed since the last report.
    pub(super) shed: Cell<u64>,
    /// Set until the tasks of the closed connections have run and freed their memory. It holds those that wait for this.
    releasing: RefCell<Option<Vec<Waker>>>,
    has_shed: Notify,
    shed_at: Cell<Option<Instant>>,
}

impl Ledger {
    pub(super) fn new(budget: Arc<Budget>) -> Self {
        let (used, published, accounts, shed, releasing, has_shed, shed_at) = Default::default();
        Self { budget, used, published, accounts, shed, releasing, has_shed, shed_at }
    }

    /// Returns whether the buffers of sockets must not grow.
    pub(super) fn includes_sockets(&self) -> bool {
        self.budget.includes_sockets.load(Relaxed)
    }

    /// Returns this worker's memory for held requests. They get at most half of the budget and of the `connections`.
    pub(super) fn hold_limit(&self, connections: usize) -> usize {
        let by_count = connections.saturating_mul(SESSION_BYTES + EXCHANGE_BYTES);
        self.budget.limit.load(Relaxed).min(by_count) / 2 / self.budget.workers
    }

    /// Sheds connections whenever another worker finds the budget exceeded, and ends each release.
    pub(super) async fn watch(self: Rc<Self>) {
        loop {
            tokio::select! {
                () = self.budget.exceeded.notified() => drop(self.enforce()),
                () = self.has_shed.notified() => {
                    // The queue is fair, so the connections end in the first round, and their streams in the second.
                    yield_now().await;
                    yield_now().await;
                    self.releasing.take().into_iter().flatten().for_each(Waker::wake);
                }
            }
        }
    }

    fn change(&self, old: usize, new: usize) {
        self.used.update(|it| it + new - old);
        if self.used.get().abs_diff(self.published.get()) >= STEP_BYTES {
            self.publish();
            if new > old && self.enforce() {
                self.budget.exceeded.notify_waiters();
            }
        }
    }

    fn publish(&self) {
        let used = self.used.get();
        self.budget.used.fetch_add(used.wrapping_sub(self.published.replace(used)), Relaxed);
    }

    /// Sheds connections if the budget is exceeded, but not below this worker's share. Returns whether it still is.
    fn enforce(&self) -> bool {
        let (budget, limit) = (&*self.budget, self.budget.limit.load(Relaxed));
        let (all, own) = (budget.used.load(Relaxed), self.used.get());
        if all > limit && own > limit / budget.workers {
            // Freeing an eighth more makes this rare.
            let goal = limit - limit / 8;
            self.shed_to(own.saturating_sub(all - goal).max(goal / budget.workers));
            self.publish();
        }
        budget.used.load(Relaxed) > limit
    }

    /// Closes the connections of an address that holds most of the memory, then stalled ones, and then the largest.
    fn shed_to(&self, goal: usize) {
        let mut all: Vec<_> = self.accounts.borrow().values().filter_map(Weak::upgrade).collect();
        all.retain(|it| !it.is_shed.get());
        let (mut sources, now) = (HashMap::<IpAddr, usize>::new(), Instant::now());
        for it in &all {
            *sources.entry(it.source.get()).or_default() += it.bytes.get();
        }
        all.sort_by_cached_key(|it| {
            let stall = now.duration_since(it.progressed_at.get());
            // Every new client waits for its handshake, the longer the busier the proxy is.
            let is_opening = it.stalled.get() <= SESSION_BYTES && stall < OPENING_GRACE;
            let score = if is_opening {
                0
            } else {
                it.stalled.get() as u128 * (stall + STALL_BASE).as_millis()
            };
            let is_dominant = sources[&it.source.get()] > self.used.get() / 2;
            Reverse((is_dominant, score, it.bytes.get()))
        });
        for it in all.iter().take_while(|_| self.used.get() > goal) {
            it.is_shed.set(true);
            self.used.update(|used| used - it.bytes.get());
            self.shed.update(|count| count + 1);
            it.task.get().inspect(|task| task.abort());
        }
        self.releasing.borrow_mut().get_or_insert_default();
        self.has_shed.notify_one();
        self.shed_at.set(Some(now));
    }
}

/// The charges of one client connection.
pub(super) struct Account {
    ledger: Rc<Ledger>,
    /// The address under which the client is counted.
    pub(super) source: Cell<IpAddr>,
    /// The task that owns the connection.
    pub(super) task: OnceCell<AbortHandle>,
    bytes: Cell<usize>,
    /// The part of `bytes` that waits for the client.
    stalled: Cell<usize>,
    progressed_at: Cell<Instant>,
    is_shed: Cell<bool>,
}

impl Account {
    pub(super) fn open(ledger: &Rc<Ledger>, source: IpAddr) -> Rc<Self> {
        let account = Rc::new(Self {
            ledger: ledger.clone(),
            source: Cell::new(source),
            task: OnceCell::new(),
            bytes: Cell::new(0),
            stalled: Cell::new(0),
            progressed_at: Cell::new(Instant::now()),
            is_shed: Cell::new(false),
        });
        ledger.accounts.borrow_mut().insert(Rc::as_ptr(&account), Rc::downgrade(&account));
        account
    }

    /// Returns whether its connection is being closed.
    pub(super) fn is_shed(&self) -> bool {
        self.is_shed.get()
    }

    /// Returns whether its worker has recently closed connections for lack of memory.
    pub(super) fn is_under_pressure(&self) -> bool {
        self.ledger.shed_at.get().is_some_and(|it| it.elapsed() < PRESSURE_DURATION)
    }

    /// Waits while closed connections still hold their memory. In a burst, all others would first get theirs.
    pub(super) fn poll_released(&self, context: &Context<'_>) -> Poll<()> {
        let mut releasing = self.ledger.releasing.borrow_mut();
        let Some(waiting) = &mut *releasing else { return Poll::Ready(()) };
        waiting.push(context.waker().clone());
        Poll::Pending
    }

    /// Records that the client has sent or accepted part of a body.
    pub(super) fn note_progress(&self) {
        if self.stalled.get() > 0 {
            self.progressed_at.set(Instant::now());
        }
    }

    /// Charges memory until the result is dropped.
    pub(super) fn charge(self: &Rc<Self>, bytes: usize) -> Charge {
        let mut charge = Charge { account: self.clone(), bytes: 0, stalled: 0 };
        charge.set(bytes, false);
        charge
    }

    /// Charges memory that only the client's progress frees.
    pub(super) fn charge_stalled(self: &Rc<Self>, bytes: usize) -> Charge {
        let mut charge = self.charge(0);
        charge.set(bytes, true);
        charge
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.ledger.accounts.borrow_mut().remove(&std::ptr::from_ref(self));
    }
}

/// An amount on an [`Account`].
pub(super) struct Charge {
    account: Rc<Account>,
    bytes: usize,
    stalled: usize,
}

impl Charge {
    /// Changes the amount, and whether it waits for the client.
    pub(super) fn set(&mut self, bytes: usize, is_stalled: bool) {
        let (account, stalled) = (&*self.account, if is_stalled { bytes } else { 0 });
        if stalled > 0 && account.stalled.get() == 0 {
            account.progressed_at.set(Instant::now());
        }
        account.stalled.set(account.stalled.get() + stalled - self.stalled);
        account.bytes.set(account.bytes.get() + bytes - self.bytes);
        let earlier = self.bytes;
        (self.bytes, self.stalled) = (bytes, stalled);
        if bytes != earlier && !account.is_shed.get() {
            account.ledger.change(earlier, bytes);
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0, false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: usize = 1 << 20;

    fn workers<const N: usize>(bytes: usize) -> [Rc<Ledger>; N] {
        let budget = Arc::new(Budget::new(N));
        budget.allow(Allowance { bytes, includes_sockets: false });
        [(); N].map(|()| Rc::new(Ledger::new(budget.clone())))
    }

    #[test]
    fn a_dominant_address_is_shed_first_then_stalled_and_then_large_connections() {
        // Each connection has an address, its megabytes, and whether it is stalled.
        for (connections, expected) in [
            ([(1, 5, false), (2, 4, true), (3, 8, false)], [false, true, false]),
            ([(1, 5, false), (2, 4, false), (3, 8, false)], [false, false, true]),
            ([(1, 6, false), (2, 6, true), (1, 5, false)], [true, false, false]),
            ([(1, 5, true), (1, 5, true), (1, 6, true)], [false; 3]),
        ] {
            let [ledger] = workers(16 * MB);
            let charges = connections.map(|(address, size, is_stalled)| {
                let mut charge = Account::open(&ledger, [10, 0, 0, address].into()).charge(0);
                charge.set(size * MB, is_stalled);
                charge
            });
            assert_eq!(charges.each_ref().map(|it| it.account.is_shed()), expected);
            drop(charges);
            assert_eq!((ledger.budget.used.load(Relaxed), ledger.accounts.borrow().len()), (0, 0));
        }
    }

    #[test]
    fn a_worker_can_exceed_its_share_until_another_needs_it() {
        let ledgers = workers::<2>(16 * MB);
        let [large, small] = ledgers.each_ref().map(|it| Account::open(it, [10, 0, 0, 1].into()));
        let _charges = (large.charge(14 * MB), small.charge(4 * MB));
        assert!(!large.is_shed() && !small.is_shed());
        assert!(!ledgers[0].enforce());
        assert!(large.is_shed() && !small.is_shed());
    }
}
