//! Lists and removes nodes, creates and revokes join tokens, and rotates the CA. The caller is authorized.

use std::collections::BTreeMap;
use std::time::Duration;

use journal::MemberStatus;
use pki::api::{NewToken, NodeInfo, Nodes, Remove, Rotate, TokenInfo};
use pki::{Authority, JoinToken};
use platform_state::nodes::{self, Command, Node, State};
use statemachine::agent::{Agent, MarkGone};

use super::{authority, decide, masters, state, unavailable};
use crate::service::master::Master;
use crate::service::operator::{Change, OperatorError};

fn stored(master: &Master, state: &State) -> Result<nodes::Authority, OperatorError> {
    if !state.is_managed() {
        // This names the cause.
        authority::current(master, state)?;
    }
    state.authority().cloned().ok_or_else(|| unavailable("the cluster has no CA yet"))
}

/// Returns the member of the quorum that runs on a node.
fn member<'a>(members: &'a [MemberStatus], name: &str, node: &Node) -> Option<&'a MemberStatus> {
    let is_own = |host: &str| host == name || host.parse() == Ok(node.ip);
    let host = |member: &'a MemberStatus| {
        protocol::address::split(&member.address).map_or("", |(host, _)| host)
    };
    let by_alt_name =
        || members.iter().find(|it| node.alt_names.iter().any(|name| **name == *host(it)));
    members
        .iter()
        .find(|it| is_own(host(it)))
        .or_else(by_alt_name)
        .filter(|_| node.role == nodes::Role::Master)
}

/// Describes the CA and all nodes.
pub(crate) fn list(master: &Master) -> Result<Nodes, OperatorError> {
    let (state, cluster, status) =
        (state(master), master.committed.state(), master.journal.status());
    let authority = stored(master, &state)?;
    let connected = cluster.agents.values().filter(|agent| agent.session().is_some());
    let agents: BTreeMap<_, _> =
        connected.map(|agent| (&*agent.description.hostname, agent.id)).collect();
    let standing = |member: &MemberStatus| match member {
        _ if member.node == status.node => "leader",
        _ if member.voter => "voter",
        _ => "learner",
    };
    let nodes = state.nodes().map(|(name, node)| NodeInfo {
        name: name.to_string(),
        role: node.role.into(),
        ip: node.ip,
        quorum: member(&status.members, name, node).map(|it| standing(it).to_owned()),
        agent: agents.get(&**name).map(|id| cluster.agent_text(*id)),
        ca_generation: node.generation,
        expires_ms: node.expires.0,
    });
    Ok(Nodes {
        ca_hash: Authority::hash(&authority.certificate),
        ca_generation: authority.generation,
        is_rotating: state.is_rotating(),
        certificate_lifetime_ms: authority.lifetime_ms,
        nodes: nodes.collect(),
    })
}

/// Lists the join tokens that a host can join with.
pub(crate) fn tokens(master: &Master) -> Vec<TokenInfo> {
    let (state, now) = (state(master), master.now());
    let usable = state.tokens().filter(|(_, token)| token.is_usable(now));
    let info = usable.map(|(id, it)| TokenInfo {
        id: id.to_string(),
        role: it.role.into(),
        expires_ms: it.expires.0,
        token: None,
    });
    info.collect()
}

/// Creates a join token. Only the response contains its secret. `identity` is the same for the retries of a request.
pub(crate) async fn create_token(
    master: &Master,
    change: Change,
    NewToken { role, ttl_ms }: NewToken,
    identity: Option<[u8; 32]>,
) -> Result<TokenInfo, OperatorError> {
    let hash = Authority::hash(&stored(master, &state(master))?.certificate);
    let mut token = JoinToken::generate(role, masters(master), hash);
    if let Some(identity) = &identity {
        token = token.with_id(identity);
    }
    let (id, hash) = (token.id.as_str().into(), pki::fingerprint(token.secret.as_bytes()).into());
    let command = Command::CreateJoinToken { id, hash, role: role.into(), ttl_ms };
    let decided = decide(master, change.term, change.caller, command).await;
    if decided.is_err() && state(master).tokens().any(|(id, _)| **id == *token.id) {
        return Err(OperatorError::already_created("node token", &token.id));
    }
    decided?;
    let expires_ms = master.now().after_ms(ttl_ms).0;
    Ok(TokenInfo { token: Some(token.reveal()), id: token.id, role, expires_ms })
}

