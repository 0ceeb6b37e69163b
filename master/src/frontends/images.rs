//! `/api/images`: pushes, lists and removes images. The leader passes their blobs on to agents, and stores none.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{Response, StatusCode};
use http_body_util::BodyExt;
use images::{Key, api};
use platform_state::images::{Command, Digest, REGISTRY, Reference, check_namespace, namespace_of};
use scheduler_api::Context;
use scheduler_api::images::{check_use, may_view};
use scheduler_core::model::Workload;
use scheduler_core::services::{Rejection, pushed};

use crate::frontends::http::body::{self, ApiError, Body};
use crate::frontends::http::call::{Call, serve};
use crate::frontends::http::{leader, receive};
use crate::frontends::tasks::relay::Relay;
use crate::frontends::transport::Upload;
use crate::frontends::ui::proxy;
use crate::quorum::leadership::LeaderStatus;
use crate::service::images::{agents, blobs, make_space};
use crate::service::master::Master;

/// Serves `PUT blobs/{namespace}/{digest}`.
pub(crate) async fn upload(call: &Call<'_>, upload: Upload) -> Result<Response<Body>, ApiError> {
    let (master, parts, bytes) = (call.master, call.parts, upload.declared_bytes());
    let admission = async {
        let term = call.term()?;
        let key = Key::try_from(call.parameter.clone()).map_err(failure)?;
        check_namespace(key.namespace()).map_err(ApiError::BadRequest)?;
        check_use(&call.permissions(), key.namespace()).map_err(ApiError::Forbidden)?;
        let bytes =
            bytes.ok_or_else(|| ApiError::BadRequest("A blob needs a Content-Length".into()))?;
        let relay = Relay::open(master, parts)?;
        master.images.catch_up(agents(master)).await;
        make_space(master, term, &key, bytes).await.map_err(failure)?;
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

/// Passes a blob on to the leader, for a client that cannot reach it.
pub(crate) async fn forward_upload(
    call: &Call<'_>,
    leader: &str,
    upload: Upload,
) -> Result<Response<Body>, ApiError> {
    let (master, parts) = (call.master, call.parts);
    let prepared =
        proxy::forwarded(parts).and_then(|request| Ok((request, Relay::open(master, parts)?)));
    let (mut request, relay) = match prepared {
        Ok(prepared) => prepared,
        Err(error) => {
            receive::reject(upload, parts);
            return Err(error);
        }
    };
    if let Some(bytes) = upload.declared_bytes() {
        request = request.header(CONTENT_LENGTH, bytes);
    }
    let content = relay.upload(Bytes::new(), upload);
    let response = proxy::exchange(leader, None, proxy::trust(master), request, content).await;
    let response = response
        .map_err(|error| ApiError::Unavailable(format!("no response from {leader}: {error}")))?;
    Ok(proxy::relay(response, proxy::JSON, &[]))
}

/// Serves all other requests.
pub(crate) async fn handle(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    // Only the leader knows the copies, so a follower asks it.
    if call.is(&routes::IMAGES)
        && let LeaderStatus::Following(address) = call.master.leadership.now()
    {
        return proxy::to_leader(call.master, &address, call.parts, Bytes::new()).await;
    }
    serve! { call;
        IMAGES => list(call).await?,
        PUSH_IMAGE(image) => push(call, image).await?,
        REMOVE_IMAGE => remove(call).await?,
    }
}

/// Validates and authorizes the name in the path.
fn name<'a>(call: &'a Call<'_>) -> Result<Reference<'a>, ApiError> {
    call.term()?;
    let reference = Reference::split(&call.parameter);
    reference.check().map_err(ApiError::BadRequest)?;
    check_use(&call.permissions(), namespace_of(reference.repository))
        .map_err(ApiError::Forbidden)?;
    if reference.id.is_some() {
        return Err(ApiError::BadRequest("expected a name with a tag, and without an id".into()));
    }
    Ok(reference)
}

async fn remove(call: &Call<'_>) -> Result<(), ApiError> {
    let Reference { repository, tag, .. } = name(call)?;
    call.commit(Command::RemoveImage { repository: repository.into(), tag: tag.into() }.into())
        .await
}

async fn push(call: &Call<'_>, image: api::Push) -> Result<api::Pushed, ApiError> {
    let (master, Reference { repository, tag, .. }) = (call.master, name(call)?);
    let (id, layers): (Digest, Arc<[Digest]>) =
        (image.id.into(), image.layers.into_iter().map(Into::into).collect());
    let keys = &blobs(repository, &id, &layers);
    let command =
        Command::PushImage { repository: repository.into(), tag: tag.into(), id, layers }.into();
    // The limits apply before the first upload.
    let checked = master.committed.machines().scheduler.platform.decide(master.now(), &command);
    checked.map_err(Rejection::from)?;
    master.images.catch_up(agents(master)).await;
    let missing = master.images.missing(keys).await;
    if missing.is_empty() {
        call.commit(command).await?;
        master.images.committed(keys);
    }
    let missing = missing.iter().map(|it| it.digest().to_owned()).collect();
    let records = master.feed.reports(|all| &all.host).into_iter();
    let architectures: BTreeSet<_> = records.map(|(_, record)| record.architecture).collect();
    Ok(api::Pushed {
        missing,
        hosts: master.images.status(keys).1,
        architectures: Vec::from_iter(architectures),
    })
}

async fn list(call: &Call<'_>) -> Result<api::Images, ApiError> {
    let master = call.master;
    leader::readable(master, &call.parts.uri).await?;
    if master.committed.machines().scheduler.platform.images.is_used {
        master.images.catch_up(agents(master)).await;
    }
    call.read(describe).await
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
            let suffix = tag.map_or_default(|it| format!(":{it}"));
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

fn failure(error: images::Error) -> ApiError {
    match error {
        images::Error::Invalid(text) => ApiError::BadRequest(text),
        images::Error::Limit(text) => ApiError::Conflict(text),
        images::Error::Full(text) | images::Error::Unavailable(text) => ApiError::BadGateway(text),
    }
}
