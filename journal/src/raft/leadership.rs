//! Derives the current leader and this node's leases from openraft's metrics, and logs every change.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftMetrics;
use openraft::{Instant as _, ReadPolicy, ServerState};
use tokio::sync::watch;

use crate::raft::Raft;
use crate::raft::idle::rest_while_alone;
use crate::raft::role::MemberRole;
use crate::raft::run::{JournalContext, RaftInstance};
use crate::runtime;
use crate::types::error::Report;

use crate::types::lease::{Lease, READ_LEASE};
use crate::types::raft::TypeConfig;

/// Delay before an unconfirmed leader asks its quorum again.
const CONFIRM_RETRY: Duration = Duration::from_millis(5);

/// The current leader, as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Leadership {
    /// This node leads in `term` and may propose: the term's first entry is applied, and a majority has confirmed the
    /// leadership since.
    Leader {
        /// The term to pass with proposals.
        term: u64,
    },
    /// Another node leads.
    Follower {
        /// The leader's node ID and address.
        leader: (u64, String),
    },
    /// No leader is known: an election is in progress, or no majority is reachable.
    Electing,
    /// The journal is stopped, for the given reason.
    Stopped(String),
}

/// Why a Raft instance ended.
pub(crate) enum ExitReason {
    /// openraft stopped, for the given reason.
    Failed(String),
    /// This node led in a term that accepts no more proposals.
    TermOver,
}

/// Publishes leadership changes until the Raft instance ends. `role` is the role that was logged last.
pub(crate) async fn watch(
    core: &JournalContext,
    run: &RaftInstance,
    publisher: &LeadershipPublisher,
    role: &mut MemberRole,
) -> ExitReason {
    let (mut metrics, mut closed) = (run.raft.metrics(), core.gate.watch());
    let mut server = run.server.watch.subscribe();
    loop {
        let now = metrics.borrow_watched().clone();
        if let Err(reason) = &now.running_state {
            return ExitReason::Failed(Report(reason).to_string());
        }
        if let Some(reason) = core.superseded.borrow().clone() {
            return ExitReason::Failed(reason);
        }
        if now.state == ServerState::Leader && core.gate.is_closed(now.current_term) {
            return ExitReason::TermOver;
        }
        let current_role = role.next(now.id, &now.membership_config);
        if current_role != *role {
            *role = current_role;
            role.log(now.id);
        }
        let observed = async {
            if let Some(leader) = unpersisted_leader(core, &now) {
                (Leadership::Follower { leader }, "another member was elected")
            } else if now.state == ServerState::Leader {
                as_leader(core, run, &now, publisher).await
            } else {
                as_follower(core, run, &now).await
            }
        };
        tokio::select! {
            biased;
            (leadership, reason) = observed => publisher.publish(leadership, reason),
            _ = closed.changed() => continue,
        }
        // Every entry changes the metrics several times. While a leader is known, only votes and membership matter.
        let is_stable = *publisher.leadership.borrow() != Leadership::Electing;
        let change = async {
            if is_stable {
                let _ = server.changed().await;
            } else if now.state == ServerState::Leader {
                // During a transfer a confirmation fails at once, and the attempt itself changes the metrics.
                runtime::sleep(CONFIRM_RETRY).await;
            }
            metrics.changed().await
        };
        // Silence does not change the metrics, so it has to be polled for.
        let poll = async {
            if is_stable {
                rest_while_alone(core, run).await;
                runtime::sleep(core.config.idle_heartbeat()).await;
            } else {
                runtime::sleep(Duration::from_millis(core.config.heartbeat_ms)).await;
            }
        };
        tokio::select! {
            biased;
            () = poll => {}
            _ = closed.changed() => {}
            changed = change => if changed.is_err() {
                return ExitReason::Failed("openraft terminated".into());
            }
        }
    }
}

/// Publishes the current leader and this node's lease.
pub(crate) struct LeadershipPublisher {
    pub(crate) leadership: watch::Sender<Leadership>,
    pub(crate) lease: Lease,
}

impl LeadershipPublisher {
    /// Publishes `leadership`, and logs `reason` if it changed.
    pub(crate) fn publish(&self, leadership: Leadership, reason: &str) {
        if !matches!(leadership, Leadership::Leader { .. }) {
            self.lease.end();
        }
        if *self.leadership.borrow() == leadership {
            return;
        }
        match (self.leadership.send_replace(leadership.clone()), leadership) {
            (_, Leadership::Leader { term }) => tracing::info!(term, reason, "gained leadership"),
            (Leadership::Leader { term }, _) => tracing::info!(term, reason, "lost leadership"),
            (_, Leadership::Follower { leader: (node, address) }) => {
                tracing::info!(node, address, "following the leader");
            }
            _ => tracing::info!(reason, "no leader is known"),
        }
    }
}

