//! Forms the quorum, changes its membership through joint consensus and transfers leadership.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, InitializeError, RaftError};
use openraft::metrics::RaftMetrics;
use openraft::raft::ClientWriteResponse;
use openraft::{ChangeMembers, Instant as _, ReadPolicy};

use crate::raft::Raft;
use crate::raft::run::JournalContext;
use crate::raft::status::MemberStatus;
use crate::runtime;
use crate::types::member::Member;
use crate::types::raft::{StoredMembership, TypeConfig};

/// Why a membership change failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// Only the leader changes the quorum.
    #[error("this node is not the leader; the leader is {}", name(.0.as_ref()))]
    NotLeader(Option<(u64, String)>),
    /// This node lost leadership during the change, which the next leader may still commit.
    #[error("this node lost leadership; the change may or may not have been committed")]
    Deposed,
    /// The request is invalid for the current membership.
    #[error("{0}")]
    Invalid(String),
    /// The journal is stopped.
    #[error("the journal is stopped: {0}")]
    Stopped(String),
    /// The change timed out; it may still complete.
    #[error("{0} within {1:?}")]
    TooLate(&'static str, Duration),
}

fn name(leader: Option<&(u64, String)>) -> String {
    leader.map_or("unknown".into(), |(node, address)| format!("node {node} at {address}"))
}

/// How long a change may wait for a new member to catch up, or for a majority.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a transfer of leadership may take.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);
const TRANSFER_POLL: Duration = Duration::from_millis(5);

/// How long a read may wait for a majority.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

type Change = Result<(), ChangeError>;

/// Forms the quorum and waits until its first entry is committed. Every founding member may call this with the same
/// members.
pub(crate) async fn form(raft: &Raft, members: BTreeMap<u64, Member>) -> Change {
    match raft.initialize(members).await {
        Ok(()) => {}
        Err(RaftError::APIError(InitializeError::NotAllowed(_))) => return Ok(()),
        Err(RaftError::APIError(error)) => return Err(ChangeError::Invalid(error.to_string())),
        Err(RaftError::Fatal(error)) => return Err(ChangeError::Stopped(error.to_string())),
    }
    let wait = raft.wait(Some(CHANGE_TIMEOUT));
    let formed = wait.applied_index_at_least(Some(1), "formed").await;
    formed.map(drop).map_err(|_| ChangeError::TooLate("the quorum did not form", CHANGE_TIMEOUT))
}

/// Confirms leadership with a majority, and waits until the read index is applied.
pub(crate) async fn read_index(raft: &Raft) -> Result<u64, ChangeError> {
    let read = raft.ensure_linearizable(ReadPolicy::ReadIndex);
    let read = runtime::timeout(READ_TIMEOUT, read).await;
    match read.map_err(|_| ChangeError::TooLate("no majority responded", READ_TIMEOUT))? {
        Ok(read) => Ok(read.log_id().index),
        Err(RaftError::APIError(_)) => Err(not_leader(raft)),
        Err(RaftError::Fatal(error)) => Err(ChangeError::Stopped(error.to_string())),
    }
}

/// Runs a change, and reports [`ChangeError::Deposed`] if leadership is lost while its outcome is unknown.
pub(crate) async fn settled(raft: &Raft, change: impl Future<Output = Change>) -> Change {
    let led = raft.is_leader();
    change.await.map_err(|error| match error {
        ChangeError::NotLeader(_) if led => ChangeError::Deposed,
        error => error,
    })
}

/// Adds a member: first as a learner, until it has caught up, then as a voter.
pub(crate) async fn add(raft: &Raft, node: u64, member: Member) -> Change {
    add_learner(raft, node, member).await?;
    change(raft, ChangeMembers::AddVoterIds(BTreeSet::from([node]))).await
}

/// Removes a member permanently.
pub(crate) async fn remove(core: &JournalContext, raft: &Raft, node: u64) -> Change {
    let (mut voters, nodes_by_id) = members(raft);
    if !nodes_by_id.contains_key(&node) {
        return Err(ChangeError::Invalid(format!("node {node} is not in the quorum")));
    }
    if !voters.contains(&node) {
        return change(raft, ChangeMembers::RemoveNodes(BTreeSet::from([node]))).await;
    }
    if voters.len() == 1 {
        return Err(ChangeError::Invalid(format!("node {node} is the only voter")));
    }
    voters.remove(&node);
    await_majority(core, raft, &voters).await?;
    change(raft, ChangeMembers::RemoveVoters(BTreeSet::from([node]))).await?;
    remove_former_voter(raft, node).await
}

