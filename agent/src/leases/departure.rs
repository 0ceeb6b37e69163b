//! Announces that the host is shutting down, so that its services wait for its return instead of failing over.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::{Leases, lock};

/// It covers an election, because the leader may stop with this host.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Leases {
    /// Returns once the agent may exit.
    pub(crate) async fn announce_shutdown(&self) {
        if lock(&self.keeper).is_idle() {
            return;
        }
        tracing::info!("the host is shutting down; suspending the failover of its services");
        lock(&self.keeper).leave();
        self.announced.notify_one();
        self.changed.notify_one();
        let confirmation = async {
            while !self.may_exit() {
                sleep(POLL_INTERVAL).await;
            }
        };
        if timeout(CONFIRMATION_TIMEOUT, confirmation).await.is_err() {
            tracing::warn!("no leader has confirmed the shutdown; only successors may know of it");
        }
    }

    /// Returns whether the departure is recorded, and the shims give the containers their whole grace periods.
    fn may_exit(&self) -> bool {
        let keeper = lock(&self.keeper).clone();
        let mut deadlines = keeper.deadlines().iter();
        keeper.has_left()
            && deadlines.all(|(name, end_ms)| self.file(name).deadline_ms() == *end_ms)
    }
}
