//! Chooses the way to the agent of a task or a volume: through a master, or directly if the masters cannot relay.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context;
use http::StatusCode;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::v1::master::response::get_agents::Agent;
use protocol::v1::{AgentId, Task};
use serde::Deserialize;
use tokio::net::TcpStream;

use super::address::Address;
use super::http::{self as wire, HttpResponse};
use super::leader::Leader;
use super::trust;
use crate::say::chain;

/// The response header of a master that relays: `required` if the agents serve no users themselves.
const RELAY: &str = "mesolith-relay";
/// How long it may take to learn whether there is a route to an agent.
const ROUTE_TIMEOUT: Duration = Duration::from_secs(2);
const SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// Whether this process bypasses the masters.
pub(super) static IS_DIRECT: AtomicBool = AtomicBool::new(false);

/// Why an agent cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RouteError {
    /// A later attempt may succeed.
    #[error("{0}")]
    Unreachable(String),
    #[error("{0}")]
    Rejected(String),
}

/// A task or a volume whose agent has not been contacted yet.
#[derive(Clone, Debug)]
pub(crate) struct AgentTarget {
    leader: Leader,
    path: String,
    agent: Located,
}

#[derive(Clone, Debug)]
enum Located {
    Id(String),
    /// A framework has the address from its offer, and does not depend on the masters for its tasks' output.
    Address(Address),
}

/// The way to an agent.
#[derive(Clone, Debug)]
pub(crate) struct AgentRoute {
    pub(super) agent: Address,
    pub(super) relay: Option<Relay>,
}

/// The route of a task or a volume on the masters.
#[derive(Clone, Debug)]
pub(super) struct Relay {
    /// The master that has accepted the target.
    pub(super) master: Address,
    /// That master, and then the others.
    masters: Leader,
    pub(super) path: String,
    pub(super) is_apache_mesos: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Reachable {
    agent: String,
    apache_mesos: bool,
}

fn task_path(framework: &str, task: &str) -> String {
    format!(
        "/api/tasks/{}/{}",
        utf8_percent_encode(framework, SEGMENT),
        utf8_percent_encode(task, SEGMENT)
    )
}

fn unreachable(error: impl Into<anyhow::Error>) -> RouteError {
    RouteError::Unreachable(chain(&error.into()))
}

async fn has_route(agent: &Address) -> bool {
    matches!(
        tokio::time::timeout(ROUTE_TIMEOUT, TcpStream::connect(agent.as_str())).await,
        Ok(Ok(_))
    )
}

impl AgentTarget {
    pub(crate) fn task(leader: &Leader, task: &Task) -> Self {
        let path = task_path(&task.framework_id.value, &task.task_id.value);
        Self { leader: leader.clone(), path, agent: Located::Id(task.agent_id.value.clone()) }
    }

    /// Refers to a task by its ids. The master need not list it any more.
    pub(crate) fn on_agent(
        leader: &Leader,
        (framework, task): (&str, &str),
        agent_id: &str,
    ) -> Self {
        let (path, agent) = (task_path(framework, task), Located::Id(agent_id.to_owned()));
        Self { leader: leader.clone(), path, agent }
    }

    /// Refers to a task that this process has launched.
    pub(crate) fn launched(
        leader: &Leader,
        (framework, task): (&str, &str),
        agent: Address,
    ) -> Self {
        Self {
            leader: leader.clone(),
            path: task_path(framework, task),
            agent: Located::Address(agent),
        }
    }

    /// Refers to the volumes of an agent.
    pub(super) fn volumes(leader: &Leader, agent_id: &str) -> Self {
        let path = format!("/api/volumes/{}", utf8_percent_encode(agent_id, SEGMENT));
        Self { leader: leader.clone(), path, agent: Located::Id(agent_id.to_owned()) }
    }

