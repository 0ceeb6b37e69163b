//! Operator actions. A follower forwards them, because a page cannot follow a redirect to the leader.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_TYPE, VIA};
use http::request::Parts;
use http::uri::PathAndQuery;
use http::{Response, StatusCode};
use query::Request;

use super::proxy;
use crate::frontends::http::body::{ApiError, Body, status};
use crate::frontends::http::change;
use crate::frontends::v1;
use crate::quorum::leadership::LeaderStatus;
use crate::service::master::Master;
use crate::service::operator::tasks;

const JSON: &str = "application/json";
const FORWARDED: &str = "1.1 mesolith";

pub(super) async fn answer(
    master: &Arc<Master>,
    parts: &Parts,
    request: &Request,
    body: Bytes,
) -> Result<Response<Body>, ApiError> {
    if parts.headers.get(CONTENT_TYPE).is_none_or(|it| it != JSON) {
        return Err(ApiError::BadRequest(format!("Expecting 'Content-Type' of {JSON}")));
    }
    if let LeaderStatus::Following(leader) = master.stand.now() {
        if parts.headers.get(VIA).is_some_and(|it| it == FORWARDED) {
            return Err(ApiError::Unavailable("No leader elected".into()));
        }
        let path = parts.uri.path_and_query().map_or("", PathAndQuery::as_str);
        let mut forwarded =
            proxy::on_behalf_of(parts, path).header(VIA, FORWARDED).header(ACCEPT, JSON);
        for name in ["content-type", "idempotency-key", "if-match"] {
            if let Some(value) = parts.headers.get(name) {
                forwarded = forwarded.header(name, value);
            }
        }
        let response = proxy::send(&leader, None, proxy::trust(master), forwarded, body).await?;
        return Ok(proxy::relay(response, JSON, &["etag", "mesolith-index", "mesolith-outcome"]));
    }
    if request.endpoint == "call" {
        return Box::pin(v1::operator::answer(master, parts, body)).await;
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
