//! The routes below `/api/tasks/{framework}/{task}`.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use history::resolve::framework_workload;
use http::header::{ACCEPT, CONTENT_TYPE};
use http::request::Parts;
use http::{Method, Request, Response};
use platform_state::audit::Access;
use protocol::access::{Action, runs_as};
use protocol::media::{ContentType, RECORDIO};
use protocol::recordio::Decoder;
use protocol::v1::agent::Call;
use protocol::v1::{ContainerId, TaskStatus};
use scheduler_api::TaskAccess;
use statemachine::task::Task;
use statemachine::{AgentId, TaskKey};
use task_tools::sandbox_archive::{self, AgentRequest, MasterRequest, Sandbox};

use super::agent::{Link, pair};
use super::authorize::Named;
use super::calls::{self, Effect};
use super::relay::{Payload, Relay};
use crate::auth::Permissions;
use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::{audit, caller, leader, route};
use crate::frontends::transport::Upload;
use crate::frontends::ui::proxy;
use crate::quorum::leadership::LeaderStatus;
use crate::service::builtin::Snapshot;
use crate::service::master::Master;
use crate::wire::convert::{decode_own, task};

const PROTOBUF: &str = "application/x-protobuf";
const NOT_RUNNING: &str = "The task is not running";
/// The limits on the record that starts an input stream.
const FIRST_RECORD_BYTES_MAX: usize = 4096;
const FIRST_RECORD_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a follower waits for a task, or its container, that a client has seen on the leader.
const CATCH_UP: Duration = Duration::from_secs(1);

/// A request about a task that its client may view.
struct Target<'a> {
    master: &'a Master,
    parts: &'a Parts,
    permissions: Permissions,
    framework: &'a str,
    id: &'a str,
    agent: AgentId,
    /// `None` for a job's attempt that the master no longer lists. Only its sandbox can be read.
    task: Option<Arc<Task>>,
    user: String,
    container: Option<ContainerId>,
}

pub(super) async fn handle(
    master: &Master,
    parts: &Parts,
    ids: (&str, &str),
    verb: &[&str],
    payload: Payload,
) -> Result<Response<Body>, ApiError> {
    let is_complete = || {
        Target::find(master, parts, ids)
            .is_some_and(|it| it.container.is_some() || it.task.is_none())
    };
    if verb.is_empty() && !matches!(master.leadership.now(), LeaderStatus::Leading(_)) {
        let mut applied = master.journal.watch_applied();
        let _ = tokio::time::timeout(CATCH_UP, applied.wait_for(|_| is_complete())).await;
    }
    let Some(target) = Target::find(master, parts, ids) else {
        // A follower may be far behind, and a client would take its 404 for a missing file.
        leader::leading(master, &parts.uri)?;
        return Err(ApiError::Unknown(format!("Task '{}' does not exist", ids.1)));
    };
    match (&parts.method, verb, payload) {
        (&Method::GET, [], _) => target.probe().await,
        (&Method::POST, ["agent"], Payload::Complete(body)) => target.call(&body).await,
        (&Method::POST, ["agent"], Payload::Arriving(upload)) => target.input(upload).await,
        (&Method::POST, ["archive"], Payload::Complete(body)) => target.archive(&body).await,
        (&Method::POST, ["port-forward"], Payload::Arriving(upload)) => {
            target.forward(upload).await
        }
        _ => Err(ApiError::NotFound),
    }
}

