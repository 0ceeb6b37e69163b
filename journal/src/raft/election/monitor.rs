//! Detects that the leader has exited or stepped down, before the election timeout.

use std::time::Duration;

use super::{Elections, probe};
use crate::raft::network::{Connection, Network, PeerRequest, PeerResponse};
use crate::raft::pace::WATCH_DURATION;
use crate::raft::server_watch::ServerWatch;
use crate::runtime;
use crate::types::config::Config;
use crate::types::raft::Vote;

/// The delay after a watch that failed or was rejected.
const WATCH_RETRY: Duration = Duration::from_secs(1);

/// Monitors each leader that this member follows. Runs until openraft stops.
pub(super) async fn monitor_leaders(
    config: &Config,
    network: &Network,
    watch: &ServerWatch,
    elections: &Elections,
) {
    let mut server = watch.subscribe();
    loop {
        let monitor = {
            let now = server.current();
            let (leader, node) = (now.vote, now.vote.leader_id.voted_for);
            let member = now.membership_config.membership().get_node(&node);
            member.filter(|_| leader.committed && node != config.node).map(|member| Monitor {
                config,
                elections,
                leader,
                connection: network.connect(node, member),
            })
        };
        let changed = match monitor {
            Some(monitor) => tokio::select! {
                biased;
                changed = server.changed() => changed,
                () = monitor.run() => Ok(()),
            },
            None => server.changed().await,
        };
        if changed.is_err() {
            return;
        }
    }
}

struct Monitor<'a> {
    config: &'a Config,
    elections: &'a Elections,
    leader: Vote,
    connection: Connection,
}

impl Monitor<'_> {
    /// Keeps a watch open at the leader. Without one, the leader sends heartbeats at the short interval.
    async fn run(&self) {
        let missed = Duration::from_millis(self.config.heartbeat_ms) * 3 / 2;
        let watch = PeerRequest::Watch { follower: self.config.node, leader: self.leader };
        loop {
            let limit = WATCH_DURATION + self.config.quorum_timeout();
            let still_leads = tokio::select! {
                biased;
                response = self.connection.ask(&watch, limit) => matches!(response, Ok(PeerResponse::Leads(true))),
                () = self.probe_after_silence(self.config.idle_heartbeat() + missed) => false,
            };
            if !still_leads {
                // A broken connection alone is no evidence: the probe opens another.
                self.probe().await;
                let silence = Duration::from_millis(self.config.heartbeat_ms) + missed;
                let _ = runtime::timeout(WATCH_RETRY, self.probe_after_silence(silence)).await;
            }
        }
    }

    /// Probes the leader whenever it has been silent for `silence`. Never returns.
    async fn probe_after_silence(&self, silence: Duration) {
        loop {
            let (due, is_gone) = {
                let timer = self.elections.timer.lock().await;
                (timer.contact + silence, timer.leader_gone)
            };
            if !is_gone && runtime::now() >= due {
                self.probe().await;
            }
            let remaining = due.saturating_duration_since(runtime::now());
            runtime::sleep(remaining.max(self.config.poll_interval())).await;
        }
    }

    /// Asks the leader whether it still leads. A leader that does not respond may only be slow.
    async fn probe(&self) {
        let contact = self.elections.timer.lock().await.contact;
        let limit = Duration::from_millis(self.config.election_ms.0);
        let request = PeerRequest::PreVote(probe());
        let is_gone = match runtime::timeout(limit, self.connection.exchange(&request)).await {
            Ok(Ok(PeerResponse::Vote(response))) => response.vote != self.leader,
            Ok(_) => true,
            Err(_) => false,
        };
        let mut timer = self.elections.timer.lock().await;
        if is_gone && timer.leader == Some(self.leader) && timer.contact == contact {
            timer.leader_lost(runtime::now());
            self.elections.leader_lost.notify_one();
        }
    }
}
