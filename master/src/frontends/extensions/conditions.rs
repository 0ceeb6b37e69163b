//! `/api/conditions`: the problems that a client may view.

use http::Response;
use routes::types::Conditions;
use scheduler_api::Context;

use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::call::{Call, serve};
use crate::quorum::leadership::LeaderStatus;
use crate::service::conditions::{collect, list};
use crate::service::master::Master;

pub(crate) async fn handle(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    call.term()?;
    let all = match call.query("all").as_deref() {
        None | Some("false") => false,
        Some("" | "true") => true,
        Some(_) => {
            return Err(ApiError::BadRequest("The parameter 'all' must be true or false".into()));
        }
    };
    serve! { call;
        CONDITIONS => call.read(move |master, context| overview(master, context, all)).await?,
    }
}

/// Lists the conditions. A master that does not lead has no reports, and relies on the recorded conditions instead.
pub(crate) fn overview(master: &Master, context: Context<'_>, all: bool) -> Conditions {
    let leads = matches!(master.leadership.now(), LeaderStatus::Leading(_));
    list(context, leads.then(|| collect(master, context.state, context.view)).as_ref(), all)
}