impl<'a> Target<'a> {
    /// Finds the newest task with these ids.
    fn find(
        master: &'a Master,
        parts: &'a Parts,
        (framework, id): (&'a str, &'a str),
    ) -> Option<Self> {
        let state = &master.committed.load().state;
        let mut removed = state.completed_frameworks.iter().rev().map(|it| &*it.framework);
        let owner = state.framework_by_wire_id(framework).map(|it| &**it);
        let owner = owner.or_else(|| removed.find(|it| *it.wire_id == *framework))?;
        let key = TaskKey { framework: owner.id, task: id.into() };
        let task = state.tasks.get(&key);
        let task = task.or_else(|| owner.completed.iter().rev().find(|it| it.key == key)).cloned();
        let (agent, user) = match &task {
            Some(task) => (task.agent, task::user(&decode_own(&task.payload)).map(str::to_owned)),
            None => past_attempt(master, &key)?,
        };
        let user = user.unwrap_or_else(|| runs_as(None, &owner.description.user).to_owned());
        let statuses = task.iter().flat_map(|it| it.statuses.iter().rev());
        let container = statuses
            .map(|it| decode_own::<TaskStatus>(&it.payload))
            .find_map(|it| it.container_status?.container_id);
        let permissions = caller::permissions(master, parts);
        let named = Named { framework, task: id, user: &user };
        let is_visible = permissions.acls_show_framework(owner)
            && permissions.may(Action::ViewTasks, Some(&user))
            || named.check_member(master, &permissions, TaskAccess::Read, String::new()).is_ok();
        is_visible.then_some(Self {
            master,
            parts,
            permissions,
            framework,
            id,
            agent,
            task,
            user,
            container,
        })
    }

