//! The gRPC service that gives an agent the secrets, files and identities of its own tasks, and locates their images.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use identity::token::Bearer;
use platform_state::images;
use platform_state::secrets::{Command, context, normalize};
use protocol::v1::{ContainerInfo, ExecutorInfo, TaskInfo};
use scheduler_core::model::Spec;
use scheduler_core::services::prepared_on;
use scheduler_core::services::secrets::launched_on;
use scheduler_core::template::{FileMetadata, Mount, MountSource};
use statemachine::task::Task;
use statemachine::{AgentId, FrameworkId, TaskId, TaskKey, Time};
use task_launch::identity::{CA, DIRECTORY, MASTERS, TOKEN};
use task_launch::{LaunchMessage, Reference, executor};
use task_secrets::rpc::{Entry, Fetch, Fetched, Layout};
use tonic::{Request, Response, Status};

use super::agent_health;
use super::transport::GrpcUpload;
use crate::auth::task_token;
use crate::leader::Caller;
use crate::quorum::leadership::LeaderStatus;
use crate::quorum::replica::Machines;
use crate::service::builtin::{Snapshot, decide_platform};
use crate::service::images::locate;
use crate::service::keys;
use crate::service::master::Master;
use crate::wire::convert::decode_own;

/// Serves one call.
pub(crate) async fn serve(
    master: Arc<Master>,
    request: http::Request<GrpcUpload>,
) -> http::Response<tonic::body::Body> {
    let service = tower::service_fn(move |request: Request<Fetch>| {
        let master = master.clone();
        async move { respond(&master, request.into_inner()).await.map(Response::new) }
    });
    task_secrets::rpc::serve(service, request).await
}

async fn respond(master: &Master, request: Fetch) -> Result<Fetched, Status> {
    let agent = agent_health::verify(&request.token).and_then(|it| master.streams.agent(it));
    let (Some(agent), LeaderStatus::Leading(term)) = (agent, master.leadership.now()) else {
        return Err(Status::unavailable("the agent has no session with this master"));
    };
    let machines = master.committed.machines();
    if !request.announces_resolver {
        return deliver((master, term), &machines, agent, &request).await;
    }
    let known = machines.scheduler.platform.secrets.resolvers.iter().copied();
    let removed = known.filter(|it| !machines.cluster.state.agents.contains_key(it)).collect();
    let command = Command::RecordResolver { agent, removed };
    match decide_platform(master, term, Caller::default(), command.into()).await {
        Ok(Ok(())) => Ok(Fetched::default()),
        _ => Err(Status::unavailable("cannot record the resolver yet")),
    }
}

/// Looks a reference up in the definition that the task is launched or prepared from. The task's own message is not trusted.
async fn deliver(
    (master, term): (&Master, u64),
    machines: &Machines,
    agent: AgentId,
    request: &Fetch,
) -> Result<Fetched, Status> {
    let (state, cluster) = (&machines.scheduler, &machines.cluster.state);
    let denied = || {
        Status::permission_denied(
            "stored secrets, files and images are available only to the services, jobs and namespaces' tasks that name them",
        )
    };
    if let Some(framework) = cluster.framework_by_wire_id(&request.framework_id)
        && let Some(tenant) = framework.tenant()
    {
        let launched = launched_for_tenant(cluster, (framework.id, agent), &request.task_id);
        let launched = launched.filter(|_| state.platform.namespaces.is_current(tenant));
        let delivered = launched
            .and_then(|own| deliver_to_tenant(master, machines, own, (agent, &request.reference)));
        return delivered.ok_or_else(denied)?;
    }
    let framework = state.framework.and_then(|it| cluster.frameworks.get(&it));
    framework.filter(|it| *it.wire_id == *request.framework_id).ok_or_else(denied)?;
    let task = TaskId::from(request.task_id.as_str());
    let (spec, container) = launched_on((state, cluster), agent, &task)
        .or_else(|| prepared_on((state, Snapshot::latest(master).view()), agent, &task))
        .ok_or_else(denied)?;
    let mount = match Reference::parse(&request.reference).ok_or_else(denied)? {
        Reference::Secret(name) if container.secrets().any(|it| it == name) => {
            return secret(master, machines, spec, (name, Mount::SECRET_MODE));
        }
        Reference::Secret(_) => return Err(denied()),
        Reference::Image(name) => {
            let own = container.image.as_ref().and_then(|it| images::Reference::of_image(&it.name));
            let requested = images::Reference::split(name);
            own.filter(|it| it.repository == requested.repository).ok_or_else(denied)?;
            return image(master, requested, agent);
        }
        Reference::Mount(DIRECTORY) if container.identity => {
            return Box::pin(identity_files((master, term), machines, (agent, task))).await;
        }
        Reference::Mount(path) => {
            container.mounts.iter().find(|it| it.path == path).ok_or_else(denied)?
        }
    };
    match &mount.source {
        MountSource::Secret(name) => secret(
            master,
            machines,
            spec,
            (normalize(name), mount.mode.unwrap_or(Mount::SECRET_MODE)),
        ),
        MountSource::File(_) | MountSource::Directory(_) | MountSource::Group(_) => {
            Ok(files(machines, mount, request))
        }
        _ => Err(denied()),
    }
}

