//! A deterministic executor whose tasks belong to processes that can be paused and killed.

use std::cell::{Cell, RefCell, RefMut};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Wake, Waker};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use futures::channel::oneshot;
use futures::future::LocalBoxFuture;
use journal::runtime::Simulator;

use crate::bug::Bug;
use crate::cluster::{EPOCH_MS, Node};
use crate::event_queue::EventQueue;
use crate::rng::Rng;

/// Scheduling rounds within one virtual millisecond that count as a livelock.
const ROUNDS_MAX: usize = 100_000;

/// The timing faults of one master's host.
#[derive(Clone, Copy, Debug, Default)]
pub struct HostFaults {
    /// No task runs until then.
    pub paused_until: u64,
    /// Offset of the system clock.
    pub ahead_ms: u64,
    /// A further, temporary offset of the system clock.
    pub step_ms: i64,
    /// Disk operations take up to a second until then.
    pub slow_until: u64,
    /// Added to every disk operation, except reads of the log.
    pub sync_ms: u64,
}

/// A task's master, and its position among all tasks.
type TaskId = (Node, usize);

struct Task {
    future: LocalBoxFuture<'static, ()>,
    state: Arc<TaskWaker>,
    waker: Waker,
}

/// Runs the tasks of all masters on the current thread.
pub struct Executor {
    start: Instant,
    now_ms: Cell<u64>,
    current: Cell<Node>,
    /// In the order of their creation. A task is absent while it is polled, and once it has ended.
    tasks: RefCell<Vec<Option<Task>>>,
    /// They run in the order of their ids, because tokio's `watch` channel wakes its receivers in random order.
    ready: Arc<Mutex<Vec<TaskId>>>,
    timers: RefCell<EventQueue<oneshot::Sender<()>>>,
    faults: RefCell<Vec<HostFaults>>,
    rng: RefCell<Rng>,
    bug: Option<Bug>,
}

struct TaskWaker {
    id: TaskId,
    is_ready: AtomicBool,
    ready: Arc<Mutex<Vec<TaskId>>>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        if !self.is_ready.swap(true, Ordering::Relaxed) {
            lock(&self.ready).push(self.id);
        }
    }
}

impl Executor {
    /// Creates an executor without tasks.
    pub fn new(seed: u64, bug: Option<Bug>) -> Self {
        Self {
            start: Instant::now(),
            now_ms: Cell::default(),
            current: Cell::default(),
            tasks: RefCell::default(),
            ready: Arc::default(),
            timers: RefCell::default(),
            faults: RefCell::new(vec![HostFaults::default(); usize::from(Node::MAX) + 1]),
            rng: RefCell::new(Rng::new(!seed)),
            bug,
        }
    }

    /// Returns the timing faults of a master, for reading or changing.
    pub fn faults(&self, node: Node) -> RefMut<'_, HostFaults> {
        RefMut::map(self.faults.borrow_mut(), |all| &mut all[usize::from(node)])
    }

    /// Adds a task to a master's process.
    pub fn spawn_in(&self, node: Node, task: impl Future<Output = ()> + 'static) {
        self.current.set(node);
        self.spawn(Box::pin(task));
    }

    /// Drops every task of a master's process.
    pub fn kill(&self, node: Node) {
        self.current.set(node);
        let killed: Vec<_> = self
            .tasks
            .borrow_mut()
            .iter_mut()
            .filter_map(|slot| slot.take_if(|task| task.state.id.0 == node))
            .collect();
        drop(killed);
    }

    /// Advances the clock to the next timer, but not beyond `limit_ms`, and returns the new time.
    pub fn advance(&self, limit_ms: u64) -> u64 {
        let mut timers = self.timers.borrow_mut();
        let now = timers.next_at().map_or(limit_ms, |at| at.min(limit_ms));
        self.now_ms.set(now);
        while timers.next_at() == Some(now)
            && let Some((_, timer)) = timers.take_next()
        {
            let _ = timer.send(());
        }
        now
    }

    /// Polls tasks until all are blocked.
    ///
    /// # Panics
    /// On a livelock.
    pub fn run(&self) {
        let (mut round, mut paused) = (Vec::new(), Vec::new());
        for _ in 0..ROUNDS_MAX {
            let mut ready = lock(&self.ready);
            if ready.is_empty() {
                return ready.append(&mut paused);
            }
            std::mem::swap(&mut round, &mut ready);
            drop(ready);
            round.sort_unstable_by(|one, other| other.cmp(one));
            while let Some(id @ (node, position)) = round.pop() {
                if self.faults(node).paused_until > self.now_ms.get() {
                    paused.push(id);
                    continue;
                }
                let Some(mut task) = self.tasks.borrow_mut()[position].take() else { continue };
                task.state.is_ready.store(false, Ordering::Relaxed);
                self.current.set(node);
                if task.future.as_mut().poll(&mut Context::from_waker(&task.waker)).is_pending() {
                    self.tasks.borrow_mut()[position] = Some(task);
                }
            }
        }
        panic!("livelock: tasks keep running while virtual time stands still");
    }
}

impl Simulator for Executor {
    fn now(&self) -> Instant {
        self.start + Duration::from_millis(self.now_ms.get())
    }

    fn wall_clock(&self) -> SystemTime {
        let HostFaults { ahead_ms, step_ms, .. } = *self.faults(self.current.get());
        let time_ms = (EPOCH_MS + self.now_ms.get() + ahead_ms).saturating_add_signed(step_ms);
        UNIX_EPOCH + Duration::from_millis(time_ms)
    }

    fn random(&self) -> u64 {
        self.rng.borrow_mut().next_u64()
    }

    fn spawn(&self, future: LocalBoxFuture<'static, ()>) {
        let mut tasks = self.tasks.borrow_mut();
        let state = Arc::new(TaskWaker {
            id: (self.current.get(), tasks.len()),
            is_ready: AtomicBool::new(false),
            ready: self.ready.clone(),
        });
        let waker = Waker::from(state.clone());
        waker.wake_by_ref();
        tasks.push(Some(Task { future, state, waker }));
    }

    fn timer(&self, duration: Duration) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        let delay_ms = duration.as_micros().div_ceil(1000).clamp(1, u32::MAX.into()) as u64;
        self.timers.borrow_mut().plan(self.now_ms.get() + delay_ms, sender);
        receiver
    }

    fn disk_latency(&self, syncs: bool) -> Duration {
        let (faults, mut rng) = (*self.faults(self.current.get()), self.rng.borrow_mut());
        let delay_ms = match rng.below(100) {
            _ if faults.slow_until > self.now_ms.get() => rng.between(50, 1_000),
            0..15 => rng.between(5, 150),
            _ => 1,
        };
        Duration::from_millis(if syncs { faults.sync_ms + delay_ms } else { delay_ms })
    }

    fn planted(&self, name: &str) -> bool {
        self.bug.is_some_and(|bug| bug.name() == name)
    }
}

impl fmt::Debug for Executor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Executor").field("now_ms", &self.now_ms).finish_non_exhaustive()
    }
}

/// Locks state that is shared with tasks, which the journal requires to be `Send`.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
