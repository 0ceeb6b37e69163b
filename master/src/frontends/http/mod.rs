//! HTTP routing, authentication and response handling shared by all front ends.

pub(crate) mod archive;
pub(crate) mod audit;
pub(crate) mod body;
pub(crate) mod call;
pub(crate) mod caller;
pub(crate) mod change;
mod compress;
pub(crate) mod document;
pub(crate) mod leader;
pub(crate) mod long_poll;
mod members;
pub(crate) mod misspelled;
pub(crate) mod outcome;
mod problem;
pub(crate) mod read;
pub(crate) mod receive;
pub(crate) mod route;
mod routes;
pub(crate) mod token;

use std::sync::Arc;

use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::request::Parts;
use http::{Method, Request, Response};
use hyper::body::Body as _;
use protocol_server::exposure::pages;
use protocol_server::http::request_log::RequestLog;

use body::ApiError;
pub(crate) use body::{Body, boxed};
use call::Call;
use caller::Authenticated;
pub(crate) use caller::Peer;
use route::{Feature, Route};

use crate::frontends::classic;
use crate::frontends::classic::files;
use crate::frontends::extensions::events;
use crate::frontends::extensions::explain;
use crate::frontends::extensions::keys;
use crate::frontends::extensions::kill_task;
use crate::frontends::extensions::prometheus;
use crate::frontends::extensions::{backup, ready};
use crate::frontends::extensions::{held, takeover, unhealthy};
use crate::frontends::marathon;
use crate::frontends::tasks::{self, Payload};
use crate::frontends::transport::Upload;
use crate::frontends::ui;
use crate::frontends::v1::operator;
use crate::frontends::v1::scheduler;
use crate::quorum::leadership::LeaderStatus;
use crate::service::master::Master;

/// The header with which a client that cannot reach the leader asks a follower to forward its request.
const FORWARD: &str = "mesolith-forward";

/// Handles one HTTP request.
pub(crate) async fn handle(master: Arc<Master>, request: Request<Upload>) -> Response<Body> {
    let log = RequestLog::start(&request, request.extensions().get::<Peer>().map(|peer| peer.0));
    let (mut parts, upload) = request.into_parts();
    protocol_server::http::keep_last_headers(&mut parts.headers);
    let is_head = parts.method == Method::HEAD;
    master.counters.count("http_requests");
    let _in_flight = master.counters.requests.enter();
    let mut response =
        serve(&master, &mut parts, upload).await.unwrap_or_else(ApiError::into_response);
    if matches!(response.status().as_u16(), 401 | 403 | 404) {
        response = Box::pin(audit::note_refusal(&master, &parts, response)).await;
    }
    if response.status().as_u16() >= 400 && problem::is_accepted(&parts.headers) {
        response = Box::pin(problem::convert(response)).await;
    }
    token::challenge(&master, &parts, &mut response);
    let mut response = response.map(|body| token::limit(&master, &parts, body));
    read::mark_now(&master, &mut response);
    if parts.method.is_safe() {
        pages::restrict_reads(&parts.uri, response.headers_mut());
    }
    let response = compress::compress(&master, &parts.headers, response).await;
    let mut response = members::while_authorized(&master, &parts, response);
    if is_head {
        strip_body(&mut response);
    }
    log.finish(
        response.status(),
        parts.extensions.get::<Authenticated>().map(|authenticated| &*authenticated.0),
    );
    response
}

/// Replaces the body of a response to HEAD with its length.
fn strip_body(response: &mut Response<Body>) {
    if let Some(length) = response.body().size_hint().exact() {
        response.headers_mut().insert(CONTENT_LENGTH, length.into());
    }
    *response.body_mut() = body::empty();
}

/// Admits a request by its head, and only then receives its body and dispatches it.
async fn serve(
    master: &Arc<Master>,
    parts: &mut Parts,
    upload: Upload,
) -> Result<Response<Body>, ApiError> {
    let admitted = admit(master, parts).await.and_then(|route| {
        if let Some(reason) = audit::reason(master, parts)? {
            parts.extensions.insert(caller::Reason(reason.into()));
        }
        Ok(route)
    });
    let parts = &*parts;
    match admitted.and_then(|route| Ok((route, authorize(master, route, parts)?))) {
        Ok((route, call)) => execute(master, route, call, parts, upload).await,
        Err(error) => {
            receive::reject(upload, parts);
            Err(error)
        }
    }
}

/// Receives the body of an admitted request, and dispatches it.
async fn execute(
    master: &Arc<Master>,
    route: Route,
    call: Option<Call<'_>>,
    parts: &Parts,
    upload: Upload,
) -> Result<Response<Body>, ApiError> {
    let bytes_max = call.as_ref().map_or(::routes::LARGE, |call| call.route.bytes_max);
    if bytes_max == ::routes::STREAMED || tasks::is_input_stream(route, parts) {
        return match call.filter(|call| call.is(&::routes::UPLOAD_BLOB)) {
            Some(call) => match master.leadership.now() {
                LeaderStatus::Following(leader) if parts.headers.contains_key(FORWARD) => {
                    Box::pin(super::images::forward_upload(&call, &leader, upload)).await
                }
                _ => Box::pin(super::images::upload(&call, upload)).await,
            },
            None => {
                Ok(Box::pin(tasks::handle(master, route, parts, Payload::Arriving(upload))).await)
            }
        };
    }
    let is_public =
        route.realm(&parts.method).is_none() || route == Route::Ui && ui::is_asset(parts);
    let (body, lease) = receive::body(upload, parts, is_public, bytes_max).await?;
    // A handler can wait for minutes, and holds the body meanwhile.
    tokio::select! {
        biased;
        response = dispatch(master, route, call, parts, body) => response,
        _ = lease.eviction().wait() => Err(ApiError::Evicted { is_executing: true }),
    }
}

