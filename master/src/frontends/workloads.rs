//! Serves the APIs of services and jobs: the typed one, Marathon's and Chronos's. A follower proxies to the leader.

use std::sync::Arc;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderValue, Method, Response, StatusCode};
use scheduler_api::{Api, Context, Error, Request, Upload};

use super::{compose, marathon, webhook_urls};
use crate::frontends::http::body::{self, ApiError, Body};
use crate::frontends::http::{caller, change, leader, long_poll, route};
use crate::frontends::ui::proxy;
use crate::quorum::leadership::LeaderStatus;
use crate::service::backups::conflicts::all_kept;
use crate::service::builtin::{self, Changed, PendingChange, Snapshot};
use crate::service::ingress::overview::failing_requests;
use crate::service::master::Master;
use crate::service::secrets;

const TEXT: &str = "text/plain; charset=utf-8";
const NO_LEADER: &str = "No leader is available; retry later";
const RELAYED_HEADERS: &[&str] = &[
    "etag",
    "location",
    marathon::LEADER_HEADER,
    "marathon-deployment-id",
    "mesolith-index",
    "mesolith-outcome",
];

pub(crate) async fn handle(
    master: &Arc<Master>,
    api: Api,
    parts: &Parts,
    body: Bytes,
) -> Response<Body> {
    let request = request_of(api, parts);
    let result = match master.leadership.now() {
        LeaderStatus::Leading(term) => {
            let mut result = serve(master, term, (api, request), parts, body).await;
            if let (Api::Marathon, Ok(response)) = (api, &mut result) {
                marathon::name_leader(master, response);
            }
            result
        }
        LeaderStatus::Following(address) => {
            let upstream = proxy::forward(master, &address, parts, body).await;
            upstream.map(|it| relay(master, api, &request, it))
        }
        _ => Err(no_leader()),
    };
    result.unwrap_or_else(|error| match error {
        // Marathon's clients try the next server after 502.
        ApiError::Unavailable(message) if api == Api::Marathon => {
            respond(scheduler_api::Response { status: 502, ..Error::Unavailable(message).into() })
        }
        ApiError::Unavailable(message) if api == Api::Workloads => {
            respond(Error::Unavailable(message).into())
        }
        other => other.into_response(),
    })
}

fn no_leader() -> ApiError {
    ApiError::Unavailable(NO_LEADER.into())
}

/// Converts a request without its body.
fn request_of(api: Api, parts: &Parts) -> Request {
    let prefix = match api {
        Api::Workloads => "/api/workloads",
        Api::Marathon => "/v2",
        Api::Chronos => "/scheduler",
    };
    let decoded = route::decode(parts.uri.path());
    let path = decoded.split_once(prefix).map_or("", |(_, path)| path).to_owned();
    let query = route::pairs(parts.uri.query().unwrap_or_default()).collect();
    let header =
        |name: &'static str| Some((name, parts.headers.get(name)?.to_str().ok()?.to_owned()));
    let headers = ["user-agent", "accept", "content-type"].into_iter().filter_map(header).collect();
    Request { method: parts.method.to_string(), path, query, headers, ..Request::default() }
}

fn relay(
    master: &Master,
    api: Api,
    request: &Request,
    upstream: Response<hyper::body::Incoming>,
) -> Response<Body> {
    let is_success = upstream.status().is_success();
    match (api, &request.segments()[..]) {
        (Api::Marathon, ["events"]) if is_success => marathon::relay_events(master, upstream),
        (Api::Chronos, ["graph", _]) => proxy::relay(upstream, TEXT, RELAYED_HEADERS),
        _ => {
            let is_json = upstream.headers().get(CONTENT_TYPE).is_some_and(|it| it == proxy::JSON);
            let mut response = proxy::relay(upstream, proxy::JSON, RELAYED_HEADERS);
            if is_json || api == Api::Marathon {
                response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(proxy::JSON));
            }
            response
        }
    }
}

