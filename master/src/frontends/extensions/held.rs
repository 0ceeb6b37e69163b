//! `/held-agents`: lists agents whose removal is deferred by a limit, and overrides that limit.

use http::request::Parts;
use http::{Method, Response};
use protocol::held::HeldAgents;

use crate::frontends::http::body::{ApiError, Body, json};
use crate::frontends::http::route::parameter;
use crate::frontends::http::{change, read};
use crate::service::master::Master;
use crate::service::operator::held::{list, mark_unreachable};
use crate::views::json::to_vec;

/// Lists the held agents (GET), or marks them unreachable (POST): those in `agentId=ID,ID`, or all.
pub(crate) async fn handle(
    master: &Master,
    parts: &Parts,
    body: &[u8],
) -> Result<Response<Body>, ApiError> {
    match parts.method {
        Method::GET => {
            let snapshot = read::snapshot(master, parts).await?;
            let held = HeldAgents { agents: list(snapshot.state()) };
            Ok(snapshot.mark(json(to_vec(&held))))
        }
        Method::POST => {
            let change = change::read(master, parts, body)?;
            let ids = parameter(&String::from_utf8_lossy(body), "agentId");
            Ok(json(to_vec(&mark_unreachable(master, &change, ids.as_deref()).await?)))
        }
        _ => Err(ApiError::MethodNotAllowed("GET, POST", parts.method.to_string())),
    }
}
