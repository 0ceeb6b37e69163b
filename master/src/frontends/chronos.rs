//! Serves Chronos's API under `/scheduler` and `/v1/scheduler`. A follower proxies to the leader, as Chronos's do.

use std::sync::Arc;

use bytes::Bytes;
use chronos::api::{self, Request};
use http::request::Parts;
use http::{Method, Response, StatusCode};
use marathon::Context;
use scheduler_core::jobs::Command;
use scheduler_core::services::Rejection;

use super::marathon::{NO_LEADER, Writer, context, request_of};
use crate::auth::Permissions;
use crate::frontends::http::body::{self, ApiError, Body};
use crate::frontends::http::{caller, leader};
use crate::frontends::ui::proxy;
use crate::leader::Transaction;
use crate::quorum::leadership::LeaderStatus;
use crate::service::builtin::{self, Snapshot};
use crate::service::master::Master;

const TEXT: &str = "text/plain; charset=utf-8";

pub(crate) async fn handle(master: &Arc<Master>, parts: &Parts, body: Bytes) -> Response<Body> {
    let request = request_of(parts, "/scheduler");
    let result = match master.leadership.now() {
        LeaderStatus::Leading(term) => serve(master, term, parts, request, body).await,
        LeaderStatus::Following(address) => {
            let media_type = if request.path.starts_with("/graph/") { TEXT } else { proxy::JSON };
            let response = proxy::forward(master, &address, parts, body).await;
            response.map(|it| proxy::relay(it, media_type, &["mesolith-index", "mesolith-outcome"]))
        }
        _ => Err(ApiError::Unavailable(NO_LEADER.into())),
    };
    result.unwrap_or_else(ApiError::into_response)
}

async fn serve(
    master: &Arc<Master>,
    term: u64,
    parts: &Parts,
    request: Request,
    body: Bytes,
) -> Result<Response<Body>, ApiError> {
    let permissions = caller::permissions(master, parts);
    if parts.method == Method::GET || parts.method == Method::HEAD {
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
        Err(error) => api::Response::error(&request, &error),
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

fn respond(api::Response { status, is_json, body }: api::Response) -> Response<Body> {
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut response = match (status, is_json) {
        (StatusCode::NO_CONTENT, _) => body::status(status),
        (_, true) => body::json(body),
        (_, false) => body::buffered(TEXT, body),
    };
    *response.status_mut() = status;
    response
}

impl api::Transaction for Writer<'_, '_> {
    fn context(&self) -> Context<'_> {
        marathon::api::Transaction::context(self)
    }

    fn decide(&mut self, command: &Command) -> Result<(), Rejection> {
        self.transaction.decide_jobs(command)
    }
}
