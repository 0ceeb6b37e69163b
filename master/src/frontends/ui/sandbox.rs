//! Proxies sandbox files and container statistics. Addresses come only from registered agents.

use std::sync::Arc;

use bytes::Bytes;
use http::request::{Builder, Parts};
use http::{Response, StatusCode};
use hyper::body::Incoming;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::access::Action;
use query::{Engine, Request};
use statemachine::AgentId;
use statemachine::agent::Agent;

use super::{proxy, reads};
use crate::auth::Realm;
use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::caller;
use crate::service::master::Master;

pub(super) async fn handle(
    master: &Master,
    parts: &Parts,
    request: Arc<Request>,
) -> Result<Response<Body>, ApiError> {
    let (agent, mut query) = authorize(master, parts, &request).await?;
    let agent = agent.and_then(|id| master.committed.load().state.agents.get(&id).cloned());
    let agent = agent.filter(|it| it.unreachable_since.is_none());
    let agent = agent.ok_or_else(|| ApiError::Unknown("The agent is not registered".into()))?;
    query.extend(
        ["offset", "length"].into_iter().filter_map(|name| Some(pair(name, request.get(name)?))),
    );
    let path = format!("/{}?{}", request.endpoint, query.join("&"));
    let response = fetch(master, parts, &agent, &path).await?;
    let media_type = if request.endpoint == "files/download" {
        "application/octet-stream"
    } else {
        "application/json"
    };
    Ok(proxy::relay(response, media_type, &["content-disposition"]))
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

/// Applies the master's ACLs, and returns the agent with the parameters to send to it.
async fn authorize(
    master: &Master,
    parts: &Parts,
    request: &Arc<Request>,
) -> Result<(Option<AgentId>, Vec<String>), ApiError> {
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
        return Ok((master.committed.load().state.find_agent(agent), vec![pair("path", path)]));
    }
    let sandbox =
        master.queries.run(request.clone(), Engine::sandbox).await.ok_or_else(reads::busy)??;
    let query = if is_files {
        permissions
            .check(Action::AccessSandboxes, Some(&sandbox.user))
            .map_err(ApiError::Forbidden)?;
        vec![pair("path", &format!("{}/{path}", sandbox.path))]
    } else {
        permissions
            .check(Action::GetEndpoints, Some("/containers"))
            .map_err(ApiError::Forbidden)?;
        vec![
            pair("framework_id", request.required("framework_id")?),
            pair("executor_id", &sandbox.executor),
        ]
    };
    Ok((Some(sandbox.agent), query))
}
