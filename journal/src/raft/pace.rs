//! Decides when a leader's next heartbeat is due. See `docs/internals/decisions/raft.md#idle-quorum`.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::ServerState;
use tokio::sync::Notify;

use crate::raft::server_watch::ServerWatch;
use crate::runtime;
use crate::types::raft::Vote;

/// How long a leader holds a watch. It bounds how long a follower that has lost power counts as watching.
pub(crate) const WATCH_DURATION: Duration = Duration::from_secs(10);

/// The followers' watches and the demand for heartbeats. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct HeartbeatPace(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// The follower of each open watch.
    watchers: Mutex<Vec<u64>>,
    demand: Notify,
}

/// Counts a follower as watching until its request ends or is cancelled.
struct OpenWatch<'a> {
    pace: &'a HeartbeatPace,
    follower: u64,
}

impl HeartbeatPace {
    /// Handles a watch. Returns `false` as soon as this member does not lead with `vote`, or else `true` after
    /// [`WATCH_DURATION`].
    pub(crate) async fn hold_watch(&self, watch: &ServerWatch, follower: u64, vote: Vote) -> bool {
        let mut server = watch.subscribe();
        let deposed = async {
            loop {
                let leads = {
                    let now = server.current();
                    now.state == ServerState::Leader && now.vote == vote
                };
                if !leads || server.changed().await.is_err() {
                    return;
                }
            }
        };
        self.watchers().push(follower);
        let _open = OpenWatch { pace: self, follower };
        runtime::timeout(WATCH_DURATION, deposed).await.is_err()
    }

    /// Returns whether all `followers` would detect this leader's exit without heartbeats.
    pub(crate) fn is_watched_by(&self, mut followers: impl Iterator<Item = u64>) -> bool {
        let watchers = self.watchers();
        followers.all(|node| watchers.contains(&node))
    }

    /// Requests the next heartbeat at the short interval.
    pub(crate) fn demand(&self) {
        self.0.demand.notify_one();
    }

    /// Waits for a [`demand`](Self::demand) since the previous call.
    pub(crate) async fn demanded(&self) {
        self.0.demand.notified().await;
    }

    fn watchers(&self) -> MutexGuard<'_, Vec<u64>> {
        self.0.watchers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for OpenWatch<'_> {
    fn drop(&mut self) {
        let mut watchers = self.pace.watchers();
        if let Some(position) = watchers.iter().position(|node| *node == self.follower) {
            watchers.swap_remove(position);
        }
        self.pace.demand();
    }
}