/// Replaces `old` with `new` in one step, so that the number of voters never changes. May be retried when the outcome
/// is unknown.
pub(crate) async fn replace(
    core: &JournalContext,
    raft: &Raft,
    old: u64,
    new: u64,
    member: Member,
) -> Change {
    let (mut voters, _) = members(raft);
    let is_voter = voters.remove(&old);
    if !is_voter && voters.contains(&new) {
        return remove_former_voter(raft, old).await;
    }
    if !is_voter {
        return Err(ChangeError::Invalid(format!("node {old} is not a voter")));
    }
    add_learner(raft, new, member).await?;
    voters.insert(new);
    await_majority(core, raft, &voters).await?;
    change(raft, ChangeMembers::ReplaceAllVoters(voters)).await?;
    remove_former_voter(raft, old).await
}

/// Records another address of a member.
pub(crate) async fn relocate(raft: &Raft, node: u64, address: String) -> Change {
    let Some(known) = members(raft).1.remove(&node) else {
        return Err(ChangeError::Invalid(format!("node {node} is not in the quorum")));
    };
    let member = Member { address, ..known };
    change(raft, ChangeMembers::SetNodes(BTreeMap::from([(node, member)]))).await
}

/// Removes a former voter, which stays a learner if the leader failed in the middle of a change.
async fn remove_former_voter(raft: &Raft, node: u64) -> Change {
    let (voters, nodes_by_id) = members(raft);
    if voters.contains(&node) || !nodes_by_id.contains_key(&node) {
        return Ok(());
    }
    change(raft, ChangeMembers::RemoveNodes(BTreeSet::from([node]))).await
}

/// Transfers leadership to `node`. A transfer to this node does nothing, since it would only end the term.
pub(crate) async fn transfer(core: &JournalContext, raft: &Raft, node: u64) -> Change {
    let (voters, _) = members(raft);
    if !raft.is_leader() {
        return Err(not_leader(raft));
    }
    if !voters.contains(&node) {
        return Err(ChangeError::Invalid(format!("node {node} is not a voter")));
    }
    if raft.metrics().borrow_watched().id == node {
        return Ok(());
    }
    // openraft rejects writes from here on, so a lagging target would cause an outage.
    await_majority(core, raft, &BTreeSet::from([node])).await?;
    let term = raft.metrics().borrow_watched().current_term;
    core.transfer_term.store(term, Ordering::SeqCst);
    tracing::info!(term, to = node, "transferring leadership on request");
    let requested = raft.trigger().transfer_leader(node).await;
    requested.map_err(|error| ChangeError::Stopped(error.to_string()))?;
    let has_moved = || {
        let leader = raft.metrics().borrow_watched().current_leader;
        leader == Some(node) || core.leader_contact.leader_after(term) == Some(node)
    };
    let deadline = runtime::now() + TRANSFER_TIMEOUT;
    while !has_moved() {
        if runtime::now() >= deadline {
            core.gate.close(term);
            return Err(ChangeError::TooLate("leadership was not transferred", TRANSFER_TIMEOUT));
        }
        runtime::sleep(TRANSFER_POLL).await;
    }
    Ok(())
}

/// Waits until a majority of `voters` has responded and has every entry that was committed before this call.
async fn await_majority(core: &JournalContext, raft: &Raft, voters: &BTreeSet<u64>) -> Change {
    let (requested, committed) = (runtime::now(), raft.metrics().borrow_watched().local_committed);
    let lagging = |metrics: &RaftMetrics<TypeConfig>| -> Vec<u64> {
        let is_current = |node: u64| {
            let matched = metrics.replication.as_ref().and_then(|matched| *matched.get(&node)?);
            matched >= committed
                && has_responded(metrics, node, requested)
                && core
                    .network
                    .acknowledgements
                    .reverted_since(metrics.current_term, node)
                    .is_none()
        };
        voters.iter().copied().filter(|node| *node != metrics.id && !is_current(*node)).collect()
    };
    let is_minority = |nodes: &[u64]| 2 * nodes.len() < voters.len();
    let triggered = raft.trigger().heartbeat().await;
    triggered.map_err(|error| ChangeError::Stopped(error.to_string()))?;
    let wait = raft.wait(Some(READ_TIMEOUT));
    // The checks below report a timeout.
    let _ = wait
        .metrics(
            |metrics| !metrics.state.is_leader() || is_minority(&lagging(metrics)),
            "a majority",
        )
        .await;
    if !raft.is_leader() {
        return Err(not_leader(raft));
    }
    let nodes = lagging(&raft.metrics().borrow_watched());
    if is_minority(&nodes) {
        return Ok(());
    }
    let causes: Vec<_> =
        nodes.iter().map(|node| format!("node {node} is unreachable or behind")).collect();
    Err(ChangeError::Invalid(format!(
        "writes would stop, because {}; retry once `mesolith quorum show` lists it as up to date",
        causes.join(" and ")
    )))
}

