//! Renders large responses with bounded concurrency and coalesces identical requests.
//!
//! The state of a large cluster is megabytes of text, and a thousand dashboards may request it at
//! once. Rendering each response separately would exhaust memory and starve the leader of CPU.
//!
//! A request joins only a job that has not started, so a response is never older than its request.

use std::cell::Cell;
use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared, ready};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::sleep;

/// How long a response may take before its opening is sent alone.
pub(crate) const OPENING_DELAY: Duration = Duration::from_millis(400);
/// Maximum number of jobs that start without a slot. Later requests cannot join them, so each adds to the queue.
const EARLY_STARTS_MAX: usize = 2;

/// A shared result, which is `None` if the job ended without it.
pub(crate) type Waiting<T> = Shared<BoxFuture<'static, Option<T>>>;
/// Resolves when a job may do its expensive work.
type Turn = BoxFuture<'static, Option<OwnedSemaphorePermit>>;

/// The results of a job.
#[derive(Clone)]
pub(crate) struct Job<T> {
    /// The first part of the response.
    pub(crate) opening: Waiting<T>,
    pub(crate) whole: Waiting<T>,
}

/// A job's handle for the first part of its response. It also holds the job's slot.
pub(crate) struct Opening<T> {
    unsent: Cell<Option<(oneshot::Sender<T>, Turn)>>,
    slot: Cell<Option<OwnedSemaphorePermit>>,
}

impl<T> Opening<T> {
    /// Sends the first part, and blocks until the job has a slot.
    pub(crate) fn send(&self, part: T) {
        if let Some((sender, turn)) = self.unsent.take() {
            // Every requester may have disconnected.
            let _ = sender.send(part);
            self.slot.set(Handle::current().block_on(turn));
        }
    }
}

/// Renders responses. Clones share the concurrency limit.
#[derive(Clone)]
pub(crate) struct RenderPool<T> {
    slots: Arc<Semaphore>,
    early_starts: Arc<Semaphore>,
    waiting: Arc<Mutex<HashMap<String, Job<T>>>>,
}

impl<T> fmt::Debug for RenderPool<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RenderPool").field("slots", &self.slots).finish_non_exhaustive()
    }
}

impl<T: Clone + Send + Sync + 'static> RenderPool<T> {
    /// Creates a pool that runs `slots` jobs at a time.
    pub(crate) fn new(slots: usize) -> Self {
        let [slots, early_starts] = [slots, EARLY_STARTS_MAX].map(Semaphore::new).map(Arc::new);
        Self { slots, early_starts, waiting: Arc::default() }
    }

    /// Uses half of the CPUs, leaving the rest to the leader and to Raft.
    pub(crate) fn for_host() -> Self {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        Self::new((cpus / 2).max(1))
    }

    /// Returns the result of `write`, or of a queued job with the same `subject`; `None` if it panicked.
    /// The job runs on a blocking thread, even if every requester has disconnected.
    pub(crate) async fn write(
        &self,
        subject: String,
        write: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        self.submit(subject, false, |_| write()).whole.await
    }

    /// Queues a job, or joins a queued one with the same `subject`. A job that `has_opening` must send it before any
    /// expensive work, because it can start without a slot.
    pub(crate) fn submit(
        &self,
        subject: String,
        has_opening: bool,
        write: impl FnOnce(&Opening<T>) -> T + Send + 'static,
    ) -> Job<T> {
        let begin = |subject: &String| self.begin(subject.clone(), has_opening, write);
        lock(&self.waiting).entry(subject).or_insert_with_key(begin).clone()
    }

    fn begin(
        &self,
        subject: String,
        has_opening: bool,
        write: impl FnOnce(&Opening<T>) -> T + Send + 'static,
    ) -> Job<T> {
        let (pool, (sender, opening)) = (self.clone(), oneshot::channel());
        let whole = tokio::spawn(async move {
            let mut turn = pool.slots.acquire_owned().map(Result::ok).boxed();
            let overdue = sleep(OPENING_DELAY).then(|()| pool.early_starts.acquire());
            let (_permit, turn) = tokio::select! {
                slot = &mut turn => (None, ready(slot).boxed()),
                permit = overdue, if has_opening => (permit.ok(), turn),
            };
            lock(&pool.waiting).remove(&subject);
            let opening =
                Opening { unsent: Cell::new(Some((sender, turn))), slot: Cell::new(None) };
            tokio::task::spawn_blocking(move || write(&opening)).await.ok()
        });
        Job {
            opening: opening.map(Result::ok).boxed().shared(),
            whole: whole.map(|rendered| rendered.ok().flatten()).boxed().shared(),
        }
    }
}

