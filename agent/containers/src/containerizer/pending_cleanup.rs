//! Tracks terminated containers whose isolator cleanup is unfinished. Their termination is already reported, so a new
//! launch may have to wait for a resource that a plugin still holds.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// Maximum wait after a termination. A hung cleanup must not block all later launches.
const LIMIT: Duration = Duration::from_secs(60);

/// Termination times by container id.
#[derive(Debug, Default)]
pub(super) struct PendingCleanups(watch::Sender<BTreeMap<String, Instant>>);

impl PendingCleanups {
    pub(super) fn add(&self, container_id: &str) {
        self.0.send_modify(|all| _ = all.insert(container_id.to_owned(), Instant::now()));
    }

    pub(super) fn remove(&self, container_id: &str) {
        self.0.send_modify(|all| _ = all.remove(container_id));
    }

    /// Waits for the cleanups that are pending now.
    pub(crate) async fn gone(&self) {
        let mut all = self.0.subscribe();
        let now = all.borrow().clone();
        for (id, ended) in now {
            let _ = timeout_at(ended + LIMIT, all.wait_for(|all| !all.contains_key(&id))).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn only_earlier_cleanups_are_awaited() {
        let pending = PendingCleanups::default();
        pending.add("earlier");
        let mut gone = pin!(pending.gone());
        assert!(gone.as_mut().now_or_never().is_none());
        pending.add("later");
        pending.remove("earlier");
        assert!(gone.now_or_never().is_some());
    }

    #[tokio::test]
    async fn a_hung_cleanup_times_out() {
        let long_ago = Instant::now() - LIMIT;
        PendingCleanups(watch::Sender::new([("hangs".to_owned(), long_ago)].into())).gone().await;
    }
}
