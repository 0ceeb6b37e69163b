//! Independent concurrency limits, one per key.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// See the module. From each of them so many go on at the same time.
#[derive(Debug)]
pub struct Queues<K> {
    at_once: usize,
    queues: Mutex<HashMap<K, Weak<Semaphore>>>,
}

impl<K: Eq + Hash> Queues<K> {
    pub fn new(at_once: usize) -> Self {
        Self { at_once, queues: Mutex::default() }
    }

    /// Waits for a turn, which lasts until it is dropped.
    pub async fn wait(&self, key: K) -> Option<OwnedSemaphorePermit> {
        let queue = {
            let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
            queues.retain(|_, queue| queue.strong_count() > 0);
            let queue = queues.get(&key).and_then(Weak::upgrade);
            let queue = queue.unwrap_or_else(|| Arc::new(Semaphore::new(self.at_once)));
            queues.insert(key, Arc::downgrade(&queue));
            queue
        };
        // Nobody closes it.
        queue.acquire_owned().await.ok()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn only_who_has_the_same_key_waits() {
        let queues = Queues::new(1);
        let first = queues.wait("a").await;
        assert!(queues.wait("a").now_or_never().is_none());
        assert!(queues.wait("b").now_or_never().is_some());
        drop(first);
        assert!(queues.wait("a").now_or_never().is_some());
    }
}
