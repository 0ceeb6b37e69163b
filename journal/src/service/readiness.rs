//! Checks whether the quorum can commit a proposal, as seen from one member.

use std::time::{Duration, Instant};

use tokio::sync::Mutex;

use crate::raft::leadership::Leadership;
use crate::raft::network::{PeerRequest, PeerResponse};
use crate::raft::run::{JournalContext, RaftInstance};
use crate::runtime;
use crate::storage::space::DiskSpace;

/// How long a result is reused, which bounds the traffic that checks cause between members.
const MAX_AGE: Duration = Duration::from_millis(100);

type Readiness = Result<(), String>;

#[derive(Default)]
pub(super) struct ReadinessCheck(Mutex<Option<(Instant, Readiness)>>);

impl ReadinessCheck {
    pub(super) async fn run(
        &self,
        core: &JournalContext,
        run: &RaftInstance,
        leadership: Leadership,
    ) -> Readiness {
        let mut latest = self.0.lock().await;
        if let Some((_, result)) = latest.as_ref().filter(|(at, _)| runtime::elapsed(*at) < MAX_AGE)
        {
            return result.clone();
        }
        let limit = core.config.quorum_timeout();
        let result = runtime::timeout(limit, check(core, run, leadership)).await;
        let result =
            result.unwrap_or_else(|_| Err(format!("no majority responded within {limit:?}")));
        *latest = Some((runtime::now(), result.clone()));
        result
    }
}

async fn check(core: &JournalContext, run: &RaftInstance, leadership: Leadership) -> Readiness {
    if DiskSpace::of(core.dir()).is_ok_and(DiskSpace::is_full) {
        return Err("the journal's disk is full".into());
    }
    if core.network.rebuild.is_pending() {
        return Err("this member was reverted, and is not rebuilt yet".into());
    }
    let pending = run.replica.store.write_pending_for();
    if pending > core.config.quorum_timeout() {
        let seconds = pending.as_secs();
        return Err(format!("the journal's disk has not completed a write for {seconds} s"));
    }
    let leader = match leadership {
        Leadership::Leader { .. } => return run.server.can_commit().await,
        Leadership::Follower { leader: (node, _) } => core.connect(run, node),
        Leadership::Electing => None,
        Leadership::Stopped(reason) => return Err(reason),
    };
    // Heartbeats alone prove nothing: a leader without a majority still sends them.
    match leader.ok_or("no leader is elected")?.exchange(&PeerRequest::Ready).await {
        Ok(PeerResponse::Ready(result)) => result,
        Ok(PeerResponse::Refused(cause)) => Err(format!("the leader is not ready: {cause}")),
        Ok(_) => Err("the leader sent an unexpected response".into()),
        Err(error) => Err(format!("cannot reach the leader: {error}")),
    }
}