async fn serve(
    master: &Arc<Master>,
    term: u64,
    (api, request): (Api, Request),
    parts: &Parts,
    body: Bytes,
) -> Result<Response<Body>, ApiError> {
    let permissions = caller::permissions(master, parts);
    if api == Api::Marathon
        && let Some(response) = marathon::about_master(master, parts, &request, &permissions)
    {
        return response;
    }
    if compose::is_route(api, &request) {
        leader::confirm(master).await?;
        let client = compose::Client { master, term, caller: caller::operator(parts), permissions };
        let result = Box::pin(client.handle(request, body)).await;
        return Ok(respond(result.unwrap_or_else(Into::into)));
    }
    if parts.method == Method::GET || parts.method == Method::HEAD {
        let render = || read(master, (api, request.clone()), caller::permissions(master, parts));
        return long_poll::serve(master, parts, shows_progress(&request), render)
            .await
            .map(respond);
    }
    let (resolved_api, mut resolved) = api.resolve(request.clone());
    let names_copy = resolved.segments().first() == Some(&"copies");
    let upload = Upload::of(&resolved).filter(|_| resolved_api == Api::Workloads);
    let pending = if let Some(upload) = upload {
        match secrets::attachment((master, term), &permissions, (upload, &resolved), body).await {
            Ok(attachment) => resolved.attachment = Some(attachment),
            Err(error) => return Ok(respond(error.into())),
        }
        // An upload can be repeated. It gets no receipt, whose key would be a hash of the secret.
        let (api, request) = (resolved_api, resolved);
        PendingChange { api, request, body: Bytes::new(), key: None, permissions }
    } else {
        let body = match seal_fields((master, term), &permissions, &mut resolved, body).await {
            Ok(body) => body,
            Err(error) => return Ok(respond(error.into())),
        };
        // The body no longer has the secrets of a release, of which the key would be a hash.
        let (key, attachment) = (change::workload_key(parts, &body), resolved.attachment);
        let kept_copies = if names_copy { all_kept(master) } else { Vec::new() };
        PendingChange {
            api,
            request: Request { attachment, kept_copies, ..request.clone() },
            body,
            key,
            permissions,
        }
    };
    let changed = builtin::change(master, term, caller::operator(parts), pending).await;
    if let (Api::Marathon, Changed::Decided(response) | Changed::Nothing(response)) =
        (api, &changed)
    {
        marathon::announce_conflict(master, &request, response);
    }
    match changed {
        Changed::Decided(response) => Ok(respond(response)),
        // The state that it read counts only if this master still leads.
        Changed::Nothing(response) => leader::confirm(master).await.map(|()| respond(response)),
        Changed::ShuttingDown => Err(no_leader()),
        Changed::Unknown => Err(ApiError::OutcomeUnknown),
    }
}

fn shows_progress(request: &Request) -> bool {
    matches!(request.segments().first(), Some(&("operations" | "drains")))
}

/// Renders a GET, with what only the leader knows.
async fn read(
    master: &Arc<Master>,
    (api, request): (Api, Request),
    permissions: crate::auth::Permissions,
) -> Result<scheduler_api::Response, ApiError> {
    leader::confirm(master).await?;
    let render = move |master: &Master, snapshot: &Snapshot| {
        let (failing, context) = (failing_requests(master), snapshot.context(master, &permissions));
        let progress = shows_progress(&request).then(|| master.feed.assignments().progress.clone());
        scheduler_api::read(
            Context { failing_requests: Some(&failing), progress: progress.as_ref(), ..context },
            api,
            request,
        )
    };
    builtin::read(master, render).await.ok_or_else(no_leader)
}

pub(super) fn respond(response: scheduler_api::Response) -> Response<Body> {
    let scheduler_api::Response { status, headers, is_json, body } = response;
    let mut response = match (is_json, body.is_empty()) {
        (true, true) => body::status(StatusCode::OK),
        (true, false) => body::json(body),
        (false, _) => body::buffered(TEXT, body),
    };
    *response.status_mut() =
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    for (name, value) in headers {
        if let Ok(value) = HeaderValue::from_str(&value) {
            response.headers_mut().insert(name, value);
        }
    }
    response
}

/// Attaches the fields of a JSON body that the journal must not have in plaintext, and returns the body to admit.
async fn seal_fields(
    (master, term): (&Arc<Master>, u64),
    permissions: &crate::auth::Permissions,
    request: &mut Request,
    body: Bytes,
) -> Result<Bytes, Error> {
    request.attachment =
        webhook_urls::attachment((master, term), permissions, request, &body).await?;
    Box::pin(compose::plaintext::detach((master, term), permissions, request, body)).await
}