/// Revokes a join token.
pub(crate) async fn revoke_token(
    master: &Master,
    change: Change,
    id: &str,
) -> Result<(), OperatorError> {
    decide(master, change.term, change.caller, Command::RevokeJoinToken { id: id.into() }).await
}

async fn next_authority(
    master: &Master,
    term: u64,
    lifetime_ms: Option<u64>,
) -> Result<nodes::Authority, OperatorError> {
    let current = authority::current(master, &state(master))?;
    let next = current.rotate(lifetime_ms.unwrap_or(current.lifetime_ms), super::now(master));
    authority::seal(master, term, &next.map_err(unavailable)?).await
}

/// Replaces the CA. The nodes then renew their certificates, and the leader retires the previous CA.
pub(crate) async fn rotate(
    master: &Master,
    change: Change,
    request: Rotate,
) -> Result<(), OperatorError> {
    let lifetime =
        request.certificate_lifetime_ms.map(|it| pki::check_lifetime(Duration::from_millis(it)));
    let lifetime_ms = lifetime.transpose().map_err(OperatorError::Invalid)?;
    let generation = stored(master, &state(master))?.generation;
    if request.from_generation.is_some_and(|it| it < generation) {
        return Ok(());
    }
    let authority = next_authority(master, change.term, lifetime_ms).await?;
    decide(master, change.term, change.caller, Command::InstallAuthority { authority }).await
}

/// Takes a node's master out of the quorum, locks the node out, and marks its agent gone.
pub(crate) async fn remove(
    master: &Master,
    change: Change,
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
    }
    let mut next = None;
    if node.role == nodes::Role::Master {
        leave_quorum(master, &name, node).await?;
        next = Some(next_authority(master, change.term, None).await?);
    }
    let command = Command::RemoveNode { name: name.as_str().into(), next };
    decide(master, change.term, change.caller.clone(), command).await?;
    for agent in agents() {
        // An agent that has left in the meantime is rejected, which is no error.
        let gone =
            master.execute(change.term, MarkGone { agent: agent.id }, 0, change.caller.clone());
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
        format!("run `mesolith agent drain --wait {name}` and move the volumes first")
    } else {
        "its agent is disconnected and cannot be drained; start it".to_owned()
    };
    Err(OperatorError::Invalid(format!(
        "node '{name}' has {tasks} tasks and {volumes} persistent volumes; {remedy}, or pass --force to lose them"
    )))
}

async fn leave_quorum(master: &Master, name: &str, node: &Node) -> Result<(), OperatorError> {
    let status = master.journal.status();
    let Some(leaving) = member(&status.members, name, node) else { return Ok(()) };
    let others: Vec<_> =
        status.members.iter().filter(|it| it.voter && it.node != leaving.node).collect();
    let is_up = |it: &&&MemberStatus| {
        it.node == status.node || master.journal.unreachable_for(it.node).is_none()
    };
    let Some(successor) = others
        .iter()
        .find(is_up)
        .filter(|_| others.iter().filter(is_up).count() > others.len() / 2)
    else {
        return Err(OperatorError::Invalid(format!(
            "without '{name}', no majority of the masters would be running; join or start another master first"
        )));
    };
    if leaving.node == status.node {
        master.journal.transfer(successor.node).await.map_err(unavailable)?;
        return Err(unavailable("this master has transferred its leadership; retry"));
    }
    master.journal.remove(leaving.node).await.map_err(unavailable)
}
