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

pub(super) const LEADER_HEADER: &str = "x-marathon-leader";

/// Responds to `/ping`, with which clients find a live server. A client that accepts JSON and no text gets JSON.
pub(crate) fn ping(parts: &Parts) -> Response<Body> {
    let accepts = |media_type: &str| {
        let mut values = parts.headers.get_all(http::header::ACCEPT).iter();
        values.any(|it| it.to_str().is_ok_and(|it| it.contains(media_type)))
    };
    if accepts(proxy::JSON) && !accepts("text/") {
        return body::buffered(proxy::JSON, "\"pong\"");
    }
    body::buffered("text/plain; charset=utf-8", "pong")
}

/// Adds the URL of this master to its response as the leader.
pub(super) fn name_leader(master: &Master, response: &mut Response<Body>) {
    if let Ok(url) = master.public_url().parse() {
        response.headers_mut().insert(LEADER_HEADER, url);
    }
}

/// Sends `group_change_failed` to the event streams if a change was rejected as a conflict.
pub(super) fn announce_conflict(
    master: &Master,
    request: &Request,
    response: &scheduler_api::Response,
) {
    if let Some(event) = marathon::events::of_conflict(request, response, master.now()) {
        // Sending fails only without a subscriber.
        drop(master.builtin.conflicts.send(event));
    }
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
