//! `/metrics` and `/metrics/prometheus`: all metrics in the Prometheus text format.

use std::sync::Arc;

use http::Response;
use http::request::Parts;
use protocol::access::Action;

use statemachine::State;

use crate::auth::Permissions;
use crate::frontends::http::body::{ApiError, Body, buffered};
use crate::frontends::http::{caller, read};
use crate::service::master::Master;
use crate::service::metrics;

/// Returns this master's metrics, whether or not it leads.
pub(crate) async fn handle(
    master: &Arc<Master>,
    parts: &Parts,
) -> Result<Response<Body>, ApiError> {
    let permissions = caller::permissions(master, parts);
    permissions.check(Action::GetEndpoints, Some("/metrics")).map_err(ApiError::Forbidden)?;
    let is_conventional = parts.uri.path().trim_end_matches('/').ends_with("/prometheus");
    let write = move |master: &Master, _: &State, permissions: &Permissions| {
        let all = metrics::snapshot(master, permissions);
        Some(if is_conventional { all.exposition() } else { all.prometheus() }.into())
    };
    let key = if is_conventional { "/metrics/prometheus" } else { "/metrics" };
    let (_, text) = read::view(master, permissions, key, write).await?;
    Ok(buffered("text/plain; version=0.0.4; charset=utf-8", text.unwrap_or_default()))
}
