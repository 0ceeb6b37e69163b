//! `/explain`: reports why a framework does or does not receive offers.

use std::sync::Arc;

use history::OfferQuery;
use history::explanation::explain_with;
use http::Response;
use http::request::Parts;
use statemachine::Context;

use crate::config::quantities;
use crate::frontends::http::body::{ApiError, Body, json};
use crate::frontends::http::route::parameter;
use crate::frontends::http::{caller, read};
use crate::service::master::Master;
use crate::views::json::to_vec;

/// Handles a query with `framework_id` and the optional `role`, `agent_id` and `needs` (`cpus:4;mem:1024`).
pub(crate) async fn handle(
    master: &Arc<Master>,
    parts: &Parts,
) -> Result<Response<Body>, ApiError> {
    let snapshot = read::snapshot(master, parts).await?;
    // An explanation reveals the shares of other roles and frameworks.
    caller::permissions(master, parts).check_all().map_err(ApiError::Forbidden)?;
    let shared = snapshot.clone();
    let query = parts.uri.query().unwrap_or_default();
    let why_not = parse_query(query).map_err(ApiError::BadRequest)?;
    let question = why_not.question(snapshot.state(), &format!("at index {}", snapshot.index()));
    let question = question.map_err(|unknown| ApiError::BadRequest(unknown.to_string()))?;
    let settings = Arc::new(master.config.settings());
    // An allocation cycle over the whole cluster is slow, so it runs in the render pool.
    let subject = format!("/explain?{query} at {}", snapshot.index());
    let allocator = master.modules.allocator.clone();
    let reasons = match (&allocator, snapshot.state().frameworks.get(&question.framework)) {
        (Some(allocator), Some(framework)) => {
            allocator.reasons(framework.wire_id.to_string()).await
        }
        _ => None,
    };
    let mut exclusions = master.committed.machines().scheduler.exclusions();
    exclusions.extend(master.agent_faults.exclusions(snapshot.state()));
    let now = master.now();
    let write = move || {
        let context = Context { now, seed: 0, principal: None, settings };
        let mut explanation =
            explain_with(shared.state(), &exclusions, &context, &question, |_| None);
        if let Some(allocator) = allocator {
            allocator.annotate(&mut explanation, reasons.as_deref());
        }
        to_vec(&explanation)
    };
    Ok(snapshot.mark(json(read::text(master, subject, write).await?)))
}

fn parse_query(query: &str) -> Result<OfferQuery, String> {
    let framework =
        parameter(query, "framework_id").ok_or("Expecting 'framework_id=value' in query")?;
    let needs = quantities(parameter(query, "needs").as_deref().unwrap_or_default());
    Ok(OfferQuery {
        framework,
        role: parameter(query, "role"),
        agent: parameter(query, "agent_id"),
        needs: needs.map_err(|error| format!("needs: {error}"))?,
    })
}