    fn named(&self) -> Named<'_> {
        Named { framework: self.framework, task: self.id, user: &self.user }
    }

    /// A command task's executor has the task's id.
    fn executor(&self) -> &str {
        self.task.as_ref().and_then(|it| it.executor.as_deref()).unwrap_or(self.id)
    }

    fn is_running(&self) -> bool {
        self.container.is_some() && self.task.as_ref().is_some_and(|it| !it.state.is_terminal())
    }

    /// Authorizes an effect, and returns the way to the agent.
    fn link(&self, effect: &Effect) -> Result<Link<'a>, ApiError> {
        let (named, master, permissions) = (self.named(), self.master, &self.permissions);
        let task = || self.task.as_deref().ok_or_else(|| ApiError::Conflict(NOT_RUNNING.into()));
        let has_volumes = match effect {
            Effect::Reads => named.check_read(master, permissions)?,
            Effect::Runs(user) => named
                .check_enter(master, permissions, (task()?, user.as_deref()))
                .map(|()| false)?,
            Effect::Attaches => {
                named.check_enter(master, permissions, (task()?, None)).map(|()| false)?
            }
        };
        let link = Link::to(master, self.parts, Some(self.agent)).map_err(|_| {
            let agent = master.committed.load().state.agent_text(self.agent);
            ApiError::BadGateway(format!("agent {agent} is not registered"))
        })?;
        Ok(link.confined((self.framework, self.executor()), has_volumes))
    }

    async fn audit(&self, action: &str, detail: String) -> Result<(), ApiError> {
        let state = self.master.committed.state();
        let workload =
            state.framework_by_wire_id(self.framework).and_then(|it| framework_workload(it));
        let access = Access {
            action: action.into(),
            task: self.id.into(),
            workload: workload.unwrap_or_default(),
            detail,
        };
        audit::granted(self.master, self.parts, access).await
    }

    /// Reports whether the client may have the `access`, and whether the agent accepts the master's requests.
    async fn probe(&self) -> Result<Response<Body>, ApiError> {
        let effect = match route::parameter(self.parts.uri.query().unwrap_or_default(), "access")
            .as_deref()
        {
            None | Some("logs") => Effect::Reads,
            Some("exec") => Effect::Attaches,
            Some("port") if self.is_running() => Effect::Attaches,
            Some("port") => return Err(ApiError::Conflict(NOT_RUNNING.into())),
            Some(_) => {
                return Err(ApiError::BadRequest("'access' must be logs, exec or port".into()));
            }
        };
        let link = self.link(&effect)?;
        let _relay = Relay::open(self.master, self.parts)?;
        link.confirm().await
    }

    /// Returns the virtual path of the sandbox.
    fn sandbox(&self) -> Result<String, ApiError> {
        let ids = std::iter::successors(self.container.as_ref(), |it| it.parent.as_deref());
        let mut ids: Vec<_> = ids.map(|it| it.value.as_str()).collect();
        // An executor can put any container id in its status.
        if ids.iter().any(|it| it.is_empty() || *it == ".." || it.contains('/')) {
            return Err(ApiError::Unknown("The task's container id is invalid".into()));
        }
        ids.reverse();
        let run = if ids.is_empty() { "latest".to_owned() } else { ids.join("/containers/") };
        Ok(format!("/frameworks/{}/executors/{}/runs/{run}", self.framework, self.executor()))
    }

    async fn call(&self, body: &[u8]) -> Result<Response<Body>, ApiError> {
        let media_type = self.parts.headers.get(CONTENT_TYPE).and_then(|it| it.to_str().ok());
        let media_type =
            media_type.and_then(ContentType::from_header).ok_or(ApiError::UnsupportedMediaType)?;
        let call =
            media_type.decode(body).map_err(|error| ApiError::BadRequest(error.to_string()))?;
        let (mut call, effect) =
            calls::confine(call, self.container.as_ref()).map_err(ApiError::BadRequest)?;
        let (link, relay) = (self.link(&effect)?, Relay::open(self.master, self.parts)?);
        match effect {
            Effect::Reads => calls::resolve(&mut call, &link.sandbox(&self.sandbox()?).await),
            Effect::Runs(_) => {
                let (action, detail) = calls::audited(&call);
                self.audit(action, detail).await?;
            }
            Effect::Attaches if call.wait_container.is_none() => {
                self.audit("attach", String::new()).await?;
            }
            Effect::Attaches => {}
        }
        let request = || {
            let accepted = self
                .parts
                .headers
                .iter()
                .filter(|(name, _)| *name == ACCEPT || *name == "message-accept");
            let request = Request::post("/api/v1").header(CONTENT_TYPE, PROTOBUF);
            accepted.fold(request, |request, (name, value)| request.header(name, value))
        };
        let sent = link.send(request, protocol::pb::to_vec(&call).into());
        Ok(relay.respond(if effect == Effect::Reads {
            link.promptly(sent).await?
        } else {
            sent.await?
        }))
    }

    /// Relays an archive of files of this task and of others on its agent. Each is authorized and confined by itself.
    async fn archive(&self, body: &[u8]) -> Result<Response<Body>, ApiError> {
        let MasterRequest { more_tasks, selection } = serde_json::from_slice(body)
            .map_err(|error| ApiError::BadRequest(format!("invalid request body: {error}")))?;
        selection.check(1 + more_tasks.len()).map_err(ApiError::BadRequest)?;
        let (link, confinement) = self.link(&Effect::Reads)?.split();
        let relay = Relay::open(self.master, self.parts)?;
        let mut sandboxes = vec![Sandbox { directory: self.sandbox()?, confinement }];
        for id in &more_tasks {
            let Some(other) = Target::find(self.master, self.parts, (self.framework, id))
                .filter(|it| it.agent == self.agent)
            else {
                leader::leading(self.master, &self.parts.uri)?;
                return Err(ApiError::Unknown(format!(
                    "Task '{id:.200}' does not exist on this agent"
                )));
            };
            let (_, confinement) = other.link(&Effect::Reads)?.split();
            sandboxes.push(Sandbox { directory: other.sandbox()?, confinement });
        }
        let body = serde_json::to_vec(&AgentRequest { sandboxes, selection }).unwrap_or_default();
        let request = || Request::post(sandbox_archive::PATH).header(CONTENT_TYPE, proxy::JSON);
        Ok(relay.respond(link.promptly(link.send(request, body.into())).await?))
    }

    /// Relays `ATTACH_CONTAINER_INPUT`.
    async fn input(&self, mut upload: Upload) -> Result<Response<Body>, ApiError> {
        let (link, relay) = (self.link(&Effect::Attaches)?, Relay::open(self.master, self.parts)?);
        let first = tokio::time::timeout(FIRST_RECORD_TIMEOUT, first_record(&mut upload)).await;
        let (call, received) =
            first.map_err(|_| ApiError::TooSlow)?.map_err(ApiError::BadRequest)?;
        calls::check_input(&call, self.container.as_ref()).map_err(ApiError::BadRequest)?;
        // The input of an exec belongs to the event of its launch.
        if call.attach_container_input.is_some_and(|it| it.container_id == self.container) {
            self.audit("attach", "input".into()).await?;
        }
        let request = Request::post("/api/v1")
            .header(CONTENT_TYPE, RECORDIO)
            .header("message-content-type", PROTOBUF);
        let response = link.stream(request, relay.upload(received, upload)).await?;
        Ok(relay.respond(response))
    }

    /// Relays one TCP connection. The request's body is what the client sends, and the response's what it receives.
    async fn forward(&self, upload: Upload) -> Result<Response<Body>, ApiError> {
        let (link, relay) = (self.link(&Effect::Attaches)?, Relay::open(self.master, self.parts)?);
        let port = route::parameter(self.parts.uri.query().unwrap_or_default(), "port");
        let port = port.and_then(|it| it.parse::<std::num::NonZeroU16>().ok());
        let port = port.ok_or_else(|| {
            ApiError::BadRequest("'port' must be a number from 1 to 65535".into())
        })?;
        let container = self.container.as_ref().filter(|_| self.is_running());
        let ids = std::iter::successors(container, |it| it.parent.as_deref());
        let id = ids.map(|it| it.value.clone()).reduce(|child, parent| format!("{parent}.{child}"));
        let id = id.ok_or_else(|| ApiError::Conflict(NOT_RUNNING.into()))?;
        self.audit(crate::service::audit::PORT_FORWARD, format!("port {port}")).await?;
        let request =
            Request::post(format!("/port-forward?{}&port={port}", pair("container", &id)));
        let response =
            link.promptly(link.stream(request, relay.upload(Bytes::new(), upload))).await?;
        if response.status() == http::StatusCode::NOT_FOUND {
            let text = format!("agent {} cannot forward ports; upgrade it", link.address());
            return Err(ApiError::NotImplemented(text));
        }
        Ok(relay.respond(response))
    }
}

