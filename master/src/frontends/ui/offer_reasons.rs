//! "Why no offer?": replaces DRF's predictions with agent faults and the reasons of an allocator module.

use std::sync::Arc;

use bytes::Bytes;
use http::Response;
use http::request::Parts;
use modules::api::Reason;
use protocol::explanation::Explanation;
use query::Request;

use super::{proxy, reads};
use crate::frontends::http::body::{ApiError, Body};
use crate::leader::annotate_unhealthy;
use crate::quorum::leadership::LeaderStatus;
use crate::service::master::Master;

const NOT_RECORDED: &str = "reasons are available only for a framework's current state";

pub(super) async fn handle(
    master: &Master,
    parts: &Parts,
    request: Arc<Request>,
) -> Result<Response<Body>, ApiError> {
    // The query engine rejects a client with a filtered view.
    let allocator = master.modules.allocator.clone().filter(|_| request.viewer.redactor.is_none());
    let is_current = request.get("at").is_none_or(|at| at == "now");
    let unhealthy = if is_current {
        master.agent_faults.list(&master.committed.load().state)
    } else {
        Vec::new()
    };
    let Some(allocator) = allocator else {
        // Only the leader knows the unhealthy agents. Without it, the rest of the explanation still holds.
        if is_current
            && let LeaderStatus::Following(leader) = master.leadership.now()
            && let Ok(response) = proxy::to_leader(master, &leader, parts, Bytes::new()).await
        {
            return Ok(response);
        }
        let annotate = move |it: &mut Explanation| annotate_unhealthy(it, &unhealthy);
        return reads::handle_annotated(&master.queries, parts, request, annotate).await;
    };
    let is_known = |id: &&str| master.committed.load().state.framework_by_wire_id(id).is_some();
    let framework = request.get("framework_id").filter(is_known).map(str::to_owned);
    let reasons = match framework {
        Some(framework) if is_current => {
            // Only the leader's module receives the cluster state.
            if let LeaderStatus::Following(leader) = master.leadership.now() {
                return proxy::to_leader(master, &leader, parts, Bytes::new()).await;
            }
            allocator.reasons(framework).await
        }
        _ => Some(vec![Reason { text: NOT_RECORDED.to_owned(), ..Reason::default() }]),
    };
    let annotate = move |it: &mut Explanation| {
        allocator.annotate(it, reasons.as_deref());
        annotate_unhealthy(it, &unhealthy);
    };
    reads::handle_annotated(&master.queries, parts, request, annotate).await
}