/// Routes and authenticates a request.
async fn admit(master: &Master, parts: &mut Parts) -> Result<Route, ApiError> {
    if let Some(firewall) = &master.config.access.operators.firewall_rules
        && firewall.disables(&route::decode(parts.uri.path()))
    {
        return Err(ApiError::Forbidden("This endpoint is disabled by --firewall-rules".into()));
    }
    let Some(route) = Route::find(parts.uri.path()) else {
        return Err(ApiError::NotFound);
    };
    token::adopt_cookie(parts);
    // The sign-in form is part of the page.
    let is_form = route == Route::Ui && ui::is_asset(parts) && token::has_form(master);
    let realm = route.realm(&parts.method).filter(|_| !is_form);
    if (route == Route::Backup || realm.is_some_and(|it| master.access.requires(it)))
        && let Some(bearer) = token::check(master, parts).await?
    {
        parts.extensions.insert(bearer);
    }
    if let Some(realm) = realm
        && let Some(principal) = master.access.authenticate(realm, &parts.headers).await?
    {
        parts.extensions.insert(Authenticated(principal));
        members::admit(master, realm, parts)?;
    }
    Ok(route)
}

/// Finds an admitted request in the route table, and checks its permission. The APIs of services and jobs do that themselves.
fn authorize<'a>(
    master: &'a Arc<Master>,
    route: Route,
    parts: &'a Parts,
) -> Result<Option<Call<'a>>, ApiError> {
    if !matches!(route, Route::Declared(_) | Route::Tasks | Route::Volumes) {
        return Ok(None);
    }
    let call = Call::find(master, parts)?;
    if route != Route::Declared(Feature::Auth) {
        call.route
            .permission
            .check(&call.permissions(), &call.parameter)
            .map_err(ApiError::Forbidden)?;
    }
    Ok(Some(call))
}

async fn dispatch_declared(feature: Feature, call: Call<'_>) -> Result<Response<Body>, ApiError> {
    match feature {
        Feature::Description => Ok(body::json(::routes::openapi::description("").to_string())),
        Feature::Auth => Box::pin(super::auth::handle(call)).await,
        Feature::Enroll => Box::pin(super::nodes::enroll(&call)).await,
        Feature::Nodes => Box::pin(super::nodes::administer(&call)).await,
        Feature::Keys => Box::pin(keys::handle(&call)).await,
        Feature::Conditions => Box::pin(super::extensions::conditions::handle(&call)).await,
        Feature::Usage => {
            Box::pin(super::usage::handle(call.master, call.parts, &call.permissions())).await
        }
        Feature::Logs => Box::pin(super::logs::handle(&call)).await,
        Feature::Hosts => Box::pin(super::extensions::hosts::handle(&call)).await,
        Feature::Network => Box::pin(super::extensions::network::handle(&call)).await,
        Feature::Ingress => Box::pin(super::ingress::handle(&call)).await,
        Feature::Backups => Box::pin(super::backups::handle(&call)).await,
        Feature::Images => Box::pin(super::images::handle(&call)).await,
    }
}

async fn dispatch(
    master: &Arc<Master>,
    route: Route,
    call: Option<Call<'_>>,
    parts: &Parts,
    body: Bytes,
) -> Result<Response<Body>, ApiError> {
    if let LeaderStatus::Following(address) = master.leadership.now()
        && parts.headers.contains_key(FORWARD)
        && !matches!(route, Route::Scheduler | Route::Declared(Feature::Enroll))
    {
        return Box::pin(ui::proxy::to_leader(master, &address, parts, body)).await;
    }
    match route {
        Route::Scheduler => scheduler::handle(master, parts, body).await,
        // Boxed, so that the frequent scheduler calls do not pay for the size of these futures.
        Route::Operator => Box::pin(operator::handle(master, parts, body)).await,
        Route::Declared(feature) => {
            dispatch_declared(feature, Call { body, ..call.ok_or(ApiError::NotFound)? }).await
        }
        Route::Held => Box::pin(held::handle(master, parts, &body)).await,
        Route::Unhealthy => Box::pin(unhealthy::handle(master, parts)).await,
        Route::Takeover => Box::pin(takeover::handle(master, parts, &body)).await,
        Route::KillTask => Box::pin(kill_task::handle(master, parts, &body)).await,
        Route::Explain => Box::pin(explain::handle(master, parts)).await,
        Route::Prometheus => Box::pin(prometheus::handle(master, parts)).await,
        Route::Ready => Box::pin(ready::handle(master)).await,
        Route::Backup => Box::pin(backup::handle(master, parts)).await,
        Route::Events => Box::pin(events::handle(master, parts)).await,
        Route::Workloads(api) => {
            let response =
                Box::pin(super::workloads::handle(master, api, parts, body.clone())).await;
            Ok(audit::name_definition(response, &body))
        }
        Route::Dns => Box::pin(super::dns::http_api::handle(master, parts)).await,
        Route::Tasks | Route::Volumes => {
            Ok(Box::pin(tasks::handle(master, route, parts, Payload::Complete(body))).await)
        }
        Route::Routes => routes::handle(master, parts),
        Route::Ping => Ok(marathon::ping(parts)),
        Route::Ui => Ok(Box::pin(ui::handle(master, parts, body)).await),
        Route::Files(endpoint) => Box::pin(files::handle(master, endpoint, parts)).await,
        Route::Classic(endpoint) => Box::pin(classic::handle(master, endpoint, parts, &body)).await,
    }
}