/// Returns the agent of a job's attempt, and its user unless that is the framework's.
fn past_attempt(master: &Master, key: &TaskKey) -> Option<(AgentId, Option<String>)> {
    let snapshot = Snapshot::latest(master);
    let state = &snapshot.machines.scheduler;
    let (agent, spec) =
        state.find_attempt(&key.task).filter(|_| state.framework == Some(key.framework))?;
    let user = spec.task.tasks.first().and_then(|it| it.user.as_deref());
    Some((agent, user.or(snapshot.view().substitute_user(state.framework)).map(str::to_owned)))
}

/// Returns the call in the first record, and all bytes that were received with it.
async fn first_record(upload: &mut Upload) -> Result<(Call, Bytes), String> {
    let (mut decoder, mut received) =
        (Decoder::with_limit(FIRST_RECORD_BYTES_MAX), BytesMut::new());
    while received.len() <= 2 * FIRST_RECORD_BYTES_MAX {
        let Some(Ok(chunk)) = upload.next().await else { break };
        decoder.feed(&chunk);
        received.extend_from_slice(&chunk);
        if let Some(record) = decoder.next_record().map_err(|error| error.to_string())? {
            let call = protocol::pb::from_slice(&record).map_err(|error| error.to_string())?;
            return Ok((call, received.freeze()));
        }
    }
    Err("Expecting a record in protobuf that names a container".into())
}