/// Returns whether `node` has acknowledged a request that was sent at or after `since`.
fn has_responded(metrics: &RaftMetrics<TypeConfig>, node: u64, since: Instant) -> bool {
    let sent = metrics.heartbeat.as_ref().and_then(|sent| *sent.get(&node)?);
    sent.is_some_and(|at| at.elapsed() <= runtime::elapsed(since))
}

async fn add_learner(raft: &Raft, node: u64, member: Member) -> Change {
    let (_, nodes_by_id) = members(raft);
    match nodes_by_id.get(&node) {
        Some(nodes_by_id) if *nodes_by_id != member => {
            let message = format!("node {node} is already at {}", nodes_by_id.address);
            return Err(ChangeError::Invalid(message));
        }
        _ => {}
    }
    let added = runtime::timeout(CHANGE_TIMEOUT, raft.add_learner(node, member, true)).await;
    let timed_out = ChangeError::TooLate("the new member did not catch up", CHANGE_TIMEOUT);
    change_result(added.map_err(|_| timed_out)?)?;
    await_heartbeat(raft, node).await
}

/// Waits until `node` has acknowledged a heartbeat sent after this call. Once it is a voter its acknowledgements count
/// towards the lease, and openraft rejects all proposals while a majority's last acknowledgement is old. A single
/// leader, which needed no acknowledgements before, would otherwise lose its term at once.
async fn await_heartbeat(raft: &Raft, node: u64) -> Change {
    let requested = runtime::now();
    let triggered = raft.trigger().heartbeat().await;
    triggered.map_err(|error| ChangeError::Stopped(error.to_string()))?;
    let has_acknowledged =
        |metrics: &RaftMetrics<TypeConfig>| has_responded(metrics, node, requested);
    let wait = raft.wait(Some(CHANGE_TIMEOUT));
    let has_acknowledged = wait.metrics(has_acknowledged, "a heartbeat response").await;
    let timed_out = ChangeError::TooLate("the new member did not respond", CHANGE_TIMEOUT);
    has_acknowledged.map(drop).map_err(|_| timed_out)
}

async fn change(raft: &Raft, members: ChangeMembers<u64, Member>) -> Change {
    let changed = raft.change_membership(members, false);
    let changed = runtime::timeout(CHANGE_TIMEOUT, changed).await;
    let timed_out = ChangeError::TooLate("no majority committed the change", CHANGE_TIMEOUT);
    change_result(changed.map_err(|_| timed_out)?)
}

type WriteResult =
    Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>;

fn change_result(written: WriteResult) -> Change {
    match written {
        Ok(_) => Ok(()),
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
            let leader = forward.leader_id.zip(forward.leader_node);
            Err(ChangeError::NotLeader(leader.map(|(node, member)| (node, member.address))))
        }
        Err(RaftError::APIError(error)) => Err(ChangeError::Invalid(error.to_string())),
        Err(RaftError::Fatal(error)) => Err(ChangeError::Stopped(error.to_string())),
    }
}

fn not_leader(raft: &Raft) -> ChangeError {
    let leader = raft.metrics().borrow_watched().current_leader;
    let (_, nodes_by_id) = members(raft);
    ChangeError::NotLeader(leader.and_then(|id| Some((id, nodes_by_id.get(&id)?.address.clone()))))
}

/// Lists all members by node ID.
pub(crate) fn list(membership: &StoredMembership) -> Vec<MemberStatus> {
    let membership = membership.membership();
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    let member = |(node, member): (&u64, &Member)| MemberStatus {
        node: *node,
        address: member.address.clone(),
        incarnation: member.incarnation.clone(),
        voter: voters.contains(node),
        matched: None,
    };
    membership.nodes().map(member).collect()
}

/// Lists the members from openraft's state, because its metrics are empty for a while after startup.
pub(crate) async fn now(raft: &Raft) -> Result<Vec<MemberStatus>, ChangeError> {
    let listed = raft.with_raft_state(|state| list(state.membership_state.effective())).await;
    listed.map_err(|error| ChangeError::Stopped(error.to_string()))
}

/// Returns the voters and all members.
fn members(raft: &Raft) -> (BTreeSet<u64>, BTreeMap<u64, Member>) {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let membership = metrics.membership_config.membership();
    let nodes = membership.nodes().map(|(node, member)| (*node, member.clone())).collect();
    (membership.voter_ids().collect(), nodes)
}
