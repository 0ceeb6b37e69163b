//! `/api/images`: pushes, lists and removes images. The leader passes their blobs on to agents, and stores none.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{Method, Response, StatusCode};
use http_body_util::BodyExt;
use images::{Key, api};
use platform_state::Rejection;
use platform_state::images::{Command, Digest, REGISTRY, Reference, check_namespace, namespace_of};
use scheduler_api::Context;
use scheduler_api::images::{check_use, may_view};
use scheduler_core::model::Workload;
use scheduler_core::services::{self, pushed};

use crate::frontends::http::body::{self, ApiError, Body};
use crate::frontends::http::{caller, leader, receive, route};
use crate::frontends::tasks::relay::Relay;
use crate::frontends::transport::Upload;
use crate::frontends::ui::proxy;
use crate::quorum::leadership::LeaderStatus;
use crate::service::builtin::{self, Snapshot, decide_platform};
use crate::service::images::{agents, blobs};
use crate::service::master::Master;

/// Returns the first segment below `/api/images`, and the rest.
fn split(parts: &Parts) -> (String, String) {
    let path = route::decode(parts.uri.path());
    let path = path.split_once("/images").map_or("", |it| it.1).trim_start_matches('/');
    let (kind, rest) = path.split_once('/').unwrap_or((path, ""));
    (kind.into(), rest.into())
}

/// Returns whether a request is for [`upload`].
pub(crate) fn is_upload(parts: &Parts) -> bool {
    parts.method == Method::PUT && split(parts).0 == "blobs"
}

/// Serves `PUT blobs/{namespace}/{digest}`.
pub(crate) async fn upload(
    master: &Master,
    parts: &Parts,
    upload: Upload,
) -> Result<Response<Body>, ApiError> {
    let bytes = upload.declared_bytes();
    let admission = async {
        leader::leading(master, &parts.uri)?;
        let key = Key::try_from(split(parts).1).map_err(failure)?;
        check_namespace(key.namespace()).map_err(ApiError::BadRequest)?;
        check_use(&caller::permissions(master, parts), key.namespace())
            .map_err(ApiError::Forbidden)?;
        let bytes =
            bytes.ok_or_else(|| ApiError::BadRequest("A blob needs a Content-Length".into()))?;
        let relay = Relay::open(master, parts)?;
        master.images.catch_up(agents(master)).await;
        Ok::<_, ApiError>((relay, master.images.admit(key, bytes).await.map_err(failure)?))
    };
    let (relay, admitted) = match admission.await {
        Ok(admission) => admission,
        Err(error) => {
            receive::reject(upload, parts);
            return Err(error);
        }
    };
    let content = relay.upload(Bytes::new(), upload).map_err(io::Error::other).boxed_unsync();
    admitted.send(content).await.map_err(failure)?;
    Ok(body::status(StatusCode::NO_CONTENT))
}

/// Serves all other requests.
pub(crate) async fn handle(
    master: &Arc<Master>,
    parts: &Parts,
    body: Bytes,
) -> Result<Response<Body>, ApiError> {
    let (kind, name) = split(parts);
    if kind.is_empty() {
        return list(master, parts).await;
    } else if kind != "names" {
        return Err(ApiError::NotFound);
    }
    let (term, reference) = (leader::leading(master, &parts.uri)?, Reference::split(&name));
    reference.check().map_err(ApiError::BadRequest)?;
    check_use(&caller::permissions(master, parts), namespace_of(reference.repository))
        .map_err(ApiError::Forbidden)?;
    let (repository, tag) = (reference.repository.into(), reference.tag.into());
    match parts.method {
        _ if reference.id.is_some() => {
            Err(ApiError::BadRequest("expected a name with a tag, and without an id".into()))
        }
        Method::PUT => {
            let api::Push { id, layers } = serde_json::from_slice(&body)
                .map_err(|error| ApiError::BadRequest(format!("invalid body: {error}")))?;
            let (id, layers): (Digest, Arc<[Digest]>) =
                (id.into(), layers.into_iter().map(Into::into).collect());
            let command =
                Command::PushImage { repository, tag, id: id.clone(), layers: layers.clone() };
            // The limits apply before the first upload.
            let checked = master
                .committed
                .machines()
                .scheduler
                .platform
                .decide(master.now(), &command.clone().into());
            checked.map_err(|it| rejection(it.into()))?;
            push((master, term), parts, command, &blobs(reference.repository, &id, &layers)).await
        }
        Method::DELETE => {
            commit((master, term), parts, Command::RemoveImage { repository, tag }).await?;
            Ok(body::status(StatusCode::NO_CONTENT))
        }
        _ => Err(ApiError::MethodNotAllowed("PUT, DELETE", parts.method.to_string())),
    }
}

