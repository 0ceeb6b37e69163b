//! Removes nodes. The caller is authorized.

use journal::MemberStatus;
use pki::api::Remove;
use platform_state::nodes::{self, Command, Node};
use statemachine::agent::{Agent, MarkGone};

use super::administer::{member, next_authority};
use super::{decide, state, unavailable};
use crate::leader::Caller;
use crate::service::image_retention::{Obstacle, keep_images};
use crate::service::master::Master;
use crate::service::operator::OperatorError;

/// Takes a node's master out of the quorum, locks the node out, and marks its agent gone.
pub(crate) async fn remove(
    master: &Master,
    (term, caller): (u64, Caller),
    Remove { name, force }: Remove,
) -> Result<(), OperatorError> {
    let state = state(master);
    let node = state
        .node(&name)
        .ok_or_else(|| OperatorError::NotFound(format!("node '{name}' does not exist")))?;
    let agents = || {
        let cluster = master.committed.state();
        cluster
            .agents
            .values()
            .filter(|it| *it.description.hostname == *name)
            .cloned()
            .collect::<Vec<_>>()
    };
    if !force {
        agents().iter().try_for_each(|agent| check_empty(&name, agent))?;
        for agent in agents() {
            keep_images(master, &agent).await.map_err(|obstacle| match obstacle {
                Obstacle::Lasting(cause) => OperatorError::Invalid(format!(
                    "{cause}, or pass --force and push the images again"
                )),
                Obstacle::Copying(cause) => unavailable(cause),
            })?;
        }
    }
    let mut next = None;
    if node.role == nodes::Role::Master {
        leave_quorum(master, &name, node).await?;
        next = Some(next_authority(master, term, None).await?);
    }
    let command = Command::RemoveNode { name: name.as_str().into(), next };
    decide(master, term, caller.clone(), command).await?;
    master.nodes.remove(&name);
    for agent in agents() {
        // An agent that has left in the meantime is rejected, which is no error.
        let gone = master.execute(term, MarkGone { agent: agent.id }, 0, caller.clone());
        let _ = gone.await.map_err(|_| OperatorError::LeadershipLost)?;
    }
    Ok(())
}

fn check_empty(name: &str, agent: &Agent) -> Result<(), OperatorError> {
    let (tasks, volumes) =
        (agent.tasks.len(), agent.total.iter().filter(|it| it.volume_id().is_some()).count());
    if tasks + volumes == 0 {
        return Ok(());
    }
    let remedy = if agent.connection.is_connected() {
        format!("run `mesolith node drain --wait {name}` first")
    } else {
        "its agent is disconnected and cannot be drained; start it".to_owned()
    };
    Err(OperatorError::Invalid(format!(
        "node '{name}' has {tasks} tasks and {volumes} persistent volumes; {remedy}, or pass --force to lose them"
    )))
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
