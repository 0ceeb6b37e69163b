//! The routes that remove an agent or a node for good.

use routes::types::StartRetirement;
use scheduler_admission::{Context, Error, Intent, Request};
use scheduler_core::model::operations::{Discarded, RetiredHost, Retirement, Work};
use scheduler_core::services::Rejection;

use super::{Route, operations};

/// The maximum number of names in `discard`, and the maximum length of each.
const NAMES_MAX: usize = 1000;
const NAME_BYTES_MAX: usize = 1024;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::change(routes::RETIRE_AGENT, |reader, request, agent, body| {
            let id = reader.context.view.cluster.find_agent(agent);
            let id =
                id.ok_or_else(|| Error::NotFound(format!("Agent '{agent}' does not exist")))?;
            start(reader.context, request, RetiredHost::Agent(id), &body)
        }),
        Route::change(routes::RETIRE_NODE, |reader, request, node, body| {
            start(reader.context, request, RetiredHost::Node(node.into()), &body)
        }),
    ]
}

/// Reads the names of the data that a request gives up.
pub(super) fn discarded(names: &[String]) -> Result<Discarded, Error> {
    if names.len() > NAMES_MAX
        || names.iter().any(|name| !(1..=NAME_BYTES_MAX).contains(&name.len()))
    {
        let cause = format!("must be at most {NAMES_MAX} names of 1 to {NAME_BYTES_MAX} bytes");
        return Err(Error::invalid("/discard", cause));
    }
    Ok(Discarded(names.iter().map(|name| name.as_str().into()).collect()))
}

fn start(
    context: Context<'_>,
    request: &Request,
    host: RetiredHost,
    body: &StartRetirement,
) -> Result<Intent, Error> {
    let retirement = Retirement::new(host, body.force, discarded(&body.discard)?);
    // A rejection names the data of any namespace.
    if !context.may_view_all()
        && matches!(retirement.check(context.state, context.view), Err(Rejection::Conflict(_)))
    {
        let cause = "The host has tasks or data that the request does not give up; an administrator can list them";
        return Err(Error::Forbidden(cause.into()));
    }
    Ok(operations::submit(request, Work::Retirement(retirement)))
}
