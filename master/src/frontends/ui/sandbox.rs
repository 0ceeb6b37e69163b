//! Proxies sandbox files and container statistics. Addresses come only from registered agents.

use std::sync::Arc;

use bytes::Bytes;
use http::request::{Builder, Parts};
use http::{Response, StatusCode};
use hyper::body::Incoming;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::access::Action;
use query::{Engine, Request};
use serde_json::Value;
use statemachine::AgentId;
use statemachine::agent::Agent;

use super::{proxy, reads};
use crate::auth::Realm;
use crate::frontends::http::body::{self, ApiError, Body};
use crate::frontends::http::caller;
use crate::service::master::Master;

/// The limit on an agent's list of containers.
const CONTAINERS_BYTES_MAX: usize = 16 << 20;

/// What an authorized request reads on its agent.
enum Target {
    /// A path as the agent publishes it.
    Path(String),
    /// A path below the virtual directory of a task's sandbox.
    Sandbox { directory: String, path: String },
    /// The container of an executor.
    Container { framework: String, executor: String },
}

pub(super) async fn handle(
    master: &Master,
    parts: &Parts,
    request: Arc<Request>,
) -> Result<Response<Body>, ApiError> {
    let (agent, target) = authorize(master, parts, &request).await?;
    let agent = agent.and_then(|id| master.committed.load().state.agents.get(&id).cloned());
    let agent = agent.filter(|it| it.unreachable_since.is_none());
    let agent = agent.ok_or_else(|| ApiError::Unknown("The agent is not registered".into()))?;
    let path = match target {
        Target::Container { framework, executor } => {
            return containers(master, parts, &agent, (&framework, &executor)).await;
        }
        Target::Sandbox { directory, path } if agent.description.is_apache_mesos() => {
            format!("{}/{path}", mesos_directory(master, parts, &agent, &directory).await)
        }
        Target::Sandbox { directory, path } => format!("{directory}/{path}"),
        Target::Path(path) => path,
    };
    let range = ["offset", "length"].into_iter().filter_map(|it| Some(pair(it, request.get(it)?)));
    let query: Vec<String> = std::iter::once(pair("path", &path)).chain(range).collect();
    let path = format!("/{}?{}", request.endpoint, query.join("&"));
    let response = fetch(master, parts, &agent, &path).await?;
    let media_type =
        if request.endpoint == "files/download" { "application/octet-stream" } else { proxy::JSON };
    Ok(proxy::relay(response, media_type, &["content-disposition"]))
}

/// Returns the container of one executor. A Mesos agent ignores the parameters, and lists all its containers.
async fn containers(
    master: &Master,
    parts: &Parts,
    agent: &Agent,
    (framework, executor): (&str, &str),
) -> Result<Response<Body>, ApiError> {
    let query = [pair("framework_id", framework), pair("executor_id", executor)].join("&");
    let response = fetch(master, parts, agent, &format!("/containers?{query}")).await?;
    if !response.status().is_success() {
        return Ok(proxy::relay(response, proxy::JSON, &[]));
    }
    let listed = proxy::json::<Vec<Value>>(response, CONTAINERS_BYTES_MAX).await;
    let invalid = || ApiError::Unavailable("cannot read the agent's list of containers".into());
    let mut listed = listed.ok_or_else(invalid)?;
    listed.retain(|it| it["framework_id"] == framework && it["executor_id"] == executor);
    Ok(body::json(Value::from(listed).to_string()))
}

/// Returns the path under which a Mesos agent publishes a sandbox. Only the latest run of an executor has a virtual
/// path there, which serves if the client may not read the agent's flags.
async fn mesos_directory(master: &Master, parts: &Parts, agent: &Agent, directory: &str) -> String {
    let flags = match fetch(master, parts, agent, "/flags").await {
        Ok(response) => proxy::flags(response).await,
        Err(_) => None,
    };
    if let Some(work_dir) = flags.and_then(|mut it| it.remove("work_dir")) {
        let id = master.committed.load().state.agent_text(agent.id);
        return format!("{}/slaves/{id}{directory}", work_dir.trim_end_matches('/'));
    }
    // The segments are "", "frameworks", an id, "executors", an id, "runs" and the container id.
    let segments = directory.split('/').enumerate();
    segments.map(|(index, it)| if index == 6 { "latest" } else { it }).collect::<Vec<_>>().join("/")
}

/// Sends the client's credentials only to an agent that demands them and can be trusted with them.
async fn fetch(
    master: &Master,
    parts: &Parts,
    agent: &Agent,
    path: &str,
) -> Result<Response<Incoming>, ApiError> {
    let (address, has_tls) = (&agent.description.address, agent.description.speaks_tls);
    let send = |request: Builder| {
        let trust = proxy::trust(master).filter(|_| has_tls);
        proxy::send(address, Some(&*agent.description.hostname), trust, request, Bytes::new())
    };
    let response = send(http::Request::get(path)).await?;
    if response.status() != StatusCode::UNAUTHORIZED {
        return Ok(response);
    }
    let condition = if !master.access.requires(Realm::Agents) {
        "with --authenticate-agents"
    } else if !has_tls && proxy::trust(master).is_some() {
        "to agents that use TLS"
    } else {
        return send(proxy::on_behalf_of(parts, path)).await;
    };
    Err(ApiError::Forbidden(format!(
        "The agent requires authentication, and the master forwards credentials only {condition}"
    )))
}

fn pair(name: &str, value: &str) -> String {
    format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC))
}

/// Applies the master's ACLs, and returns the agent with what to read there.
async fn authorize(
    master: &Master,
    parts: &Parts,
    request: &Arc<Request>,
) -> Result<(Option<AgentId>, Target), ApiError> {
    let permissions = caller::permissions(master, parts);
    let path = request.get("path").unwrap_or_default();
    if path.split('/').any(|it| it == "..") {
        return Err(ApiError::BadRequest("invalid parameter 'path': it contains '..'".into()));
    }
    let is_files = request.endpoint != "containers";
    if let Some(agent) = request.get("agent_id").filter(|_| is_files) {
        let action =
            if path == "/slave/log" { Action::AccessMesosLogs } else { Action::AccessSandboxes };
        permissions
            .check_all()
            .and_then(|()| permissions.0.check_all(action))
            .map_err(ApiError::Forbidden)?;
        return Ok((
            master.committed.load().state.find_agent(agent),
            Target::Path(path.to_owned()),
        ));
    }
    let sandbox =
        master.queries.run(request.clone(), Engine::sandbox).await.ok_or_else(reads::busy)??;
    let target = if is_files {
        permissions
            .check(Action::AccessSandboxes, Some(&sandbox.user))
            .map_err(ApiError::Forbidden)?;
        Target::Sandbox { directory: sandbox.path, path: path.to_owned() }
    } else {
        permissions
            .check(Action::GetEndpoints, Some("/containers"))
            .map_err(ApiError::Forbidden)?;
        let framework = request.required("framework_id")?.to_owned();
        Target::Container { framework, executor: sandbox.executor }
    };
    Ok((Some(sandbox.agent), target))
}