    /// Asks the masters whether they relay the access that `query` names. If they are too old or cannot, and the agents
    /// serve users, the route is direct.
    pub(crate) async fn reach(&self, query: &str) -> Result<AgentRoute, RouteError> {
        let has_token = trust::has_token();
        if IS_DIRECT.load(Ordering::Relaxed)
            || matches!(&self.agent, Located::Address(it) if !has_token && has_route(it).await)
        {
            return self.direct().await;
        }
        let (master, response) =
            self.leader.get(&format!("{}?{query}", self.path)).await.map_err(unreachable)?;
        let (status, need) = (response.status(), response.headers().get(RELAY).cloned());
        let body = wire::body(&master, response).await.map_err(unreachable)?;
        if status.is_success() && need.is_some() {
            let Reachable { agent, apache_mesos } =
                serde_json::from_slice(&body).map_err(unreachable)?;
            let others = self
                .leader
                .addresses()
                .await
                .unwrap_or_default()
                .into_iter()
                .filter(|it| *it != master);
            let masters =
                Leader::among(&[master.clone()].into_iter().chain(others).collect::<Vec<_>>());
            let relay =
                Relay { master, masters, path: self.path.clone(), is_apache_mesos: apache_mesos };
            return Ok(AgentRoute {
                agent: agent.parse().map_err(unreachable)?,
                relay: Some(relay),
            });
        }
        let text = String::from_utf8_lossy(&body).trim().to_owned();
        let is_transient =
            matches!(status, StatusCode::BAD_GATEWAY | StatusCode::TOO_MANY_REQUESTS);
        let refusal =
            if is_transient { RouteError::Unreachable(text) } else { RouteError::Rejected(text) };
        match need {
            None if !has_token => self.direct().await,
            Some(need) if need == "optional" && !has_token => match self.direct().await {
                Ok(route) if is_transient || has_route(&route.agent).await => Ok(route),
                _ => Err(refusal),
            },
            _ => Err(refusal),
        }
    }

    async fn direct(&self) -> Result<AgentRoute, RouteError> {
        let agent = match &self.agent {
            Located::Address(agent) => agent.clone(),
            Located::Id(id) => {
                address(&self.leader, id).await.map_err(|it| RouteError::Rejected(chain(&it)))?
            }
        };
        Ok(AgentRoute { agent, relay: None })
    }
}

impl AgentRoute {
    /// Returns the server and the path for calls of the agent API.
    pub(super) fn api(&self) -> (&Address, String) {
        self.relay.as_ref().map_or((&self.agent, "/api/v1".to_owned()), |it| {
            (&it.master, format!("{}/agent", it.path))
        })
    }

    /// Sends a call that can be repeated, through any master. Returns the server with its response.
    pub(super) async fn read(
        &self,
        headers: &[(&str, &str)],
        call: Vec<u8>,
    ) -> Result<(Address, HttpResponse), RouteError> {
        let (server, path) = self.api();
        let Some(relay) = &self.relay else {
            return Ok((
                server.clone(),
                wire::post(server, &path, headers, call).await.map_err(unreachable)?,
            ));
        };
        let (master, response) =
            relay.masters.post(&path, headers, &call).await.map_err(unreachable)?;
        let failure = match response.status() {
            StatusCode::BAD_GATEWAY | StatusCode::TOO_MANY_REQUESTS => RouteError::Unreachable,
            StatusCode::UNAUTHORIZED => RouteError::Rejected,
            _ => return Ok((master, response)),
        };
        let text = wire::body(&master, response).await.map_err(unreachable)?;
        Err(failure(String::from_utf8_lossy(&text).trim().to_owned()))
    }

    /// Explains why a relayed stream broke, if a master now rejects the same access.
    pub(crate) async fn rejection(&self) -> Option<String> {
        let relay = self.relay.as_ref()?;
        let path = format!("{}?access=exec", relay.path);
        let (master, response) =
            relay.masters.clone().with_retry_timeout(Duration::ZERO).get(&path).await.ok()?;
        let is_rejected =
            matches!(response.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
        let text = wire::body(&master, response).await.ok().filter(|_| is_rejected)?;
        Some(String::from_utf8_lossy(&text).trim().to_owned())
    }
}

/// Returns an agent's address.
async fn address(leader: &Leader, agent_id: &str) -> anyhow::Result<Address> {
    let agents = leader.agents_with_ids(&[agent_id]).await?.agents;
    let has_id = |id: &AgentId| id.value == agent_id;
    let agent = agents.into_iter().find(|agent| agent.agent_info.id.as_ref().is_some_and(has_id));
    listen_address(&agent.with_context(|| format!("agent {agent_id} is not registered"))?)
}

/// Returns the address of a registered agent.
pub fn listen_address(agent: &Agent) -> anyhow::Result<Address> {
    let hostname = &agent.agent_info.hostname;
    // The pid names the address that the agent listens on; its hostname need not resolve here.
    let pid = agent.pid.as_deref().and_then(|pid| pid.split_once('@'));
    if let Some(address) = pid.and_then(|(_, address)| address.parse::<Address>().ok()) {
        return Ok(address.with_hostname(hostname));
    }
    let port = u16::try_from(agent.agent_info.port()).context("the agent has an invalid port")?;
    Ok(Address::new(hostname, port).with_hostname(hostname))
}
