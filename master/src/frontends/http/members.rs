//! The routes that the members of namespaces can reach. A route that is not listed is closed to them.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::StreamExt;
use http::request::Parts;
use http::{Method, Response};
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Body as _;
use platform_state::namespaces::is_node;
use protocol::access::Action;

use super::body::{ApiError, Body, boxed};
use super::{caller, route};
use crate::auth::Realm;
use crate::service::master::Master;

/// How often an idle response checks that its client still has its permissions.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The handler of each of these filters or authorizes by namespace. `*` is any method or one segment, and `**` is the
/// rest of a path. The live scenario `routes` fails for an entry that it does not try.
pub(super) const OPEN_TO_MEMBERS: &[(&str, &str)] = &[
    ("*", "api/workloads/**"),
    ("GET", "api/network"),
    ("GET", "api/network/explain"),
    ("GET", "api/ingress"),
    ("*", "api/ingress/certificates/*"),
    ("POST", "api/ingress/renewals/*"),
    ("*", "api/images/**"),
    ("GET", "api/tasks/*/*"),
    ("POST", "api/tasks/*/*/agent"),
    ("POST", "api/tasks/*/*/port-forward"),
    ("GET", "api/volumes/*"),
    ("GET", "api/volumes/*/export"),
    ("POST", "api/volumes/*/import"),
    ("POST", "api/v1"),
    ("POST", "kill-task"),
    ("GET", "state"),
    ("GET", "state-summary"),
    ("GET", "slaves"),
    ("GET", "frameworks"),
    ("GET", "tasks"),
    ("GET", "roles"),
    ("GET", "quota"),
    ("GET", "weights"),
    ("GET", "metrics/snapshot"),
    ("GET", "takeover"),
    ("GET", "held-agents"),
    ("GET", "unhealthy-agents"),
    ("GET", "v1/hosts/*"),
    ("GET", "v1/services/*"),
    ("GET", "v1/enumerate"),
    ("GET", "v1/axfr"),
    ("GET", "v1/version"),
    ("*", "v2/apps/**"),
    ("*", "v2/pods/**"),
    ("*", "v2/groups/**"),
    ("*", "v2/tasks/**"),
    ("*", "v2/deployments/**"),
    ("*", "v2/queue/**"),
    ("*", "v2/mesolith/**"),
    ("GET", "v2/events"),
    ("GET", "v2/info"),
    ("GET", "v2/leader"),
    ("*", "scheduler/**"),
    ("*", "v1/scheduler/**"),
    ("GET", "ui/api/workloads/**"),
    ("GET", "ui/api/files/*"),
    ("GET", "ui/api/containers"),
    ("GET", "ui/api/ingress"),
    ("GET", "ui/api/status"),
    ("GET", "ui/api/quorum"),
    ("GET", "ui/api/takeover"),
    ("GET", "ui/api/summary"),
    ("GET", "ui/api/timeline"),
    ("GET", "ui/api/frameworks"),
    ("GET", "ui/api/offers"),
    ("GET", "ui/api/tasks"),
    ("GET", "ui/api/task"),
    ("GET", "ui/api/agents"),
    ("GET", "ui/api/unhealthy-agents"),
    ("GET", "ui/api/reservations"),
    ("GET", "ui/api/roles"),
    ("POST", "ui/api/kill"),
];

/// Rejects an authenticated request by its route alone, unless only the ACLs apply to its principal.
pub(super) fn admit(master: &Master, realm: Realm, parts: &Parts) -> Result<(), ApiError> {
    let Some(principal) = caller::authenticated(parts) else { return Ok(()) };
    if realm == Realm::Agents || !master.access.has_standing(principal) {
        return Ok(());
    }
    let permissions = master.access.permissions(Some(principal));
    let has_actions = match realm {
        // A framework without roles needs no permission to subscribe.
        Realm::Scheduler => permissions.may_any(Action::RegisterFrameworks),
        _ => permissions.has_actions(),
    };
    let cause = if has_actions {
        return Ok(());
    } else if is_node(principal) {
        "a node may use only the routes of nodes".to_owned()
    } else if is_page(parts.uri.path()) {
        return Ok(());
    } else if permissions.namespaces().next().is_none() {
        format!(
            "it is a member of no namespace; ask an administrator to run \
             `mesolith namespace grant NAMESPACE viewer {principal}`"
        )
    } else if is_open(&parts.method, parts.uri.path()) {
        return Ok(());
    } else {
        "this requires an administrator".to_owned()
    };
    Err(ApiError::Forbidden(format!("Not authorized as '{principal}': {cause}")))
}

/// Returns whether a path is a file of the web UI, which holds no data.
fn is_page(path: &str) -> bool {
    path == "/" || path == "/ui" || path.starts_with("/ui/") && !path.starts_with("/ui/api/")
}

fn is_open(method: &Method, path: &str) -> bool {
    let method = if method == Method::HEAD { "GET" } else { method.as_str() };
    let decoded = route::decode(path);
    let path = decoded.strip_prefix("/master/").unwrap_or(&decoded);
    let matches = |pattern: &str| {
        let mut segments = path.split('/').filter(|it| !it.is_empty());
        for expected in pattern.split('/') {
            if expected == "**" {
                return true;
            }
            if segments.next().is_none_or(|it| expected != "*" && it != expected) {
                return false;
            }
        }
        segments.next().is_none()
    };
    OPEN_TO_MEMBERS.iter().any(|(own, pattern)| ["*", method].contains(own) && matches(pattern))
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