/// Returns the container that admission has rendered for a task or a custom executor of a namespace's framework.
fn launched_for_tenant(
    cluster: &statemachine::State,
    (framework, agent): (FrameworkId, AgentId),
    requester: &str,
) -> Option<(ContainerInfo, LaunchMessage)> {
    // Only the agent's own report stands behind a task without an offer.
    let is_admitted = |task: &Task| task.agent == agent && task.offer.is_some();
    let Some(id) = requester.strip_prefix(executor::REQUESTER_PREFIX) else {
        let task = cluster.tasks.get(&TaskKey { framework, task: requester.into() })?;
        let info = is_admitted(task).then(|| decode_own::<TaskInfo>(&task.payload))?;
        let message = LaunchMessage::of(&info, None).ok()?;
        return Some((info.container?, message));
    };
    let own = cluster
        .executors_on(agent)
        .find(|it| it.key.framework == framework && *it.key.executor == *id)?;
    cluster.tasks_of(framework).find(|task| task.launched == own.launched && is_admitted(task))?;
    let info: ExecutorInfo = decode_own(&own.payload);
    let message = executor::message(&info)?;
    Some((info.container?, message))
}

/// Looks a reference up in such a container.
fn deliver_to_tenant(
    master: &Master,
    machines: &Machines,
    (container, message): (ContainerInfo, LaunchMessage),
    (agent, reference): (AgentId, &str),
) -> Option<Result<Fetched, Status>> {
    let name = match Reference::parse(reference)? {
        Reference::Secret(name) => {
            let mut own = message.secret_variables.values().chain(&message.pull_secret);
            own.find(|own| *own == name)?
        }
        Reference::Mount(path) => message.secret_mounts.get(path)?,
        Reference::Image(name) => {
            let of_mesos = || Some(container.mesos?.image?.docker?.name);
            let own = container.docker.map(|docker| docker.image).or_else(of_mesos)?;
            let requested = images::Reference::split(name);
            let is_own = images::Reference::of_image(&own)?.repository == requested.repository;
            return is_own.then(|| image(master, requested, agent));
        }
    };
    let current = machines.scheduler.platform.secrets.secrets.get(name.as_str());
    Some(open(
        master,
        machines,
        current.map(|secret| secret.current),
        (name.as_str(), Mount::SECRET_MODE),
    ))
}

