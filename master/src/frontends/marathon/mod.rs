//! Serves Marathon's API under `/v2`. A follower proxies to the leader, as Marathon's do.

mod events;
mod info;

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Method, Response, StatusCode};
use marathon::api::{self, Request};
use marathon::{Context, Error};
use scheduler_core::services::{Command, Rejection, Reply};

use crate::auth::Permissions;
use crate::frontends::http::body::{self, ApiError, Body};
use crate::frontends::http::{caller, leader, route};
use crate::frontends::ui::proxy;
use crate::leader::Transaction;
use crate::quorum::leadership::LeaderStatus;
use crate::service::builtin::{self, Snapshot};
use crate::service::master::Master;

const DEPLOYMENT_HEADER: &str = "marathon-deployment-id";
pub(super) const NO_LEADER: &str = "No leader is available; retry later";

pub(crate) async fn handle(master: &Arc<Master>, parts: &Parts, body: Bytes) -> Response<Body> {
    let request = request_of(parts, "/v2");
    let result = match master.leadership.now() {
        LeaderStatus::Leading(term) => serve(master, term, parts, request, body).await,
        LeaderStatus::Following(address) => {
            let media_type =
                if is_event_stream(&request.path) { events::MEDIA_TYPE } else { proxy::JSON };
            let response = proxy::forward(master, &address, parts, body).await;
            response.map(|it| relay(master, it, media_type))
        }
        _ => Err(ApiError::Unavailable(NO_LEADER.into())),
    };
    result.unwrap_or_else(|error| match error {
        ApiError::Unavailable(message) => {
            respond(api::Response { status: 502, ..Error::Unavailable(message).into() })
        }
        other => other.into_response(),
    })
}

/// Converts a request without its body. The path starts after `prefix`.
pub(super) fn request_of(parts: &Parts, prefix: &str) -> Request {
    let decoded = route::decode(parts.uri.path());
    let path = decoded.split_once(prefix).map_or("", |(_, path)| path).to_owned();
    let query = route::pairs(parts.uri.query().unwrap_or_default()).collect();
    Request { method: parts.method.to_string(), path, query, ..Request::default() }
}

/// Responds to `/ping`, with which clients find a live server.
pub(crate) fn ping() -> Response<Body> {
    body::buffered("text/plain; charset=utf-8", "pong")
}

fn is_event_stream(path: &str) -> bool {
    path.trim_matches('/') == "events"
}

fn relay(
    master: &Arc<Master>,
    upstream: Response<hyper::body::Incoming>,
    media_type: &'static str,
) -> Response<Body> {
    let is_stream = media_type == events::MEDIA_TYPE && upstream.status().is_success();
    let mut response = proxy::relay(
        upstream,
        media_type,
        &[DEPLOYMENT_HEADER, "mesolith-index", "mesolith-outcome"],
    );
    if is_stream {
        return response.map(|body| events::until_leader_changes(master, body));
    }
    response
        .headers_mut()
        .insert(http::header::CONTENT_TYPE, HeaderValue::from_static(proxy::JSON));
    response
}

async fn serve(
    master: &Arc<Master>,
    term: u64,
    parts: &Parts,
    request: Request,
    body: Bytes,
) -> Result<Response<Body>, ApiError> {
    let is_read = parts.method == Method::GET || parts.method == Method::HEAD;
    let permissions = caller::permissions(master, parts);
    match (request.path.trim_matches('/'), is_read) {
        ("events", true) => return events::subscribe(master, parts, &request),
        ("info", true) => return Ok(respond(info::info(master))),
        ("leader", true) => return Ok(respond(info::leader(master))),
        ("leader", false) if parts.method == Method::DELETE => {
            return Ok(respond(info::abdicate(master, &permissions, &request)));
        }
        _ => {}
    }
    if is_read {
        leader::confirm(master).await?;
        let read = move |master: &Master, snapshot: &Snapshot| {
            api::read(context(master, snapshot, &permissions), &request)
        };
        let response = builtin::read(master, read).await;
        return response.map(respond).ok_or_else(|| ApiError::Unavailable(NO_LEADER.into()));
    }
    let (bytes, options) = (body.len(), master.builtin.marathon.clone());
    // A parsed body is many times larger, so only the leader's current request has one.
    let write = move |transaction: &mut Transaction<'_>| match Request::parse_body(&body) {
        Ok(body) => writer(Request { body, ..request }, permissions, options)(transaction),
        Err(error) => error.into(),
    };
    let response = master.inbox.transact(term, bytes, caller::operator(parts), write).await;
    response.map(respond).map_err(|_| ApiError::OutcomeUnknown)
}

/// Returns the transaction that decides a write request.
pub(crate) fn writer(
    request: Request,
    permissions: Permissions,
    options: marathon::Options,
) -> impl FnOnce(&mut Transaction<'_>) -> api::Response {
    move |transaction| api::write(&mut Writer { transaction, permissions, options }, &request)
}

pub(super) fn context<'a>(
    master: &'a Master,
    snapshot: &'a Snapshot,
    permissions: &'a Permissions,
) -> Context<'a> {
    Context {
        state: &snapshot.machines.scheduler,
        view: snapshot.view(),
        permissions,
        options: &master.builtin.marathon,
    }
}

fn respond(api::Response { status, deployment, body }: api::Response) -> Response<Body> {
    let mut response =
        if body.is_empty() { body::status(StatusCode::OK) } else { body::json(body) };
    *response.status_mut() =
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    if let Some(value) = deployment.and_then(|id| HeaderValue::from_str(&id.to_string()).ok()) {
        response.headers_mut().insert(DEPLOYMENT_HEADER, value);
    }
    response
}

pub(super) struct Writer<'a, 'b> {
    pub(super) transaction: &'a mut Transaction<'b>,
    pub(super) permissions: Permissions,
    pub(super) options: marathon::Options,
}

impl api::Transaction for Writer<'_, '_> {
    fn context(&self) -> Context<'_> {
        let (state, view) = (self.transaction.state(), self.transaction.view());
        Context { state, view, permissions: &self.permissions, options: &self.options }
    }

    fn decide(&mut self, command: &Command) -> Result<Reply, Rejection> {
        self.transaction.decide(command)
    }
}
