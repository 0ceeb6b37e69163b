//! Renders large responses with bounded concurrency and coalesces identical requests.
//!
//! The state of a large cluster is megabytes of text, and a thousand dashboards may request it at
//! once. Rendering each response separately would exhaust memory and starve the leader of CPU.
//!
//! A request joins only a job that has not started, so a response is never older than its request.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use tokio::sync::Semaphore;

type Waiting<T> = Shared<BoxFuture<'static, Option<T>>>;

/// Renders responses. Clones share the concurrency limit.
#[derive(Clone)]
pub(crate) struct RenderPool<T> {
    slots: Arc<Semaphore>,
    waiting: Arc<Mutex<HashMap<String, Waiting<T>>>>,
}

impl<T> fmt::Debug for RenderPool<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RenderPool").field("slots", &self.slots).finish_non_exhaustive()
    }
}

impl<T: Clone + Send + Sync + 'static> RenderPool<T> {
    /// Creates a pool that runs `slots` jobs at a time.
    pub(crate) fn new(slots: usize) -> Self {
        Self { slots: Arc::new(Semaphore::new(slots)), waiting: Arc::default() }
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
        let rendered = {
            let mut waiting = lock(&self.waiting);
            let begin = |subject: &String| self.begin(subject.clone(), write);
            waiting.entry(subject).or_insert_with_key(begin).clone()
        };
        rendered.await
    }

    fn begin(&self, subject: String, write: impl FnOnce() -> T + Send + 'static) -> Waiting<T> {
        let (slots, waiting) = (Arc::clone(&self.slots), Arc::clone(&self.waiting));
        let job = tokio::spawn(async move {
            let _slot = slots.acquire_owned().await.ok()?;
            lock(&waiting).remove(&subject);
            tokio::task::spawn_blocking(write).await.ok()
        });
        job.map(|rendered| rendered.ok().flatten()).boxed().shared()
    }
}

/// Ignores poisoning: every change to the map is a single call.
fn lock<T>(
    waiting: &Mutex<HashMap<String, Waiting<T>>>,
) -> MutexGuard<'_, HashMap<String, Waiting<T>>> {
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
    async fn a_panic_releases_its_slot() {
        let pool = RenderPool::new(1);
        assert_eq!(pool.write("a".to_owned(), || panic!("on purpose")).await, None);
        assert_eq!(pool.write("a".to_owned(), || 1).await, Some(1));
    }
}
