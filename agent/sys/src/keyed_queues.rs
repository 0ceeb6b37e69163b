//! Independent concurrency limits, one per key.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Allows `concurrency` holders of a permit per key.
#[derive(Debug)]
pub struct Queues<K> {
    concurrency: usize,
    queues: Mutex<HashMap<K, Weak<Semaphore>>>,
}

impl<K: Eq + Hash> Queues<K> {
    pub fn new(concurrency: usize) -> Self {
        Self { concurrency, queues: Mutex::default() }
    }

    /// Waits for a permit, which is released when dropped.
    pub async fn wait(&self, key: K) -> Option<OwnedSemaphorePermit> {
        let queue = {
            let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
            queues.retain(|_, queue| queue.strong_count() > 0);
            let queue = queues.get(&key).and_then(Weak::upgrade);
            let queue = queue.unwrap_or_else(|| Arc::new(Semaphore::new(self.concurrency)));
            queues.insert(key, Arc::downgrade(&queue));
            queue
        };
        // The semaphore is never closed.
        queue.acquire_owned().await.ok()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn only_the_same_key_waits() {
        let queues = Queues::new(1);
        let first = queues.wait("a").await;
        assert!(queues.wait("a").now_or_never().is_none());
        assert!(queues.wait("b").now_or_never().is_some());
        drop(first);
        assert!(queues.wait("a").now_or_never().is_some());
    }
}
