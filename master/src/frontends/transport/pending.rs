//! Limits the connections that have not sent an admitted request yet. Each holds buffers, and the open-file limit can
//! be far above what fits into memory.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio_util::sync::CancellationToken;

/// One pending connection is allowed for this many bytes of the budget.
const CONNECTION_BYTES: usize = 64 << 10;
/// A connection is not closed before this age, so that a burst of reconnecting agents is delayed and not dropped.
const MIN_AGE: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

type Open = Arc<Mutex<BTreeMap<u64, (Instant, CancellationToken)>>>;

/// The pending connections of one listener, oldest first.
#[derive(Debug)]
pub(crate) struct PendingConnections {
    limit: usize,
    accepted: u64,
    open: Open,
}

/// Counts a connection as pending until it is dropped.
#[derive(Debug)]
pub(crate) struct Pending(Open, u64);

impl PendingConnections {
    pub(crate) fn new(budget_bytes: usize) -> Self {
        Self { limit: (budget_bytes / CONNECTION_BYTES).max(1), accepted: 0, open: Open::default() }
    }

    /// Adds a connection that `close` ends. At the limit, closes the oldest first.
    pub(crate) async fn add(&mut self, close: CancellationToken) -> Pending {
        while !self.free_a_slot() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.accepted += 1;
        lock(&self.open).insert(self.accepted, (Instant::now(), close));
        Pending(self.open.clone(), self.accepted)
    }

    fn free_a_slot(&self) -> bool {
        let mut open = lock(&self.open);
        if open.len() < self.limit {
            return true;
        }
        let oldest = open.first_entry().filter(|it| it.get().0.elapsed() >= MIN_AGE);
        let Some(oldest) = oldest else { return false };
        oldest.remove().1.cancel();
        true
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        lock(&self.0).remove(&self.1);
    }
}

fn lock(open: &Open) -> MutexGuard<'_, BTreeMap<u64, (Instant, CancellationToken)>> {
    open.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_oldest_pending_connection_is_closed_at_the_limit() {
        let mut connections = PendingConnections::new(2 * CONNECTION_BYTES);
        let tokens = [(); 4].map(|()| CancellationToken::new());
        drop(connections.add(tokens[0].clone()).await);
        let mut pending = Vec::new();
        for token in &tokens[1..] {
            pending.push(connections.add(token.clone()).await);
        }
        assert_eq!(tokens.map(|it| it.is_cancelled()), [false, true, false, false]);
        assert_eq!(lock(&connections.open).len(), pending.len() - 1);
    }
}
