//! `/api/tasks` and `/api/volumes`: logs, commands, forwarded ports and archives, relayed to and from an agent so that
//! clients need no route to it. Any master that knows the leader serves them.

pub(crate) mod agent;
pub(crate) mod authorize;
mod calls;
mod connections;
pub(crate) mod fan_out;
mod limits;
pub(crate) mod relay;
mod task;
mod volumes;

use std::sync::Arc;

use http::Response;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::request::Parts;
use protocol::media::RECORDIO;

pub(crate) use self::relay::Payload;
use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::route::{self, Route};
use crate::frontends::http::{leader, token};
use crate::service::master::Master;

/// A response header: `required` if the agents serve no users themselves, and otherwise `optional`.
const RELAY: &str = "mesolith-relay";

/// Returns whether a call for an agent is passed on while it arrives.
pub(crate) fn is_input_stream(route: Route, parts: &Parts) -> bool {
    route == Route::Tasks && parts.headers.get(CONTENT_TYPE).is_some_and(|media| media == RECORDIO)
}

pub(crate) async fn handle(
    master: &Arc<Master>,
    route: Route,
    parts: &Parts,
    payload: Payload,
) -> Response<Body> {
    let served = tokio::select! {
        served = serve(master, route, parts, payload) => served,
        error = token::end(&master.access, parts) => Err(error.into()),
    };
    let mut response = served.unwrap_or_else(ApiError::into_response);
    let need = if master.access.is_managed() { "required" } else { "optional" };
    response.headers_mut().insert(RELAY, HeaderValue::from_static(need));
    response
}

async fn serve(
    master: &Arc<Master>,
    route: Route,
    parts: &Parts,
    payload: Payload,
) -> Result<Response<Body>, ApiError> {
    // A master that is cut off would not learn of revocations.
    leader::leader(master)?;
    let path = parts.uri.path().strip_prefix("/master").unwrap_or(parts.uri.path());
    let segments: Vec<_> = path.split('/').skip(3).map(route::decode).collect();
    let segments: Vec<_> = segments.iter().map(String::as_str).collect();
    match (route, &segments[..]) {
        (Route::Tasks, [framework, task, verb @ ..]) => {
            task::handle(master, parts, (framework, task), verb, payload).await
        }
        (Route::Volumes, [agent, verb @ ..]) => {
            volumes::handle(master, parts, agent, verb, payload).await
        }
        _ => Err(ApiError::NotFound),
    }
}
