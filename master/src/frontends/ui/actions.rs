//! Operator actions. A follower forwards them, because a page cannot follow a redirect to the leader.

use std::sync::Arc;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{Response, StatusCode};
use query::Request;

use super::proxy::{self, JSON};
use crate::frontends::http::body::{ApiError, Body, status};
use crate::frontends::http::change;
use crate::frontends::v1;
use crate::quorum::leadership::LeaderStatus;
use crate::service::master::Master;
use crate::service::operator::tasks;

pub(super) async fn handle(
    master: &Arc<Master>,
    parts: &Parts,
    request: &Request,
    body: Bytes,
) -> Result<Response<Body>, ApiError> {
    if parts.headers.get(CONTENT_TYPE).is_none_or(|it| it != JSON) {
        return Err(ApiError::BadRequest(format!("Expecting 'Content-Type' of {JSON}")));
    }
    if let LeaderStatus::Following(leader) = master.leadership.now() {
        return proxy::to_leader(master, &leader, parts, body).await;
    }
    if request.endpoint == "call" {
        return Box::pin(v1::operator::handle(master, parts, body)).await;
    }
    let change = change::read(master, parts, parts.uri.query().unwrap_or_default().as_bytes())?;
    tasks::kill(
        master,
        &change,
        request.required("framework_id")?,
        request.required("task_id")?,
        None,
    )
    .await?;
    Ok(status(StatusCode::OK))
}