/// Ignores poisoning: every change to the map is a single call.
fn lock<T>(waiting: &Mutex<HashMap<String, Job<T>>>) -> MutexGuard<'_, HashMap<String, Job<T>>> {
    waiting.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;

    use futures::future::join_all;

    use super::*;

    /// Occupies a slot of the pool until the returned sender sends.
    fn occupy(pool: &RenderPool<usize>) -> mpsc::Sender<()> {
        let (sender, receiver) = mpsc::channel();
        let pool = pool.clone();
        tokio::spawn(async move {
            pool.write("other".to_owned(), move || receiver.recv().map_or(0, |()| 0)).await
        });
        sender
    }

    async fn is_occupied(pool: &RenderPool<usize>) {
        while pool.slots.available_permits() > 0 || !lock(&pool.waiting).is_empty() {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn identical_pending_requests_share_one_result() {
        let pool = RenderPool::new(1);
        let done = occupy(&pool);
        is_occupied(&pool).await;
        let count = Arc::new(AtomicUsize::new(0));
        let request = |subject: &str| {
            let count = Arc::clone(&count);
            pool.write(subject.to_owned(), move || count.fetch_add(1, Ordering::Relaxed))
        };
        let requests = join_all((0..1000).map(|number| request(["a", "b"][number % 2])));
        let (results, ()) = tokio::join!(requests, async {
            while lock(&pool.waiting).len() < 2 {
                tokio::task::yield_now().await;
            }
            done.send(()).expect("the job is waiting");
        });
        assert_eq!(count.load(Ordering::Relaxed), 2);
        let first = results[0];
        assert!(results.iter().step_by(2).all(|result| *result == first), "{results:?}");
        assert_ne!(results[1], first);
    }

    #[tokio::test]
    async fn a_running_job_is_not_shared_with_later_requests() {
        let pool = RenderPool::new(2);
        let done = occupy(&pool);
        while !lock(&pool.waiting).is_empty() || pool.slots.available_permits() == 2 {
            tokio::task::yield_now().await;
        }
        assert_eq!(pool.write("other".to_owned(), || 7).await, Some(7));
        done.send(()).expect("the job is waiting");
    }

    #[tokio::test]
    async fn a_queued_job_sends_its_opening_and_then_waits_for_a_slot() {
        let pool = RenderPool::new(1);
        let done = occupy(&pool);
        is_occupied(&pool).await;
        let released = Arc::new(AtomicUsize::new(0));
        let seen = Arc::clone(&released);
        let job = pool.submit("a".to_owned(), true, move |opening| {
            opening.send(7);
            seen.load(Ordering::SeqCst)
        });
        assert_eq!(job.opening.await, Some(7));
        assert!(lock(&pool.waiting).is_empty(), "later requests need a newer state");
        released.store(1, Ordering::SeqCst);
        done.send(()).expect("the job is waiting");
        assert_eq!(job.whole.await, Some(1));
    }

    #[tokio::test]
    async fn a_panic_releases_its_slot() {
        let pool = RenderPool::new(1);
        assert_eq!(pool.write("a".to_owned(), || panic!("on purpose")).await, None);
        assert_eq!(pool.write("a".to_owned(), || 1).await, Some(1));
    }
}