/// Returns the files of an identity, with a new token.
async fn identity_files(
    (master, term): (&Master, u64),
    machines: &Machines,
    (agent, task): (AgentId, TaskId),
) -> Result<Fetched, Status> {
    let (state, cluster) = (&machines.scheduler, &machines.cluster.state);
    let is_own = launched_on((state, cluster), agent, &task).is_some_and(|(_, own)| own.identity);
    // A preparation starts nothing, and names the task that it replaces, which may run on another agent.
    let Some(launched_at) = state.task(cluster, &task).filter(|_| is_own).map(|it| it.launched_at)
    else {
        return Ok(Fetched { is_directory: true, ..Fetched::default() });
    };
    let claims = task_token::claims(task, launched_at, master.now());
    let sealed = keys::seal(master, term, task_token::CONTEXT, &claims).await;
    let token = Bearer::of_task(&sealed.map_err(|error| Status::unavailable(error.to_string()))?);
    let files = [
        (TOKEN, token.expose()),
        (CA, state.platform.nodes.trusted()),
        (MASTERS, master.addresses().join(",")),
    ];
    let entry = |(path, content): (&str, String)| Entry {
        path: path.into(),
        mode: Mount::SECRET_MODE,
        content: Some(content.into()),
        ..Entry::default()
    };
    Ok(Fetched { is_directory: true, entries: files.map(entry).into(), layout: None })
}

fn secret(
    master: &Master,
    machines: &Machines,
    spec: &Spec,
    (name, mode): (&str, u32),
) -> Result<Fetched, Status> {
    open(master, machines, spec.secrets.get(name).copied(), (name, mode))
}

fn open(
    master: &Master,
    machines: &Machines,
    version: Option<Time>,
    (name, mode): (&str, u32),
) -> Result<Fetched, Status> {
    let store = &machines.scheduler.platform.secrets;
    let sealed = version.and_then(|version| store.value(name, version));
    let sealed = sealed
        .ok_or_else(|| Status::failed_precondition(format!("the secret '{name}' was removed")))?;
    let value = master.keyring.open(&context(name), sealed).map_err(|error| {
        Status::failed_precondition(format!("{error}, or set the secret '{name}' again"))
    })?;
    let entry = Entry { mode, content: Some(Bytes::from_owner(value)), ..Entry::default() };
    Ok(Fetched { entries: vec![entry], ..Fetched::default() })
}

fn image(
    master: &Master,
    reference: images::Reference<'_>,
    agent: AgentId,
) -> Result<Fetched, Status> {
    let location = locate(master, reference, agent)
        .ok_or_else(|| Status::failed_precondition("the image was removed; push it again"))?;
    let content = Some(serde_json::to_vec(&location).unwrap_or_default().into());
    Ok(Fetched { entries: vec![Entry { content, ..Entry::default() }], ..Fetched::default() })
}

fn files(machines: &Machines, mount: &Mount, request: &Fetch) -> Fetched {
    let stored = &machines.scheduler.platform.secrets.files;
    let mut wanted: BTreeSet<&str> = request.wanted.iter().map(String::as_str).collect();
    let mut entry = |path: &str, digest: &str, mode: u32| {
        let file = stored.get(digest).filter(|_| wanted.remove(digest));
        let content = file.map(|it| it.content.clone()).or(digest.is_empty().then(Bytes::new));
        Entry { path: path.into(), mode, digest: digest.into(), content, ..Entry::default() }
    };
    let volume = if let MountSource::Group(it) = &mount.source { Some(it) } else { None };
    let subpath = volume.and_then(|it| it.subpath.clone());
    let all = mount.entries().into_iter().flatten();
    if mount.has_metadata() || subpath.is_some() {
        let entries = all.filter_map(|(path, file)| {
            let FileMetadata { uid, gid, mtime, link } = file.metadata.clone()?;
            Some(Entry { uid, gid, mtime, link, ..entry(path, &file.digest, file.mode) })
        });
        let checkout = volume.and_then(|it| it.checkout.clone()).unwrap_or_default();
        let prunes = volume.map_or_default(|volume| volume.prunes.clone());
        let layout = Some(Layout { is_writable: !mount.read_only, subpath, checkout, prunes });
        return Fetched { is_directory: true, entries: entries.collect(), layout };
    }
    let entries: Vec<_> =
        mount.files().map(|(path, digest, mode)| entry(path, digest, mode)).collect();
    Fetched { is_directory: entries.iter().all(|it| !it.path.is_empty()), entries, layout: None }
}
