//! Slows the timers of a leader without peers, which has no heartbeat to send and no silence to detect.

use std::time::Duration;

use openraft::ServerState;

use crate::raft::run::{JournalContext, RaftInstance};
use crate::runtime;

/// Waits while this node leads and is the only member.
async fn wait_for_peers(run: &RaftInstance) {
    let mut server = run.server.watch.subscribe();
    loop {
        let is_alone = {
            let now = server.current();
            now.state == ServerState::Leader && now.membership_config.nodes().count() == 1
        };
        if !is_alone || server.changed().await.is_err() {
            return;
        }
    }
}

/// Like [`wait_for_peers`], but returns well before the leader's support for itself expires.
pub(crate) async fn rest_while_alone(core: &JournalContext, run: &RaftInstance) {
    let limit = Duration::from_millis(core.config.election_ms.0 / 2);
    // The delay is created only if it is needed.
    tokio::select! {
        biased;
        () = wait_for_peers(run) => {}
        () = async { runtime::sleep(limit).await } => {}
    }
}
