//! `/metrics` and `/metrics/prometheus`: all metrics in the Prometheus text format.

use std::sync::Arc;

use http::Response;
use http::request::Parts;
use protocol::access::Action;

use statemachine::State;

use crate::auth::Rights;
use crate::frontends::http::body::{ApiError, Body, whole};
use crate::frontends::http::{caller, read};
use crate::service::master::Master;
use crate::service::metrics;

/// Answers with the metrics of this master, leader or not.
pub(crate) async fn answer(
    master: &Arc<Master>,
    parts: &Parts,
) -> Result<Response<Body>, ApiError> {
    let rights = caller::rights(master, parts);
    rights.check(Action::GetEndpoints, Some("/metrics")).map_err(ApiError::Forbidden)?;
    let is_conventional = parts.uri.path().trim_end_matches('/').ends_with("/prometheus");
    let write = move |master: &Master, _: &State, rights: &Rights| {
        let all = metrics::snapshot(master, rights);
        Some(if is_conventional { all.exposition() } else { all.prometheus() }.into())
    };
    let key = if is_conventional { "/metrics/prometheus" } else { "/metrics" };
    let (_, text) = read::view(master, rights, key, write).await?;
    Ok(whole("text/plain; version=0.0.4; charset=utf-8", text.unwrap_or_default()))
}
