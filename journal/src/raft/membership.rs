//! Forms the quorum, changes its membership through joint consensus and transfers leadership.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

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

/// Why the quorum was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// Only the leader changes the quorum.
    #[error("this node is not the leader; the leader is {}", name(.0.as_ref()))]
    NotLeader(Option<(u64, String)>),
    /// It led when it was asked, and no more when the change was made: the next leader may have it.
    #[error("this node lost leadership; the change may or may not have been committed")]
    Deposed,
    /// The request makes no sense for the quorum as it is.
    #[error("{0}")]
    Invalid(String),
    /// The journal does not run.
    #[error("the journal is stopped: {0}")]
    Stopped(String),
    /// Not done within the time; it may still happen.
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

/// How long a read may wait for a majority.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

type Change = Result<(), ChangeError>;

/// Forms the quorum. Every founding member may call it with the same members; it is done when the
/// first entry is committed.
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

/// Asks a quorum whether this node leads, and waits until it has applied what it may read.
pub(crate) async fn read_index(raft: &Raft) -> Result<u64, ChangeError> {
    let read = raft.ensure_linearizable(ReadPolicy::ReadIndex);
    let read = runtime::timeout(READ_TIMEOUT, read).await;
    match read.map_err(|_| ChangeError::TooLate("no majority responded", READ_TIMEOUT))? {
        Ok(read) => Ok(read.log_id().index),
        Err(RaftError::APIError(_)) => Err(not_leader(raft)),
        Err(RaftError::Fatal(error)) => Err(ChangeError::Stopped(error.to_string())),
    }
}

/// Carries out a change, and owns up to it if it is not known what became of that.
pub(crate) async fn settled(raft: &Raft, change: impl Future<Output = Change>) -> Change {
    let led = raft.is_leader();
    change.await.map_err(|error| match error {
        ChangeError::NotLeader(_) if led => ChangeError::Deposed,
        error => error,
    })
}

/// Adds a member: first as a learner, until it has caught up, then as a voter.
pub(crate) async fn add(raft: &Raft, node: u64, member: Member) -> Change {
    learn(raft, node, member).await?;
    change(raft, ChangeMembers::AddVoterIds(BTreeSet::from([node]))).await
}

/// Removes a member for good.
pub(crate) async fn remove(raft: &Raft, node: u64) -> Change {
    let (voters, known) = members(raft);
    if !known.contains_key(&node) {
        return Err(ChangeError::Invalid(format!("node {node} is not in the quorum")));
    }
    if !voters.contains(&node) {
        return change(raft, ChangeMembers::RemoveNodes(BTreeSet::from([node]))).await;
    }
    if voters.len() == 1 {
        return Err(ChangeError::Invalid(format!("node {node} is the only voter")));
    }
    change(raft, ChangeMembers::RemoveVoters(BTreeSet::from([node]))).await?;
    forget(raft, node).await
}

/// Puts `new` into the place of `old`, in one step, so that the number of voters never changes. May be asked for
/// again when it is not known what became of it.
pub(crate) async fn replace(raft: &Raft, old: u64, new: u64, member: Member) -> Change {
    let (mut voters, _) = members(raft);
    let is_in = voters.remove(&old);
    if !is_in && voters.contains(&new) {
        return forget(raft, old).await;
    }
    if !is_in {
        return Err(ChangeError::Invalid(format!("node {old} is not a voter")));
    }
    learn(raft, new, member).await?;
    voters.insert(new);
    change(raft, ChangeMembers::ReplaceAllVoters(voters)).await?;
    forget(raft, old).await
}

/// Who no longer votes is no learner either. It stays one when the leader that began the change was lost halfway.
async fn forget(raft: &Raft, node: u64) -> Change {
    let (voters, known) = members(raft);
    if voters.contains(&node) || !known.contains_key(&node) {
        return Ok(());
    }
    change(raft, ChangeMembers::RemoveNodes(BTreeSet::from([node]))).await
}

