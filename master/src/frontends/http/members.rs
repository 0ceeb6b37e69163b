//! Limits the members of namespaces to the routes that are open to them.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::StreamExt;
use http::Response;
use http::request::Parts;
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Body as _;
use platform_state::namespaces::is_node;
use platform_state::people::is_metrics_reader;
use protocol::access::Action;

use super::body::{ApiError, Body, boxed};
use super::caller;
use super::route::{self, Route};
use crate::auth::Realm;
use crate::service::master::Master;

/// How often an idle response checks that its client still has its permissions.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

const METRICS_PATHS: [&str; 3] = ["/metrics", "/metrics/prometheus", "/metrics/snapshot"];

/// Rejects an authenticated request by its route alone, unless only the ACLs apply to its principal.
pub(super) fn admit(master: &Master, realm: Realm, parts: &Parts) -> Result<(), ApiError> {
    let Some(principal) = caller::authenticated(parts) else { return Ok(()) };
    if realm == Realm::Agents || !master.access.has_standing(principal) {
        return Ok(());
    }
    let permissions = master.access.permissions(Some(principal));
    let has_actions = match realm {
        // A framework without roles needs no permission to subscribe.
        Realm::Scheduler => {
            permissions.may_any(Action::RegisterFrameworks)
                || scheduler_api::permissions::operated_namespaces(&permissions).next().is_some()
        }
        _ => permissions.has_actions(),
    };
    let cause = if is_metrics_reader(principal) {
        if METRICS_PATHS.contains(&parts.uri.path()) {
            return Ok(());
        }
        format!("it may read only {}", METRICS_PATHS.join(", "))
    } else if let Some(namespace) = permissions.identity_of() {
        if realm == Realm::Scheduler || is_open_read(parts) {
            return Ok(());
        }
        format!("an identity may only run and read the frameworks of the namespace {namespace}")
    } else if has_actions {
        return Ok(());
    } else if is_node(principal) {
        "a node may use only the routes of nodes".to_owned()
    } else if is_page(parts.uri.path()) {
        return Ok(());
    } else if master.access.suspended_at().is_some() {
        "the masters were restored, which suspends all members and added administrators until \
         `mesolith backup confirm-restore`"
            .to_owned()
    } else if permissions.namespaces().next().is_none() {
        format!(
            "it is a member of no namespace; ask an administrator to run \
             `mesolith namespace grant NAMESPACE viewer {principal}`"
        )
    } else if realm == Realm::Scheduler {
        "a viewer runs no framework; ask an administrator to make it an operator".to_owned()
    } else if routes::members::is_open(parts.method.as_str(), &route::decode(parts.uri.path())) {
        return Ok(());
    } else {
        "this requires an administrator".to_owned()
    };
    Err(ApiError::Forbidden(format!("Not authorized as '{principal}': {cause}")))
}

/// Returns whether a request is a member's read, or a call of the operator API or about a task, which authorize each type.
fn is_open_read(parts: &Parts) -> bool {
    let path = route::decode(parts.uri.path());
    (parts.method.is_safe()
        || matches!(Route::find(parts.uri.path()), Some(Route::Operator | Route::Tasks)))
        && routes::members::is_open(parts.method.as_str(), &path)
}

/// Returns whether a path is a file of the web UI, which holds no data.
fn is_page(path: &str) -> bool {
    path == "/" || path == "/ui" || path.starts_with("/ui/") && !path.starts_with("/ui/api/")
}

/// Aborts a streamed response once its client loses a membership, or is no longer an administrator.
pub(super) fn while_authorized(
    master: &Arc<Master>,
    parts: &Parts,
    response: Response<Body>,
) -> Response<Body> {
    let is_streamed = response.body().size_hint().exact().is_none();
    let principal = caller::authenticated(parts);
    let Some(principal) = principal.filter(|it| is_streamed && master.access.has_standing(it))
    else {
        return response;
    };
    let (master, principal) = (master.clone(), principal.clone());
    let granted = master.access.permissions(Some(&principal));
    let mut timer = tokio::time::interval(RECHECK_INTERVAL);
    timer.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    response.map(|body| {
        let mut frames = BodyStream::new(body);
        boxed(StreamBody::new(futures::stream::poll_fn(move |context| {
            while timer.poll_tick(context).is_ready() {}
            if !master.access.permissions(Some(&principal)).retains(&granted) {
                return Poll::Ready(Some(Err("the client's permissions were revoked".into())));
            }
            frames.poll_next_unpin(context)
        })))
    })
}
