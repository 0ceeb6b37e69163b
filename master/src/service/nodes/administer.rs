//! Lists nodes, creates and revokes join tokens, and rotates the CA. The caller is authorized.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use journal::MemberStatus;
use network::links::Fault;
use pki::api::{NewToken, NodeInfo, Nodes, Rotate, TokenInfo};
use pki::{Authority, JoinToken};
use platform_state::conditions::Code;
use platform_state::nodes::{self, Command, Node, State};
use tokio::net::TcpStream;
use tokio::time::timeout;

use statemachine::cluster::FeatureLevel;

use super::{authority, decide, masters, state, unavailable};
use crate::service::builtin::Snapshot;
use crate::service::host_reports;
use crate::service::master::Master;
use crate::service::network::links;
use crate::service::operator::{Change, OperatorError};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

fn stored(master: &Master, state: &State) -> Result<nodes::Authority, OperatorError> {
    if !state.is_managed() {
        // This names the cause.
        authority::current(master, state)?;
    }
    state.authority().cloned().ok_or_else(|| unavailable("the cluster has no CA yet"))
}

/// Returns the member of the quorum that runs on a node.
pub(super) fn member<'a>(
    members: &'a [MemberStatus],
    name: &str,
    node: &Node,
) -> Option<&'a MemberStatus> {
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
    let snapshot = Snapshot::latest(master);
    let findings = host_reports::findings(master, &snapshot.machines.scheduler, snapshot.view());
    let agent_release =
        |name: &str| Some(cluster.agents.get(agents.get(name)?)?.description.version.to_string());
    let nodes = state.nodes().map(|(name, node)| NodeInfo {
        name: name.to_string(),
        role: node.role.into(),
        ip: node.ip,
        quorum: member(&status.members, name, node).map(|it| standing(it).to_owned()),
        agent: agents.get(&**name).map(|id| cluster.agent_text(*id)),
        ca_generation: node.generation,
        expires_ms: node.expires.0,
        release: agent_release(name).or_else(|| master.nodes.release(name)),
        problems: findings.causes(&[Code::NODE_CLONED, Code::LINK_FAILING], name),
        is_probing: agents.len() > 1
            && agents.get(&**name).is_some_and(|it| links::is_probing(master, *it)),
    });
    Ok(Nodes {
        ca_hash: Authority::hash(&authority.certificate),
        ca_generation: authority.generation,
        is_rotating: state.is_rotating(),
        certificate_lifetime_ms: authority.lifetime_ms,
        nodes: nodes.collect(),
    })
}

/// Describes one node for itself, with the links that lead to it, and after a test of its agent's port.
pub(crate) async fn observe(
    master: &Master,
    name: &str,
) -> Result<Option<NodeInfo>, OperatorError> {
    let Some(mut node) = list(master)?.nodes.into_iter().find(|it| it.name == name) else {
        return Ok(None);
    };
    node.problems.extend(
        links::broken(master).iter().filter(|it| it.to == name).map(links::Broken::describe),
    );
    let address = node.agent.as_ref().and_then(|id| {
        let cluster = master.committed.state();
        cluster
            .agents
            .get(&cluster.parse_agent(id)?)?
            .description
            .address
            .parse::<SocketAddr>()
            .ok()
    });
    let is_remote = node.quorum.as_deref() != Some("leader");
    if let Some(address) =
        address.filter(|_| is_remote && !node.is_probing && node.problems.is_empty())
        && !matches!(timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await, Ok(Ok(_)))
    {
        node.problems.push(Fault::Port(address).describe("the leader", name));
    }
    Ok(Some(node))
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
    let level = master.committed.load().state.cluster.feature_level;
    let creator = change.caller.principal.clone().filter(|_| level >= FeatureLevel::SAFE_DEFAULTS);
    let command = Command::CreateJoinToken { id, hash, role: role.into(), ttl_ms, creator };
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

pub(super) async fn next_authority(
    master: &Master,
    term: u64,
    lifetime_ms: Option<u64>,
) -> Result<nodes::Authority, OperatorError> {
    let current = authority::current(master, &state(master))?;
    authority::check_latest(master, &current)?;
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
