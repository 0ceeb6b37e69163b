//! `/unhealthy-agents`: lists the agents that are not offered because they cannot run tasks.

use http::request::Parts;
use http::{Method, Response};
use serde_json::json;

use crate::frontends::http::body::{self, ApiError, Body};
use crate::frontends::http::leader;
use crate::service::master::Master;

pub(crate) async fn handle(master: &Master, parts: &Parts) -> Result<Response<Body>, ApiError> {
    if parts.method != Method::GET {
        return Err(ApiError::MethodNotAllowed("GET", parts.method.to_string()));
    }
    // Only the leader receives the reports.
    leader::readable(master, &parts.uri).await?;
    Ok(list(master))
}

/// Returns the reports that this master has.
pub(crate) fn list(master: &Master) -> Response<Body> {
    let agents = master.agent_faults.list(&master.committed.load().state);
    body::json(json!({ "agents": agents }).to_string())
}