/// Returns this leader's successor, if openraft has not finished recording the new term.
fn unpersisted_leader(
    core: &JournalContext,
    now: &RaftMetrics<TypeConfig>,
) -> Option<(u64, String)> {
    let node = core
        .leader_contact
        .leader_after(now.current_term)
        .filter(|_| now.state == ServerState::Leader)?;
    Some((node, now.membership_config.membership().get_node(&node)?.address.clone()))
}

async fn as_leader(
    core: &JournalContext,
    run: &RaftInstance,
    now: &RaftMetrics<TypeConfig>,
    publisher: &LeadershipPublisher,
) -> (Leadership, &'static str) {
    let membership = &now.membership_config;
    if !membership.voter_ids().any(|id| id == now.id) && *membership.log_id() <= now.last_applied {
        return (Leadership::Electing, "this member was removed from the quorum");
    }
    let leader = Leadership::Leader { term: now.current_term };
    let is_published = *publisher.leadership.borrow() == leader;
    let is_alone = membership.voter_ids().all(|id| id == now.id);
    let limit = core.config.quorum_timeout() + 6 * run.replica.store.commit_latency();
    let checked = runtime::now();
    let confirmed = match now.last_quorum_acked.map(|at| at.elapsed()) {
        _ if is_published && is_alone => Some(checked),
        Some(age) if is_published => checked.checked_sub(age).filter(|_| age < limit),
        _ => confirm(&run.raft, limit).await,
    };
    let Some(at) = confirmed else {
        return (Leadership::Electing, "no majority acknowledged a heartbeat in time");
    };
    publisher.lease.renew(at, if is_alone { Duration::MAX } else { limit });
    (leader, "confirmed by a majority")
}

async fn as_follower(
    core: &JournalContext,
    run: &RaftInstance,
    now: &RaftMetrics<TypeConfig>,
) -> (Leadership, &'static str) {
    let membership = now.membership_config.membership();
    let leader = now.current_leader.and_then(|id| Some((id, membership.get_node(&id)?)));
    let Some((id, member)) = leader.filter(|(id, _)| *id != now.id) else {
        return (Leadership::Electing, "an election for a higher term has started");
    };
    // openraft keeps naming a dead leader until another is elected.
    if core.leader_contact.is_recent() || run.server.elections.has_leader().await {
        (
            Leadership::Follower { leader: (id, member.address.clone()) },
            "another member was elected",
        )
    } else {
        (Leadership::Electing, "the leader sends no heartbeats")
    }
}

/// Waits for a majority's acknowledgement and for this term's first entry to be applied. Returns when the request was
/// sent.
async fn confirm(raft: &Raft, limit: Duration) -> Option<Instant> {
    let sent = runtime::now();
    let read = raft.ensure_linearizable(ReadPolicy::ReadIndex);
    matches!(runtime::timeout(limit, read).await, Ok(Ok(_))).then_some(sent)
}

/// Returns whether a majority has acknowledged requests that were sent less than the read lease before `at`.
///
/// openraft matches responses to requests by log index, so it can credit a response to a later request without entries,
/// which the follower may never receive. Its own lease can therefore last too long.
pub(crate) fn is_acknowledged(core: &JournalContext, raft: &Raft, at: Instant) -> bool {
    let metrics = raft.metrics();
    let now = metrics.borrow_watched();
    let configs = now.membership_config.membership().get_joint_config();
    configs.iter().all(|voters| core.network.peers.grants_lease(now.id, voters, at))
        || runtime::planted("StaleReads")
}

/// Returns whether no other member can have been elected leader yet.
pub(crate) fn holds_read_lease(core: &JournalContext, raft: &Raft) -> bool {
    let metrics = raft.metrics();
    let now = metrics.borrow_watched();
    let voters = || now.membership_config.voter_ids();
    let is_fresh = now.last_quorum_acked.is_some_and(|at| at.elapsed() < READ_LEASE)
        || runtime::planted("StaleReads");
    // A leader that removes itself transfers its leadership, too.
    let is_leaving = core.transfer_term.load(Ordering::SeqCst) == now.current_term
        || voters().all(|id| id != now.id);
    now.state == ServerState::Leader && !is_leaving && (is_fresh || voters().count() == 1)
}
