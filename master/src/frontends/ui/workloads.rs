//! `workloads/…`: the read routes of the typed API, on this master's own states at any retained moment.

use std::sync::Arc;
use std::time::Duration;

use http::request::Parts;
use http::{Method, Response};
use protocol::access::Rights;
use query::{Engine, Request};
use scheduler_api::{Api, Context, Options};
use scheduler_core::View;
use scheduler_core::model::Uuid;
use serde_json::Value;
use statemachine::LeaderSettings;

use super::reads;
use crate::auth::Realm;
use crate::frontends::http::body::{self, ApiError, Body};
use crate::frontends::http::{call, route};
use crate::service::builtin::{self, Snapshot};
use crate::service::conditions;
use crate::service::master::Master;
use crate::service::queries::Queries;
use crate::wire::builtin::WIRE;

/// The start of these endpoints.
pub(super) const PREFIX: &str = "workloads/";
/// The endpoint of the conditions, whose past is served in the same way.
pub(super) const CONDITIONS: &str = "conditions";
const DEPLOYMENTS: &str = "workloads/deployments/";

/// How long a follower waits for the entry of the page's own change.
const CATCH_UP: Duration = Duration::from_secs(2);

/// Serves a request under the authentication and the view ACLs of the typed API.
pub(super) async fn handle(
    master: &Arc<Master>,
    parts: &Parts,
    request: Arc<Request>,
) -> Result<Response<Body>, ApiError> {
    let principal = master.access.authenticate(Realm::Services, &parts.headers).await?;
    let permissions = master.access.permissions(principal.as_ref());
    if request.is_historical() || parts.method != Method::GET {
        return from_journal(&master.queries, parts, request, permissions.0).await;
    }
    if let Some(index) = request.get("min_index").and_then(|it| it.parse::<u64>().ok()) {
        let mut applied = master.journal.watch_applied();
        let _ = tokio::time::timeout(CATCH_UP, applied.wait_for(|it| *it >= index)).await;
    }
    let read = move |master: &Master, snapshot: &Snapshot| {
        scheduler_api::read(snapshot.context(master, &permissions), Api::Workloads, typed(&request))
    };
    let response = builtin::read(master, read).await.ok_or_else(reads::busy)?;
    Ok(respond(response.status, response.body))
}

/// Serves a request from the states at its `at`, with their `index` and `time`. Nothing is edited there, so URI
/// passwords are masked.
pub(super) async fn from_journal(
    queries: &Arc<Queries>,
    parts: &Parts,
    request: Arc<Request>,
    rights: Rights,
) -> Result<Response<Body>, ApiError> {
    if parts.method != Method::GET {
        return Err(ApiError::MethodNotAllowed("GET", parts.method.to_string()));
    }
    let settings = queries.settings.clone();
    let render =
        move |engine: &Engine, request: &Request| render(engine, &settings, &rights, request);
    Ok(queries.run(request, render).await.ok_or_else(reads::busy)??)
}

fn render(
    engine: &Engine,
    settings: &LeaderSettings,
    permissions: &Rights,
    request: &Request,
) -> Result<Response<Body>, query::Error> {
    let states = engine.states(request)?;
    let view = View { cluster: &states.cluster, settings, now: states.time, wire: &WIRE };
    // A namespace of the same name may have been another team's.
    let same = permissions.namespaces().filter(|(name, _)| {
        let created_at = states.scheduler.platform.namespaces.created_at(name);
        created_at.is_some_and(|it| it.0 == permissions.creation_time(name))
    });
    let same = same.map(|(name, is_operator)| (name.into(), is_operator));
    let context = Context {
        state: &states.scheduler,
        view,
        permissions: &permissions.clone().with_namespaces(same),
        options: &Options::default(),
        failing_requests: None,
        progress: None,
    };
    if request.endpoint == CONDITIONS {
        return Ok(call::respond(&routes::CONDITIONS, &conditions::list(context, None, false)));
    }
    let response = scheduler_api::read(context, Api::Workloads, typed(request));
    let mut document: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    // The typed API has just decided that the principal may view the deployment.
    let id = request.endpoint.strip_prefix(DEPLOYMENTS).and_then(Uuid::parse);
    if let Some(deployment) = id.and_then(|it| states.scheduler.deployment(it))
        && response.status == 200
        && request.get("history").is_some()
    {
        document["history"] = serde_json::json!(engine.rollout(deployment)?);
    }
    protocol::redact::json(&mut document);
    if let Some(fields) = document.as_object_mut() {
        fields
            .extend([("index".into(), states.index.into()), ("time".into(), states.time.0.into())]);
    }
    Ok(respond(response.status, document.to_string()))
}

fn typed(request: &Request) -> scheduler_api::Request {
    let path = route::decode(request.endpoint.strip_prefix(PREFIX).unwrap_or_default());
    let query = request.parameters.clone();
    scheduler_api::Request {
        method: "GET".into(),
        path,
        query,
        ..scheduler_api::Request::default()
    }
}

fn respond(status: u16, document: impl Into<bytes::Bytes>) -> Response<Body> {
    let mut response = body::json(document.into());
    *response.status_mut() = status.try_into().unwrap_or(http::StatusCode::INTERNAL_SERVER_ERROR);
    response
}