/// Hands leadership to `node`. To hand it to oneself would end the term for nothing.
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
    // openraft rejects writes from here on, so an unreachable target would cause an outage.
    if !matches!(runtime::timeout(READ_TIMEOUT, await_heartbeat(raft, node)).await, Ok(Ok(()))) {
        return Err(ChangeError::Invalid(format!("node {node} is unreachable")));
    }
    let term = raft.metrics().borrow_watched().current_term;
    core.transfer_term.store(term, Ordering::SeqCst);
    tracing::info!(term, to = node, "transferring leadership on request");
    let asked = raft.trigger().transfer_leader(node).await;
    asked.map_err(|error| ChangeError::Stopped(error.to_string()))?;
    let wait = raft.wait(Some(TRANSFER_TIMEOUT));
    let moved = wait.metrics(|metrics| metrics.current_leader == Some(node), "transfer").await;
    if moved.is_err() {
        core.gate.close(term);
    }
    moved
        .map(drop)
        .map_err(|_| ChangeError::TooLate("leadership was not transferred", TRANSFER_TIMEOUT))
}

async fn learn(raft: &Raft, node: u64, member: Member) -> Change {
    let (_, known) = members(raft);
    match known.get(&node) {
        Some(known) if *known != member => {
            let what = format!("node {node} is already at {}", known.address);
            return Err(ChangeError::Invalid(what));
        }
        _ => {}
    }
    let added = runtime::timeout(CHANGE_TIMEOUT, raft.add_learner(node, member, true)).await;
    let late = ChangeError::TooLate("the new member did not catch up", CHANGE_TIMEOUT);
    answer(added.map_err(|_| late)?)?;
    await_heartbeat(raft, node).await
}

/// Waits until a learner has answered a heartbeat sent from now on. As soon as it votes its word
/// counts for the lease, and openraft refuses all proposals while a quorum's last word is old: a lone
/// leader, which needed nobody's word before, would be out of its term at once.
async fn await_heartbeat(raft: &Raft, node: u64) -> Change {
    let asked = runtime::now();
    let triggered = raft.trigger().heartbeat().await;
    triggered.map_err(|error| ChangeError::Stopped(error.to_string()))?;
    let heard = |metrics: &RaftMetrics<TypeConfig>| {
        let answers = metrics.heartbeat.as_ref();
        let answered = answers.and_then(|answers| answers.get(&node).copied().flatten());
        answered.is_some_and(|at| at.elapsed() <= runtime::elapsed(asked))
    };
    let wait = raft.wait(Some(CHANGE_TIMEOUT));
    let heard = wait.metrics(heard, "a heartbeat response").await;
    let late = ChangeError::TooLate("the new member did not respond", CHANGE_TIMEOUT);
    heard.map(drop).map_err(|_| late)
}

async fn change(raft: &Raft, members: ChangeMembers<u64, Member>) -> Change {
    let changed = raft.change_membership(members, false);
    let changed = runtime::timeout(CHANGE_TIMEOUT, changed).await;
    let late = ChangeError::TooLate("no majority committed the change", CHANGE_TIMEOUT);
    answer(changed.map_err(|_| late)?)
}

type WriteResult =
    Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>;

fn answer(written: WriteResult) -> Change {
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
    let (_, known) = members(raft);
    ChangeError::NotLeader(leader.and_then(|id| Some((id, known.get(&id)?.address.clone()))))
}

/// Everyone, by number.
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

/// Everyone, as openraft has it at this moment: its metrics are empty for a while after the start.
pub(crate) async fn now(raft: &Raft) -> Result<Vec<MemberStatus>, ChangeError> {
    let listed = raft.with_raft_state(|state| list(state.membership_state.effective())).await;
    listed.map_err(|error| ChangeError::Stopped(error.to_string()))
}

/// The voters, and everyone.
fn members(raft: &Raft) -> (BTreeSet<u64>, BTreeMap<u64, Member>) {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let membership = metrics.membership_config.membership();
    let nodes = membership.nodes().map(|(node, member)| (*node, member.clone())).collect();
    (membership.voter_ids().collect(), nodes)
}
