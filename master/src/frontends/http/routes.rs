//! `/routes`: lists this master's route tables, so that an audit of access can cover all of them.

use http::request::Parts;
use http::{Method, Response};
use protocol::access::Action;
use protocol::v1::{master, scheduler};
use serde_json::json;

use super::body::{self, ApiError, Body};
use super::caller;
use super::route::ROUTES;
use crate::service::master::Master;

/// Exceeds the number of every call.
const CALLS_MAX: i32 = 1000;

pub(super) fn handle(master: &Master, parts: &Parts) -> Result<Response<Body>, ApiError> {
    if parts.method != Method::GET {
        return Err(ApiError::MethodNotAllowed("GET", parts.method.to_string()));
    }
    caller::permissions(master, parts)
        .check(Action::ViewFlags, None)
        .map_err(ApiError::Forbidden)?;
    let names =
        |name: fn(i32) -> Option<&'static str>| (1..CALLS_MAX).filter_map(name).collect::<Vec<_>>();
    let routes = json!({
        "prefixes": ROUTES.iter().map(|(prefix, _)| format!("/{prefix}")).collect::<Vec<_>>(),
        "open_to_members": routes::members::list(),
        "operator_calls": names(|it| Some(master::call::Type::try_from(it).ok()?.as_str_name())),
        "scheduler_calls": names(|it| Some(scheduler::call::Type::try_from(it).ok()?.as_str_name())),
    });
    Ok(body::json(routes.to_string()))
}
