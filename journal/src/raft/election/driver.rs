//! The background task that sends heartbeats, monitors the leader and starts elections.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use openraft::{Instant as _, ServerState};

use super::monitor::monitor_leaders;
use super::timer::Latency;
use super::{current_vote, release_leader};
use crate::raft::idle::rest_while_alone;
use crate::raft::run::{JournalContext, RaftInstance};
use crate::runtime;
use crate::types::lease::VOTE_GUARD;
use crate::types::raft::{TypeConfig, Vote};

/// Runs until openraft stops; the supervisor reports why it did.
pub(crate) async fn drive(core: &JournalContext, run: &RaftInstance) {
    tokio::select! {
        biased;
        _ = send_heartbeats(core, run) => {}
        _ = campaign(core, run) => {}
        () = monitor_leaders(&core.config, &core.network, &run.server.watch, &run.server.elections) => {}
    }
}

async fn send_heartbeats(
    core: &JournalContext,
    run: &RaftInstance,
) -> Result<(), Fatal<TypeConfig>> {
    let (pace, mut server) = (&run.server.pace, run.server.watch.subscribe());
    loop {
        if server.current().state != ServerState::Leader {
            server.changed().await?;
            continue;
        }
        review_followers(core, run);
        run.raft.trigger().heartbeat().await?;
        let earliest = runtime::now() + Duration::from_millis(core.config.heartbeat_ms);
        rest_while_alone(core, run).await;
        if is_watched(core, run) {
            tokio::select! {
                biased;
                () = pace.demanded() => {}
                _ = server.changed() => {}
                () = runtime::sleep(core.config.idle_heartbeat()) => {}
            }
        }
        let remaining = earliest.saturating_duration_since(runtime::now());
        if !remaining.is_zero() {
            runtime::sleep(remaining).await;
        }
    }
}

/// Returns whether all other members watch this leader.
fn is_watched(core: &JournalContext, run: &RaftInstance) -> bool {
    let membership = run.server.watch.current().membership_config;
    let members = membership.nodes().map(|(node, _)| *node);
    run.server.pace.is_watched_by(members.filter(|node| *node != core.config.node))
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
    let mut server = run.server.watch.subscribe();
    loop {
        let wait = check_timer(core, run, &mut vote).await?;
        let before = runtime::now();
        tokio::select! {
            biased;
            () = run.server.elections.leader_lost.notified() => {}
            changed = server.changed() => changed?,
            () = runtime::sleep(wait) => {}
        }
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
    let mut timer = run.server.elections.timer.lock().await;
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
    let interval = timer.rest(now).unwrap_or_else(|| core.config.poll_interval());
    if state == ServerState::Leader || !may_campaign || !may_vote {
        return Ok(interval);
    }
    let leader = timer.leader.map(|vote| vote.leader_id.voted_for);
    let rank = voters.iter().filter(|id| **id < node && Some(**id) != leader).count();
    let is_alone = voters == [node] && leader.is_none();
    let due = if is_alone { timer.round_end().unwrap_or(now) } else { timer.due(rank as u32) };
    if now < due || current_vote(&run.raft).await? != vote {
        return Ok(interval.min(due - now));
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
    Ok(core.config.poll_interval())
}
