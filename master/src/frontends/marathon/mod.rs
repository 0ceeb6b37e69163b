//! The routes of Marathon's API that concern the master: its event stream, its information and its leadership.

mod events;
mod info;

use std::sync::Arc;

use http::request::Parts;
use http::{Method, Response};
use scheduler_api::Request;

use super::workloads::respond;
use crate::auth::Permissions;
use crate::frontends::http::body::{self, ApiError, Body};
use crate::frontends::ui::proxy;
use crate::service::master::Master;

/// Responds to `/ping`, with which clients find a live server.
pub(crate) fn ping() -> Response<Body> {
    body::buffered("text/plain; charset=utf-8", "pong")
}

/// Serves a request on the leader, unless it is about services.
pub(super) fn about_master(
    master: &Arc<Master>,
    parts: &Parts,
    request: &Request,
    permissions: &Permissions,
) -> Option<Result<Response<Body>, ApiError>> {
    let is_read = parts.method == Method::GET || parts.method == Method::HEAD;
    let response = match (request.path.trim_matches('/'), is_read) {
        ("events", true) => return Some(events::subscribe(master, parts, request)),
        ("info", true) => info::info(master),
        ("leader", true) => info::leader(master),
        ("leader", false) if parts.method == Method::DELETE => {
            info::abdicate(master, permissions, request)
        }
        _ => return None,
    };
    Some(Ok(respond(response)))
}

/// Relays the leader's event stream until leadership changes.
pub(super) fn relay_events(
    master: &Master,
    upstream: Response<hyper::body::Incoming>,
) -> Response<Body> {
    let response = proxy::relay(upstream, events::MEDIA_TYPE, &[]);
    response.map(|body| events::until_leader_changes(master, body))
}
