//! Serves the requests that return only once their node is removed. The caller is authorized.

use std::time::Duration;

use journal::MemberStatus;
use platform_state::nodes::{self, Command, Node};
use scheduler_api::Transaction as _;
use scheduler_core::model::Reply;
use scheduler_core::model::operations::{
    Discarded, RetiredHost, Retirement, Submission, Target, Verdict, Work,
};
use scheduler_core::services::{self, Rejection};
use statemachine::agent::MarkGone;
use statemachine::cluster::FeatureLevel;
use tokio::time::{Instant, sleep};

use super::administer::{member, next_authority};
use super::{decide, state, unavailable};
use crate::leader::Caller;
use crate::quorum::leadership::LeaderStatus;
use crate::service::builtin::Snapshot;
use crate::service::image_retention::keep_images;
use crate::service::master::Master;
use crate::service::operator::OperatorError;

/// How long one request waits for the verdict, and how often it checks. Its repetition joins the operation.
const VERDICT_WAIT: Duration = Duration::from_secs(10);
const VERDICT_POLL: Duration = Duration::from_millis(20);
/// How long after the removal of a node a repetition of its request succeeds.
const REPETITION_MS: u64 = 60_000;

fn rejected(rejection: &Rejection) -> OperatorError {
    match rejection {
        Rejection::NotFound(_) => OperatorError::NotFound(rejection.to_string()),
        _ => OperatorError::Invalid(rejection.to_string()),
    }
}

fn was_just_removed(master: &Master, name: &str) -> bool {
    let machines = master.committed.machines();
    let mut ended = machines.scheduler.operations.ended.iter();
    machines.scheduler.platform.nodes.node(name).is_none()
        && ended.any(|operation| {
            matches!(&operation.target, Target::Node(own) if **own == *name)
                && operation.verdict == Some(Verdict::Succeeded)
                && master.now() < operation.since.after_ms(REPETITION_MS)
        })
}

/// Starts the retirement of a node, and waits for its verdict.
pub(crate) async fn remove(
    master: &Master,
    (term, caller): (u64, Caller),
    name: &str,
    (force, discarded): (bool, Discarded),
) -> Result<(), OperatorError> {
    let retirement = Retirement::new(RetiredHost::Node(name.into()), force, discarded);
    let level = master.committed.state().cluster.feature_level;
    if level < FeatureLevel::SAFE_DEFAULTS {
        return remove_during_upgrade(master, (term, caller), name, &retirement).await;
    } else if was_just_removed(master, name) {
        return Ok(());
    }
    let submission = Submission { work: Work::Retirement(retirement), digest: None };
    let command = services::Command::StartOperation(Box::new(submission));
    let decided = master.inbox.transact(term, 0, caller, move |own| own.decide(&command)).await;
    let reply = decided.map_err(|_| OperatorError::LeadershipLost)?;
    let Reply::Operation(number) = reply.map_err(|cause| rejected(&cause))? else { return Ok(()) };
    let deadline = Instant::now() + VERDICT_WAIT;
    loop {
        let operation = master.committed.machines().scheduler.operations.get(number).cloned();
        if let Some(verdict) = operation.and_then(|own| own.verdict.clone()) {
            return verdict.cause().map_or(Ok(()), |cause| Err(OperatorError::Invalid(cause)));
        }
        let is_leader = matches!(master.leadership.now(), LeaderStatus::Leading(_));
        if Instant::now() >= deadline || !is_leader {
            return Err(unavailable(format!("operation {number} is removing the node; retry")));
        }
        sleep(VERDICT_POLL).await;
    }
}

/// Takes the steps of a retirement at once, below the feature level of operations.
async fn remove_during_upgrade(
    master: &Master,
    (term, caller): (u64, Caller),
    name: &str,
    retirement: &Retirement,
) -> Result<(), OperatorError> {
    let agents: Vec<_> = {
        let snapshot = Snapshot::latest(master);
        let view = snapshot.view();
        retirement.check(&snapshot.machines.scheduler, view).map_err(|cause| rejected(&cause))?;
        view.cluster.agents.values().filter(|own| retirement.host.includes(own)).cloned().collect()
    };
    for agent in agents.iter().filter(|_| retirement.keeps_images()) {
        keep_images(master, agent).await?;
    }
    let next = retire_master(master, term, name).await?;
    decide(master, term, caller.clone(), Command::RemoveNode { name: name.into(), next }).await?;
    master.nodes.remove(name);
    for agent in agents {
        // An agent that has left in the meantime is rejected, which is no error.
        let gone = master.execute(term, MarkGone { agent: agent.id }, 0, caller.clone());
        let _ = gone.await.map_err(|_| OperatorError::LeadershipLost)?;
    }
    Ok(())
}

/// Takes the master of a node out of the quorum, if it has one, and returns the CA that replaces the one whose key it knows.
pub(crate) async fn retire_master(
    master: &Master,
    term: u64,
    name: &str,
) -> Result<Option<nodes::Authority>, OperatorError> {
    let state = state(master);
    let Some(node) = state.node(name).filter(|node| node.role == nodes::Role::Master) else {
        return Ok(None);
    };
    leave_quorum(master, name, node).await?;
    next_authority(master, term, None).await.map(Some)
}

pub(super) async fn leave_quorum(
    master: &Master,
    name: &str,
    node: &Node,
) -> Result<(), OperatorError> {
    let status = master.journal.status();
    let Some(leaving) = member(&status.members, name, node) else { return Ok(()) };
    let others: Vec<_> =
        status.members.iter().filter(|it| it.voter && it.node != leaving.node).collect();
    let lagging = master.journal.lagging_voters();
    let is_up = |member: &&&MemberStatus| lagging.iter().all(|voter| voter.node != member.node);
    let Some(successor) = others
        .iter()
        .find(is_up)
        .filter(|_| others.iter().filter(is_up).count() > others.len() / 2)
    else {
        let causes = lagging.iter().filter(|voter| voter.node != leaving.node);
        let causes: Vec<_> =
            causes.map(|voter| format!(" ({}: {})", voter.address, voter.cause)).collect();
        return Err(OperatorError::Invalid(format!(
            "without '{name}', no majority of the masters would be running and up to date{}; join or start another master first",
            causes.concat()
        )));
    };
    if leaving.node == status.node {
        master.journal.transfer(successor.node).await.map_err(unavailable)?;
        return Err(unavailable("this master has transferred its leadership; retry"));
    }
    master.journal.remove(leaving.node).await.map_err(unavailable)
}
