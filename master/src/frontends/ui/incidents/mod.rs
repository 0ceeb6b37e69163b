//! Serves `mesolith why`: the journal's incidents, with the evidence that only a running cluster has.

mod waiting;

use std::sync::Arc;

use http::Response;
use http::request::Parts;
use query::{Engine, Request};

use super::reads;
use crate::frontends::http::body::{self, ApiError, Body};
use crate::frontends::http::caller;
use crate::service::master::Master;

pub(super) async fn handle(
    master: &Arc<Master>,
    parts: &Parts,
    request: Arc<Request>,
) -> Result<Response<Body>, ApiError> {
    let (now, permissions) = (master.now(), caller::permissions(master, parts));
    let read = move |engine: &Engine, request: &Request| engine.incidents(request, now);
    let mut report = master.queries.run(request.clone(), read).await.ok_or_else(reads::busy)??;
    if report.until >= now.0 && report.host.is_none() {
        report = waiting::add(master, permissions.clone(), report).await.ok_or_else(reads::busy)?;
    }
    Ok(body::json(serde_json::to_vec(&report).unwrap_or_default()))
}
