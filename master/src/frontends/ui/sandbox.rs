//! Proxies sandbox files and container statistics.

use std::sync::Arc;

use http::Response;
use http::request::Parts;
use platform_state::audit::Access;
use protocol::access::Action;
use query::{Engine, Request};
use scheduler_api::TaskAccess;
use serde_json::Value;

use super::{proxy, reads};
use crate::frontends::http::body::{self, ApiError, Body};
use crate::frontends::http::{audit, caller};
use crate::frontends::tasks::agent::{Link, pair};
use crate::frontends::tasks::authorize::Named;
use crate::service::audit::DOWNLOAD;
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
    let (link, target) = authorize(master, parts, &request).await?;
    if request.endpoint == "files/download" {
        let [task, detail] =
            ["task_id", "path"].map(|it| request.get(it).unwrap_or_default().to_owned());
        audit::granted(
            master,
            parts,
            Access { action: DOWNLOAD.into(), task, detail, ..Access::default() },
        )
        .await?;
    }
    let path = match target {
        Target::Container { framework, executor } => {
            return containers(&link, (&framework, &executor)).await;
        }
        Target::Sandbox { directory, path } => format!("{}/{path}", link.sandbox(&directory).await),
        Target::Path(path) => path,
    };
    let range = ["offset", "length"].into_iter().filter_map(|it| Some(pair(it, request.get(it)?)));
    let query: Vec<String> = std::iter::once(pair("path", &path)).chain(range).collect();
    let path = format!("/{}?{}", request.endpoint, query.join("&"));
    let response = link.get(&path).await?;
    let media_type =
        if request.endpoint == "files/download" { "application/octet-stream" } else { proxy::JSON };
    Ok(proxy::relay(response, media_type, &["content-disposition"]))
}

/// Returns the container of one executor. A Mesos agent ignores the parameters, and lists all its containers.
async fn containers(
    link: &Link<'_>,
    (framework, executor): (&str, &str),
) -> Result<Response<Body>, ApiError> {
    let query = [pair("framework_id", framework), pair("executor_id", executor)].join("&");
    let response = link.get(&format!("/containers?{query}")).await?;
    if !response.status().is_success() {
        return Ok(proxy::relay(response, proxy::JSON, &[]));
    }
    let listed = proxy::json::<Vec<Value>>(response, CONTAINERS_BYTES_MAX).await;
    let invalid = || ApiError::Unavailable("cannot read the agent's list of containers".into());
    let mut listed = listed.ok_or_else(invalid)?;
    listed.retain(|it| it["framework_id"] == framework && it["executor_id"] == executor);
    Ok(body::json(Value::from(listed).to_string()))
}

/// Applies the master's ACLs, and returns the agent with what to read there.
async fn authorize<'a>(
    master: &'a Master,
    parts: &'a Parts,
    request: &Arc<Request>,
) -> Result<(Link<'a>, Target), ApiError> {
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
        let agent = master.committed.load().state.find_agent(agent);
        return Ok((Link::to(master, parts, agent)?, Target::Path(path.to_owned())));
    }
    let sandbox =
        master.queries.run(request.clone(), Engine::sandbox).await.ok_or_else(reads::busy)??;
    let (framework, task) = (request.required("framework_id")?, request.required("task_id")?);
    let named = Named { framework, task, user: &sandbox.user };
    if !is_files {
        let by_acls = permissions.check(Action::GetEndpoints, Some("/containers"));
        by_acls
            .or_else(|denial| named.check_member(master, &permissions, TaskAccess::Read, denial))?;
        let target =
            Target::Container { framework: framework.to_owned(), executor: sandbox.executor };
        return Ok((Link::to(master, parts, Some(sandbox.agent))?, target));
    }
    let has_volumes = named.check_read(master, &permissions)?;
    let mut link = Link::to(master, parts, Some(sandbox.agent))?;
    if !permissions.may_all(Action::AccessSandboxes) {
        link = link.confined((framework, &sandbox.executor), has_volumes);
    }
    Ok((link, Target::Sandbox { directory: sandbox.path, path: path.to_owned() }))
}
