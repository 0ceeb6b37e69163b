//! Removes nodes. The caller is authorized.

use std::time::Duration;

use journal::MemberStatus;
use pki::api::Remove;
use platform_state::nodes::{self, Command, Node};
use statemachine::agent::{Agent, MarkGone};
use tokio::time::{Instant, sleep};

use super::administer::{member, next_authority};
use super::{decide, state, unavailable};
use crate::leader::Caller;
use crate::service::images;
use crate::service::master::Master;
use crate::service::operator::OperatorError;

/// How long one request waits for the copies of pushed images, and how often it checks.
const COPY_WAIT: Duration = Duration::from_secs(10);
const COPY_POLL: Duration = Duration::from_millis(250);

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
            keep_images(master, &name, &agent).await?;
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

/// Waits until other agents have the pushed images that an agent has.
async fn keep_images(master: &Master, name: &str, agent: &Agent) -> Result<(), OperatorError> {
    let (wanted, deadline) = (images::wanted(master), Instant::now() + COPY_WAIT);
    if wanted.is_empty() {
        return Ok(());
    }
    let lost = |cause: &str, remedy: &str| {
        Err(OperatorError::Invalid(format!(
            "{cause}; {remedy}, or pass --force and push the images again"
        )))
    };
    master.nodes.note_leaving(name);
    loop {
        let connected = images::agents(master);
        let has_successor = connected.iter().any(|it| !it.is_leaving);
        master.images.catch_up(connected).await;
        if !agent.connection.is_connected() && master.images.status(&wanted).1 == 0 {
            return lost(
                &format!(
                    "a pushed image has no copy on a connected agent, and '{name}' may have one"
                ),
                "start its agent",
            );
        }
        match master.images.only_on(agent.id.0, &wanted) {
            0 => return Ok(()),
            _ if !has_successor => {
                return lost(
                    &format!("no other agent can take the pushed images of '{name}'"),
                    "add one",
                );
            }
            count if Instant::now() >= deadline => {
                return Err(unavailable(format!(
                    "{count} layers of pushed images are being copied from '{name}'; retry"
                )));
            }
            _ => sleep(COPY_POLL).await,
        }
    }
}
