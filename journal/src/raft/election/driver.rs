//! The background task that sends heartbeats, probes a silent leader and starts elections.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use openraft::{Instant as _, ServerState};

use super::timer::Latency;
use super::{current_vote, probe, release_leader};
use crate::raft::idle::{rest_while_alone, wait_for_peers};
use crate::raft::network::{Connection, PeerRequest, PeerResponse};
use crate::raft::run::{JournalContext, RaftInstance};
use crate::runtime;
use crate::types::lease::VOTE_GUARD;
use crate::types::raft::{TypeConfig, Vote};

/// Returns the maximum interval between two checks of the election timer.
fn poll_interval(core: &JournalContext) -> Duration {
    Duration::from_millis(core.config.heartbeat_ms.clamp(40, 150))
}

/// Runs until openraft stops; the supervisor reports why it did.
pub(crate) async fn drive(core: &JournalContext, run: &RaftInstance) {
    tokio::select! {
        biased;
        _ = send_heartbeats(core, run) => {}
        _ = campaign(core, run) => {}
        () = probe_leader(core, run) => {}
    }
}

async fn send_heartbeats(
    core: &JournalContext,
    run: &RaftInstance,
) -> Result<(), Fatal<TypeConfig>> {
    loop {
        if run.raft.is_leader() {
            review_followers(core, run);
            run.raft.trigger().heartbeat().await?;
        }
        runtime::sleep(Duration::from_millis(core.config.heartbeat_ms)).await;
        rest_while_alone(core, run).await;
    }
}

fn review_followers(core: &JournalContext, run: &RaftInstance) {
    let metrics = run.raft.metrics();
    let metrics = metrics.borrow_watched();
    run.lag.sample(&metrics, core.config.quorum_timeout());
    let membership = metrics.membership_config.membership();
    core.network.acknowledgements.confirm(
        metrics.id,
        membership,
        core.config.rpc_timeout(),
        runtime::now(),
    );
}

async fn campaign(core: &JournalContext, run: &RaftInstance) -> Result<(), Fatal<TypeConfig>> {
    let mut vote = current_vote(&run.raft).await?;
    loop {
        rest_while_alone(core, run).await;
        let wait = check_timer(core, run, &mut vote).await?.min(poll_interval(core));
        let before = runtime::now();
        runtime::sleep(wait).await;
        if runtime::elapsed(before) > wait + VOTE_GUARD {
            // This process was paused: heartbeats may be waiting in its sockets.
            runtime::sleep(VOTE_GUARD).await;
        }
    }
}

/// Sends a pre-vote if one is due. Returns the time until the next check.
async fn check_timer(
    core: &JournalContext,
    run: &RaftInstance,
    last_vote: &mut Vote,
) -> Result<Duration, Fatal<TypeConfig>> {
    let node = core.config.node;
    let read = run.raft.with_raft_state(move |state| {
        let voters: Vec<u64> = state.membership_state.effective().voter_ids().collect();
        let may_campaign = voters.contains(&node)
            || state.membership_state.committed().voter_ids().any(|id| id == node);
        (*state.vote_ref(), state.server_state, voters, may_campaign)
    });
    let (vote, state, voters, may_campaign) = read.await?;
    let mut timer = run.server.elections.0.lock().await;
    let now = runtime::now();
    timer.latency = Latency {
        disk: run.replica.store.commit_latency(),
        network: core.network.peers.round_trip(),
    };
    let is_undecided = timer.leader.is_none_or(|it| it.leader_id.term < vote.leader_id.term);
    if std::mem::replace(last_vote, vote) != vote && is_undecided {
        timer.election_started(runtime::jitter(), now);
    }
    // A leader supports itself only while a majority does; afterwards it must be free to vote.
    let acknowledged = run.raft.metrics().borrow_watched().last_quorum_acked;
    let is_supported = acknowledged.is_some_and(|at| at.elapsed() < core.config.quorum_timeout());
    if state == ServerState::Leader && is_supported {
        timer.leader_contact(vote, now);
    }
    let last = run.replica.store.last().map(|mark| mark.log_id());
    let may_vote = core.network.rebuild.may_vote(vote.leader_id.term.saturating_add(1), last);
    if state == ServerState::Leader || !may_campaign || !may_vote {
        return Ok(poll_interval(core));
    }
    let leader = timer.leader.map(|vote| vote.leader_id.voted_for);
    let rank = voters.iter().filter(|id| **id < node && Some(**id) != leader).count();
    let is_alone = voters == [node] && leader.is_none();
    let due = if is_alone { timer.round_end().unwrap_or(now) } else { timer.due(rank as u32) };
    if now < due || current_vote(&run.raft).await? != vote {
        return Ok(due - now);
    }
    if let Some(reason) = timer.campaign(now) {
        let silence = now - timer.contact;
        tracing::info!(
            term = vote.leader_id.term,
            leader,
            ?silence,
            reason,
            "starting an election"
        );
    }
    release_leader(&run.raft, vote).await?;
    run.raft.trigger().elect(true).await?;
    Ok(poll_interval(core))
}

/// Asks a leader that has missed two heartbeats whether it still leads.
async fn probe_leader(core: &JournalContext, run: &RaftInstance) {
    let overdue = Duration::from_millis(core.config.heartbeat_ms) * 5 / 2;
    let limit = Duration::from_millis(core.config.election_ms.0);
    let timer = &run.server.elections.0;
    let mut peer: Option<(Vote, Connection)> = None;
    loop {
        wait_for_peers(run).await;
        runtime::sleep(poll_interval(core)).await;
        let (leader, contact) = {
            let timer = timer.lock().await;
            (timer.leader.filter(|_| !timer.leader_gone), timer.contact)
        };
        let Some(leader) = leader.filter(|_| runtime::elapsed(contact) > overdue) else { continue };
        if peer.as_ref().is_none_or(|(vote, _)| *vote != leader) {
            peer = core.connect(run, leader.leader_id.voted_for).map(|it| (leader, it));
        }
        let Some((_, connection)) = &peer else { continue };
        let request = PeerRequest::PreVote(probe());
        let is_gone = match runtime::timeout(limit, connection.exchange(&request)).await {
            Ok(Ok(PeerResponse::Vote(response))) => response.vote != leader,
            Ok(_) => true,
            Err(_) => false,
        };
        let mut timer = timer.lock().await;
        timer.leader_gone |= is_gone && timer.contact == contact;
    }
}
