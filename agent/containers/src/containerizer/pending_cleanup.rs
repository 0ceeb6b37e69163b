//! Tracks terminated containers whose isolator cleanup is unfinished. Their termination is already reported, so a new
//! launch may have to wait for a resource that a plugin still holds.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long after its end one is waited for. What hangs must not hold up all launches to come.
const LIMIT: Duration = Duration::from_secs(60);

/// When each has ended, by their ids.
#[derive(Debug, Default)]
pub(super) struct PendingCleanups(watch::Sender<BTreeMap<String, Instant>>);

impl PendingCleanups {
    pub(super) fn add(&self, container_id: &str) {
        self.0.send_modify(|all| _ = all.insert(container_id.to_owned(), Instant::now()));
    }

    pub(super) fn remove(&self, container_id: &str) {
        self.0.send_modify(|all| _ = all.remove(container_id));
    }

    /// Waits for those that there are now.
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
    async fn only_those_are_waited_for_that_were_there_before() {
        let leftovers = PendingCleanups::default();
        leftovers.add("earlier");
        let mut gone = pin!(leftovers.gone());
        assert!(gone.as_mut().now_or_never().is_none());
        leftovers.add("later");
        leftovers.remove("earlier");
        assert!(gone.now_or_never().is_some());
    }

    #[tokio::test]
    async fn one_that_hangs_is_not_waited_for() {
        let long_ago = Instant::now() - LIMIT;
        PendingCleanups(watch::Sender::new([("hangs".to_owned(), long_ago)].into())).gone().await;
    }
}