async fn push(
    (master, term): (&Master, u64),
    parts: &Parts,
    command: Command,
    keys: &BTreeSet<Key>,
) -> Result<Response<Body>, ApiError> {
    if master.committed.load().state.cluster.feature_level
        < statemachine::cluster::FeatureLevel::WORKLOADS
    {
        return Err(ApiError::Conflict(
            "Pushed images require feature level 5; finish upgrading the masters".into(),
        ));
    }
    master.images.catch_up(agents(master)).await;
    let missing = master.images.missing(keys).await;
    if missing.is_empty() {
        commit((master, term), parts, command).await?;
        master.images.committed(keys);
    }
    let missing = missing.iter().map(|it| it.digest().to_owned()).collect();
    let pushed = api::Pushed { missing, hosts: master.images.status(keys).1 };
    Ok(body::json(serde_json::to_vec(&pushed).unwrap_or_default()))
}

async fn commit(
    (master, term): (&Master, u64),
    parts: &Parts,
    command: Command,
) -> Result<(), ApiError> {
    let decided = decide_platform(master, term, caller::operator(parts), command.into()).await;
    decided.map_err(|_| ApiError::OutcomeUnknown)?.map_err(rejection)
}

/// Only the leader knows the copies, so a follower asks it.
async fn list(master: &Arc<Master>, parts: &Parts) -> Result<Response<Body>, ApiError> {
    if parts.method != Method::GET {
        return Err(ApiError::MethodNotAllowed("GET", parts.method.to_string()));
    } else if let LeaderStatus::Following(address) = master.leadership.now() {
        return proxy::to_leader(master, &address, parts, Bytes::new()).await;
    }
    leader::readable(master, &parts.uri).await?;
    if master.committed.machines().scheduler.platform.images.is_used {
        master.images.catch_up(agents(master)).await;
    }
    let permissions = caller::permissions(master, parts);
    let render = move |master: &Master, snapshot: &Snapshot| {
        serde_json::to_vec(&describe(master, snapshot.context(master, &permissions)))
            .unwrap_or_default()
    };
    let text = builtin::read(master, render).await;
    text.map(body::json).ok_or_else(|| ApiError::Unavailable("The master is shutting down".into()))
}

fn describe(master: &Master, context: Context<'_>) -> api::Images {
    let (state, mut images) = (&context.state.platform.images, Vec::new());
    let mut users: BTreeMap<(&str, &str), BTreeSet<String>> = BTreeMap::new();
    for (workload, reference) in pushed::retained(context.state) {
        let user = match workload {
            Workload::Service(id) => context.any_service(&id).ok().map(|_| id.to_string()),
            Workload::Job(name) => context.job(&name).ok().map(|_| format!("job {name}")),
        };
        if let Some((id, _)) = state.resolve(reference) {
            users.entry((reference.repository, &**id)).or_default().extend(user);
        }
    }
    for (name, repository) in
        state.repositories.iter().filter(|(it, _)| may_view(context.permissions, namespace_of(it)))
    {
        let tagged = repository.tags.iter().map(|(tag, id)| (Some(tag), id));
        let untagged =
            repository.images.keys().filter(|id| repository.tags.values().all(|it| it != *id));
        for (tag, id) in tagged.chain(untagged.map(|id| (None, id))) {
            let Some(image) = repository.images.get(id) else { continue };
            let (bytes, hosts) = master.images.status(&blobs(name, id, &image.layers));
            let suffix = tag.map(|it| format!(":{it}")).unwrap_or_default();
            images.push(api::Image {
                name: name.to_string(),
                tag: tag.map(ToString::to_string),
                id: id.to_string(),
                reference: format!("{REGISTRY}/{name}{suffix}@{id}"),
                layers: image.layers.len(),
                bytes,
                hosts,
                pushed_at: scheduler_render::timestamp(image.pushed_at),
                used_by: users.get(&(&**name, &**id)).into_iter().flatten().cloned().collect(),
            });
        }
    }
    api::Images { images }
}

fn rejection(rejection: services::Rejection) -> ApiError {
    match rejection {
        services::Rejection::Platform(it @ Rejection::NotFound(_)) => {
            ApiError::Unknown(it.to_string())
        }
        services::Rejection::Platform(Rejection::Invalid(text)) => ApiError::BadRequest(text),
        other => ApiError::Conflict(other.to_string()),
    }
}

fn failure(error: images::Error) -> ApiError {
    match error {
        images::Error::Invalid(text) => ApiError::BadRequest(text),
        images::Error::Limit(text) => ApiError::Conflict(text),
        images::Error::Full(text) | images::Error::Unavailable(text) => ApiError::BadGateway(text),
    }
}
