//! The routes below `/api/volumes/{agent}`, which name a service's volume by the parameters `role` and `id`.

use std::sync::Arc;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{Method, Request, Response};
use platform_state::audit::Access;
use scheduler_core::template::VolumeKind;
use scheduler_core::volumes;

use super::agent::{Link, pair};
use super::authorize::check_volume;
use super::relay::{Payload, Relay};
use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::{audit, caller, route};
use crate::service::builtin::{self, Snapshot};
use crate::service::master::Master;

pub(super) async fn handle(
    master: &Arc<Master>,
    parts: &Parts,
    agent: &str,
    verb: &[&str],
    payload: Payload,
) -> Result<Response<Body>, ApiError> {
    let parameter = |name: &str| {
        route::parameter(parts.uri.query().unwrap_or_default(), name).unwrap_or_default()
    };
    let (agent, role, id) =
        (master.committed.load().state.parse_agent(agent), parameter("role"), parameter("id"));
    let is_set = |name: &str| parameter(name) == "true";
    let query = format!(
        "{}&{}&live={}&replace={}",
        pair("role", &role),
        pair("id", &id),
        is_set("live"),
        is_set("replace")
    );
    let permissions = caller::permissions(master, parts);
    let viewer = permissions.clone();
    let find = move |master: &Master, snapshot: &Snapshot| {
        let context = snapshot.context(master, &viewer);
        let mut all = volumes::list(context.state, context.view.cluster).into_iter();
        all.find(|it| {
            Some(it.agent) == agent && *it.role == role && it.persistence_id.as_deref() == Some(&id)
        })
        .filter(|it| context.may_view_volume(it))
    };
    let volume = builtin::read(master, find).await.flatten();
    let volume = volume.ok_or_else(|| ApiError::Unknown("No service has such a volume".into()))?;
    check_volume(&permissions, &volume, verb == ["import"] || parameter("access") == "import")?;
    let (link, relay) = (Link::to(master, parts, agent)?, Relay::open(master, parts)?);
    if let [action @ ("export" | "import")] = verb {
        let id = volume.persistence_id.as_deref().unwrap_or_default();
        let (workload, detail) =
            (volume.service.to_string(), format!("volume {}", id.split('#').nth(1).unwrap_or(id)));
        audit::granted(
            master,
            parts,
            Access { action: (*action).into(), workload, detail, ..Access::default() },
        )
        .await?;
    }
    let response = match (&parts.method, verb, payload) {
        (&Method::GET, [], _) => return link.confirm().await,
        (&Method::GET, ["export"], _) => {
            link.send(|| Request::get(format!("/volumes/export?{query}")), Bytes::new()).await?
        }
        (&Method::POST, ["import"], Payload::Arriving(upload)) => {
            let request = Request::post(format!("/volumes/import?{query}"))
                .header(CONTENT_TYPE, "application/x-tar");
            link.stream(request, relay.upload(Bytes::new(), upload)).await?
        }
        // Only a task's mount shows that its namespace may still read a host path.
        (&Method::POST, ["keep"], _) if volume.state != volumes::VolumeState::InUse => {
            return Err(ApiError::Conflict("No task uses the volume".into()));
        }
        (&Method::POST, ["keep"], _) => {
            let path = volume.origin.as_deref().filter(|_| volume.kind == VolumeKind::HostPath);
            let (file, path) =
                (pair("file", &parameter("file")), pair("hostPath", path.unwrap_or_default()));
            link.send(
                || Request::post(format!("/volumes/keep?{query}&{file}&{path}")),
                Bytes::new(),
            )
            .await?
        }
        _ => return Err(ApiError::NotFound),
    };
    Ok(relay.respond(response))
}
