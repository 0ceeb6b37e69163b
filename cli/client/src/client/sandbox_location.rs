//! Finds the path under which an agent publishes a sandbox. Mesolith and Apache Mesos use different ones.

use std::io;

use http::StatusCode;
use protocol::files::FILE;
use protocol::pb::{self, ProtobufError};
use protocol::v1::agent::{Call, Response, call};
use protocol::v1::{ContainerId, FileInfo};

use super::address::Address;
use super::http::{self as wire, HttpError};
use super::relay::{AgentRoute, RouteError};

/// Why output could not be copied.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OutputError {
    /// The agent is unreachable; a later read may succeed.
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error(transparent)]
    Route(#[from] RouteError),
    #[error("cannot read {path}: agent {agent} returned status {status}: {text}")]
    Rejected { agent: Address, path: String, status: u16, text: String },
    #[error(
        "agent {0} has no sandbox for the task: it was garbage-collected or deleted for disk space, or the task never started"
    )]
    Missing(Address),
    #[error("cannot decode the response from agent {agent}")]
    Malformed { agent: Address, source: ProtobufError },
    /// This process's stdout or stderr is closed or full.
    #[error("cannot write the task's output")]
    Write(#[source] io::Error),
}

impl OutputError {
    /// Returns whether the principal may not read the output.
    pub(crate) fn is_denial(&self) -> bool {
        matches!(
            self,
            Self::Rejected { status: 401 | 403, .. } | Self::Route(RouteError::Rejected(_))
        )
    }

    /// Returns whether a later read may succeed.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Http(_)
                | Self::Route(RouteError::Unreachable(_))
                | Self::Rejected { status: 502..=504, .. }
        )
    }
}

/// The ids that identify a sandbox.
#[derive(Debug)]
pub(super) struct Location {
    framework: String,
    executor: String,
    /// The executor's container, if it is known.
    run: Option<String>,
    /// The path from there to the sandbox of a nested container, or empty.
    nested: String,
}

impl Location {
    pub(super) fn new(
        (framework, executor): (&str, &str),
        container: Option<&ContainerId>,
    ) -> Self {
        let parent = container.and_then(|it| it.parent.as_deref());
        let nested = parent.and(container).map(|it| format!("/containers/{}", it.value));
        Self {
            framework: framework.to_owned(),
            executor: executor.to_owned(),
            run: parent.or(container).map(|it| it.value.clone()),
            nested: nested.unwrap_or_default(),
        }
    }

    /// Returns the path on a Mesolith agent.
    pub(super) fn own(&self) -> String {
        let Self { framework, executor, run, nested } = self;
        let run = run.as_deref().filter(|_| !nested.is_empty()).unwrap_or("latest");
        format!("/framework/{framework}/executor/{executor}/{run}{nested}")
    }

    /// Returns the path that exists on this agent, if any.
    pub(super) async fn find(&self, agent: &AgentRoute) -> Result<Option<String>, OutputError> {
        if let Some(relay) = &agent.relay {
            // A master takes paths relative to the sandbox. Mesos lists a deleted one as empty.
            let is_listed = |count| count > 0 || !relay.is_apache_mesos;
            let exists =
                has_stdout(agent, "").await? || list(agent, "").await?.is_some_and(is_listed);
            return Ok(exists.then(String::new));
        }
        if has_stdout(agent, &self.own()).await? || list(agent, &self.own()).await?.is_some() {
            return Ok(Some(self.own()));
        }
        // Mesos has a virtual path only for an executor's latest run, which may be that of a later task.
        let Self { framework, executor, run, nested } = self;
        let (root, run) = match (run, mesos_root(agent).await) {
            (Some(run), Some(root)) => (root, run.as_str()),
            _ => (String::new(), "latest"),
        };
        let path = format!("{root}/frameworks/{framework}/executors/{executor}/runs/{run}{nested}");
        // Mesos lists a deleted sandbox as empty.
        let exists = has_stdout(agent, &path).await? || list(agent, &path).await? > Some(0);
        Ok(exists.then_some(path))
    }
}

/// Returns the directory of a Mesos agent's sandboxes, unless the principal may not view its flags.
async fn mesos_root(agent: &AgentRoute) -> Option<String> {
    let get =
        |kind| async move { send(agent, "", &of_type(kind)).await.ok().flatten().map(|it| it.1) };
    let flags = get(call::Type::GetFlags).await?.get_flags?.flags;
    let work_dir = flags.into_iter().find(|it| it.name == "work_dir")?.value?;
    let id = get(call::Type::GetAgent).await?.get_agent?.agent_info?.id?.value;
    Some(format!("{}/slaves/{id}", work_dir.trim_end_matches('/')))
}

async fn has_stdout(agent: &AgentRoute, directory: &str) -> Result<bool, OutputError> {
    Ok(read_file(agent, format!("{directory}/stdout"), (0, 1)).await?.is_some())
}

/// Counts the files of a directory. With a log driver, a sandbox exists without `stdout`.
async fn list(agent: &AgentRoute, directory: &str) -> Result<Option<usize>, OutputError> {
    Ok(list_files(agent, directory).await?.map(|files| files.len()))
}

/// Lists a directory, if it exists.
pub(super) async fn list_files(
    agent: &AgentRoute,
    directory: &str,
) -> Result<Option<Vec<FileInfo>>, OutputError> {
    let list_files = Some(call::ListFiles { path: directory.to_owned() });
    let listed =
        send(agent, directory, &Call { list_files, ..of_type(call::Type::ListFiles) }).await?;
    Ok(listed.map(|(_, response)| response.list_files.unwrap_or_default().file_infos))
}

/// Reads part of a file. Returns the agent's identifier of the file with the response, or `None` if it does not exist.
pub(super) async fn read_file(
    agent: &AgentRoute,
    path: String,
    (offset, length): (u64, u64),
) -> Result<Option<(String, Response)>, OutputError> {
    let read_file = Some(call::ReadFile { path: path.clone(), offset, length: Some(length) });
    send(agent, &path, &Call { read_file, ..of_type(call::Type::ReadFile) }).await
}

/// Mesos agents give no cause.
const MESOS_FORBIDDEN: &str = "its ACLs deny access_sandboxes; without --authenticate_http_readwrite, \
                               a Mesos agent ignores the credential of this request";

fn of_type(kind: call::Type) -> Call {
    Call { r#type: Some(kind.into()), ..Call::default() }
}

async fn send(
    agent: &AgentRoute,
    path: &str,
    request: &Call,
) -> Result<Option<(String, Response)>, OutputError> {
    let media = "application/x-protobuf";
    let headers = [("content-type", media), ("accept", media)];
    let (server, reply) = agent.read(&headers, pb::to_vec(request)).await?;
    let status = reply.status();
    let file = reply.headers().get(FILE).and_then(|file| file.to_str().ok());
    let file = file.unwrap_or_default().to_owned();
    let body = wire::body(&server, reply).await?;
    if status == StatusCode::NOT_FOUND {
        return Ok(None);
    }
    let agent = agent.agent.clone();
    if !status.is_success() {
        let text = match String::from_utf8_lossy(&body).trim() {
            "" if status == StatusCode::FORBIDDEN => MESOS_FORBIDDEN.to_owned(),
            text => text.to_owned(),
        };
        return Err(OutputError::Rejected {
            agent,
            path: path.to_owned(),
            status: status.as_u16(),
            text,
        });
    }
    let response =
        pb::from_slice(&body).map_err(|source| OutputError::Malformed { agent, source })?;
    Ok(Some((file, response)))
}
