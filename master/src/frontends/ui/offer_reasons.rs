//! "Why no offer?": adds the reasons of an allocator module, which only the leader knows.

use std::sync::Arc;

use bytes::Bytes;
use http::Response;
use http::request::Parts;
use modules::api::Reason;
use protocol::explanation::Explanation;
use query::Request;

use super::{proxy, reads};
use crate::frontends::http::body::{ApiError, Body};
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
    let Some(allocator) = allocator else {
        return reads::handle_annotated(&master.queries, parts, request, |_| {}).await;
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
    let annotate = move |it: &mut Explanation| allocator.annotate(it, reasons.as_deref());
    reads::handle_annotated(&master.queries, parts, request, annotate).await
}
