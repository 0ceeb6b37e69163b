//! The web UI and its API. Every master serves them from its own committed state.

mod actions;
mod assets;
mod fields;
mod incidents;
mod offer_reasons;
pub(crate) mod offline;
pub(crate) mod proxy;
mod reads;
mod sandbox;
mod status;
mod workloads;

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{Method, Response};
use query::{Redactor, Viewer};

use super::extensions::conditions;
use super::extensions::network::overview;
use super::http::body::{ApiError, Body};
use super::http::call::respond;
use super::http::caller;
use crate::auth::{Permissions, Realm};
use crate::quorum::leadership::LeaderStatus;
use crate::service::backups;
use crate::service::builtin::{self, Snapshot};
use crate::service::master::Master;

/// Returns whether a request is for the page itself, which contains nothing about the cluster.
pub(crate) fn is_asset(parts: &Parts) -> bool {
    parts.method.is_safe() && !parts.uri.path().starts_with("/ui/api/")
}

pub(crate) async fn handle(master: &Arc<Master>, parts: &Parts, body: Bytes) -> Response<Body> {
    let Some(request) = reads::request(parts, viewer(master, parts).await) else {
        return assets::secure(assets::handle(parts), &master.addresses());
    };
    let response = match (&parts.method, request.endpoint.as_str()) {
        (&Method::POST, "call" | "kill") => actions::handle(master, parts, &request, body).await,
        (&Method::POST, "parse") => fields::handle(master, &body),
        (method, "call" | "kill" | "parse") => {
            Err(ApiError::MethodNotAllowed("POST", method.to_string()))
        }
        (&Method::GET, "status") => Ok(status::own(master, parts).await),
        (&Method::GET, "incidents") => Box::pin(incidents::handle(master, parts, request)).await,
        (&Method::GET, "why-not") => offer_reasons::handle(master, parts, request).await,
        (&Method::GET, "unhealthy-agents") => {
            status::unhealthy_agents(master, parts, request).await
        }
        (&Method::GET, "takeover") => status::takeover(master, parts).await,
        (&Method::GET, "usage") => Box::pin(usage(master, parts)).await,
        (&Method::GET, workloads::CONDITIONS) if request.is_historical() => {
            workloads::handle(master, parts, request).await
        }
        (&Method::GET, workloads::CONDITIONS) => {
            from_leader(master, parts, |master, context| {
                respond(&routes::CONDITIONS, &conditions::overview(master, context, false))
            })
            .await
        }
        (&Method::GET, "network") => {
            from_leader(master, parts, |master, it| {
                respond(&routes::NETWORK, &overview(master, it, false))
            })
            .await
        }
        (&Method::GET, "backups") => {
            from_leader(master, parts, |master, it| {
                respond(&routes::BACKUPS, &backups::overview::describe(master, it, ""))
            })
            .await
        }
        (&Method::GET, "ingress") => ingress(master, parts).await,
        (&Method::GET, "quorum") => Ok(status::quorum(master).await),
        (&Method::GET, "files/browse" | "files/read" | "files/download" | "containers") => {
            sandbox::handle(master, parts, request).await
        }
        (_, endpoint) if endpoint.starts_with(workloads::PREFIX) => {
            workloads::handle(master, parts, request).await
        }
        // Task commands stay private in a cluster that leaves only the read-only realm open.
        (_, "entry") => match master.access.authenticate(Realm::ReadWrite, &parts.headers).await {
            Ok(_) => reads::handle(&master.queries, parts, request).await,
            Err(error) => Err(error.into()),
        },
        _ => reads::handle(&master.queries, parts, request).await,
    };
    assets::secure(response, &[])
}

/// Serves the overview of the ingress under the authentication of its own route.
async fn ingress(master: &Arc<Master>, parts: &Parts) -> Result<Response<Body>, ApiError> {
    let principal = master.access.authenticate(Realm::Services, &parts.headers).await?;
    super::ingress::read(master, parts, master.access.permissions(principal.as_ref())).await
}

/// Serves an overview in the same way that needs the agents' reports, which only the leader has.
async fn from_leader(
    master: &Arc<Master>,
    parts: &Parts,
    render: fn(&Master, scheduler_api::Context<'_>) -> Response<Body>,
) -> Result<Response<Body>, ApiError> {
    let principal = master.access.authenticate(Realm::Services, &parts.headers).await?;
    if let LeaderStatus::Following(address) = master.leadership.now() {
        return proxy::to_leader(master, &address, parts, Bytes::new()).await;
    }
    let rights = master.access.permissions(principal.as_ref());
    let render = move |master: &Master, snapshot: &Snapshot| {
        render(master, snapshot.context(master, &rights))
    };
    let response = builtin::read(master, render).await;
    response.ok_or_else(|| ApiError::Unavailable("The master is shutting down".into()))
}

/// Serves the history of usage under the authentication of its own route.
async fn usage(master: &Arc<Master>, parts: &Parts) -> Result<Response<Body>, ApiError> {
    let principal = master.access.authenticate(Realm::Services, &parts.headers).await?;
    super::usage::handle(master, parts, &master.access.permissions(principal.as_ref())).await
}

async fn viewer(master: &Master, parts: &Parts) -> Viewer {
    // A change of the ACLs, by a reload or an authorizer module, invalidates cached responses.
    let acls = master.access.acls(caller::authenticated(parts));
    let acls = acls.map(|it| blake3::hash(it.to_string().as_bytes()));
    let permissions = caller::permissions(master, parts);
    let redactor: Redactor = |permissions, state| Permissions(permissions.clone()).redacted(state);
    Viewer {
        cache_key: format!("{acls:?}{}", permissions.whose()),
        redactor: (!permissions.can_view_all()).then_some(redactor),
        hides_definitions: !may_view_definitions(master, parts).await,
        rights: permissions.0,
    }
}

/// Checks the conditions under which the built-in scheduler's API shows every definition. That API requires
/// authentication even where the read-only realm is open.
async fn may_view_definitions(master: &Master, parts: &Parts) -> bool {
    let endpoint = parts.uri.path().strip_prefix("/ui/api/");
    if !matches!(endpoint, Some("state" | "diff" | "log" | "entry" | "incidents")) {
        return false;
    }
    let principal = master.access.authenticate(Realm::Services, &parts.headers).await;
    principal.is_ok_and(|it| master.access.permissions(it.as_ref()).can_view_all())
}
