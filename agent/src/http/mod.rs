//! The agent's HTTP server: executor API, operator API and classic endpoints.

mod access;
mod archived;
mod attach;
mod bodies;
mod classic;
mod confinement;
pub(crate) mod connections;
mod containers;
mod copies;
mod executor;
mod files;
mod flat;
mod log_changes;
mod logs;
mod metered;
mod metrics;
mod operator;
mod ownership;
mod port_forward;
mod reply;
mod request;
mod routes;
mod sandbox_archive;
mod stranger;
mod usage;
mod v0;
mod view_filter;
mod views;
mod volumes;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use agent_config::Flags;
use agent_containers::containerizer::Containerizer;
use agent_core::decide::Input;
use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use protocol::access::Action;
use protocol::agents::HealthFault;
use protocol::redact;
use protocol_server::http::{gzip, query};
use protocol_server::logging;
use protocol_server::metrics::host;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::block_in_place;

pub(crate) use self::access::Access;
use self::access::{Caller, Realm};
use self::reply::Reply;
use self::request::Query;
use crate::leases::{Leases, peer};
use crate::runtime::event_loop::SharedData;
use crate::runtime::gc;
use crate::runtime::health::Health;
use crate::runtime::usage::Recorder;

/// Serializes the rendering of views, each of which may need much memory and time.
static VIEWS: Semaphore = Semaphore::const_new(1);
/// The paths of the v1 APIs, which are all that executors use.
const EXECUTOR_PATHS: [&str; 2] = ["/api/v1/executor", "/api/v1"];

/// The state that the handlers share.
#[derive(Debug)]
pub(crate) struct Api {
    config: Flags,
    fault: watch::Receiver<Option<HealthFault>>,
    /// The advertised address.
    address: SocketAddr,
    data: SharedData,
    containerizer: Arc<dyn Containerizer>,
    inputs: mpsc::Sender<Input>,
    /// Seconds since the epoch.
    start_time: f64,
    recovery_time: Duration,
    sandboxes: Arc<gc::Counts>,
    usage: Option<Arc<Recorder>>,
    access: Access,
    /// The blobs of pushed images, and the session whose token signs the tickets for them.
    images: Option<(images::Node, task_secrets::Store)>,
    volumes: Option<Arc<crate::volumes::Host>>,
    leases: Option<Arc<Leases>>,
}

impl Api {
    pub(crate) fn new(
        config: Flags,
        address: SocketAddr,
        data: SharedData,
        containerizer: Arc<dyn Containerizer>,
        inputs: mpsc::Sender<Input>,
    ) -> Self {
        Self {
            config,
            fault: watch::channel(None).1,
            address,
            data,
            containerizer,
            inputs,
            start_time: now(),
            recovery_time: Duration::ZERO,
            sandboxes: Arc::default(),
            usage: None,
            access: Access::default(),
            images: None,
            volumes: None,
            leases: None,
        }
    }

    /// Sets the source of the metric `slave/healthy`.
    pub(crate) fn with_health(self, health: &Health) -> Self {
        Self { fault: health.subscribe(), ..self }
    }

    /// Serves the history of usage, and the metrics of each instance.
    pub(crate) fn with_usage(self, recorder: Arc<Recorder>) -> Self {
        Self { usage: Some(recorder), ..self }
    }

    /// Serves volumes to the agents that they move to.
    pub(crate) fn with_volumes(self, host: Arc<crate::volumes::Host>) -> Self {
        Self { volumes: Some(host), ..self }
    }

    /// Serves the requests of other agents about leases.
    pub(crate) fn with_leases(self, leases: Arc<Leases>) -> Self {
        Self { leases: Some(leases), ..self }
    }

    /// Serves the blobs of pushed images to the holders of tickets from the leader of `session`.
    pub(crate) fn with_images(self, node: images::Node, session: task_secrets::Store) -> Self {
        Self { images: Some((node, session)), ..self }
    }

    /// Sets the authenticators and the authorizer.
    pub(crate) fn guarded_by(self, access: Access) -> Self {
        Self { access, ..self }
    }

    /// Returns the counters that sandbox garbage collection updates.
    pub(crate) fn sandboxes(&self) -> Arc<gc::Counts> {
        Arc::clone(&self.sandboxes)
    }

    /// Sets the duration of the agent's recovery.
    pub(crate) fn recovered_in(self, recovery_time: Duration) -> Self {
        Self { recovery_time, ..self }
    }
}

/// Returns the seconds since the epoch.
fn now() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

const NOT_ON_SOCKET: &str = "This endpoint is not available on the executor socket";
/// The prefixes of the read-write realm.
const WRITING_PATHS: [&str; 6] = [
    "/api/v1",
    "/files/archive",
    "/logging/toggle",
    "/volumes/import",
    "/volumes/keep",
    "/port-forward",
];

/// Routes a request by the longest matching path prefix, on segment boundaries. Every path is also served below
/// `/slave(1)`. The executor socket serves only the v1 APIs.
async fn route(api: &Arc<Api>, request: Request<Incoming>, is_socket: bool) -> Reply {
    let accepts_gzip = gzip::is_accepted(request.headers());
    let path = query::decode(request.uri().path());
    if api.config.access.operators.firewall_rules.as_ref().is_some_and(|it| it.disables(&path)) {
        return reply::text(StatusCode::FORBIDDEN, "This endpoint is disabled by --firewall-rules");
    }
    let path = path.strip_prefix("/slave(1)").unwrap_or(&path).to_owned();
    let query = request::Query::of(&request);
    let is = |prefix: &str| {
        path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    if is_socket && !EXECUTOR_PATHS.contains(&path.as_str()) {
        return reply::text(StatusCode::FORBIDDEN, NOT_ON_SOCKET);
    }
    let realm = match () {
        () if is("/api/v1/executor") => Realm::Executor,
        () if WRITING_PATHS.into_iter().any(is) => Realm::ReadWrite,
        () if is("/images") => return Box::pin(serve_images(api, request)).await,
        () if is("/volumes/source") => return Box::pin(volumes::serve_move(api, request)).await,
        () if is(peer::PATH) => return renew_lease(api, request.headers()),
        () if is("/health") => return reply::empty(),
        () if is("/version") => return reply::view(&classic::version(), &query),
        () => Realm::ReadOnly,
    };
    let caller = match api.access.identify(realm, request.headers(), request.extensions()).await {
        Ok(caller) => caller.confined(request.headers()),
        Err(rejection) => return *rejection,
    };
    let reply = match () {
        () if !routes::PREFIXES.iter().any(|it| is(it)) => reply::not_found(),
        () if is("/routes") => classic::routes(&caller, &query).unwrap_or_else(|error| *error),
        () if is("/api/v1/executor") => return executor::handle(api, &caller, request).await,
        () if is("/api/v1/resource_provider") && request.method() != Method::POST => {
            reply::only_post(request.method())
        }
        () if is("/api/v1/resource_provider") => reply::not_implemented(),
        () if is("/api/v1") => operator::handle(api, &caller, request).await,
        () if is("/logging/toggle") => {
            toggle_logging(&caller, request.uri()).unwrap_or_else(|it| *it)
        }
        () if is("/files/archive") => {
            return Box::pin(sandbox_archive::handle(api, caller, request)).await;
        }
        () if is("/files/download") => return files::download(api, &caller, &query).await,
        () if is("/volumes/export") => {
            return volumes::export(api, &caller, &query).unwrap_or_else(|error| *error);
        }
        () if is("/volumes/copy") || is("/volumes/keep") => {
            return copies::handle(api, &caller, (request.method(), &path), &query).await;
        }
        () if is("/port-forward") => return containers::forward_port(api, &caller, request).await,
        () if is("/volumes/import") => volumes::import(api, &caller, request).await,
        () if is("/logs") => match caller.permit(Action::AccessSandboxes, None) {
            Ok(()) if is("/logs/changes") => {
                return Box::pin(log_changes::handle(&api.config, request)).await;
            }
            Ok(()) => Box::pin(logs::handle(&api.config, &api.data, request)).await,
            Err(_) => reply::text(StatusCode::FORBIDDEN, "This requires access to all sandboxes"),
        },
        () if is("/files/browse") => files::browse(api, &caller, &query).await,
        () if is("/files/read") => files::read(api, &caller, &query).await,
        () => {
            let _permit = VIEWS.acquire().await;
            let reply = read(api, &caller, &is, &query).await.unwrap_or_else(|error| *error);
            return reply::compress(reply, accepts_gzip);
        }
    };
    reply::compress(reply, accepts_gzip)
}

/// Serves a request that a ticket authorizes, instead of credentials.
async fn serve_images(api: &Api, request: Request<Incoming>) -> Reply {
    let Some((node, session)) = &api.images else { return reply::not_found() };
    let pending = request::pending_body(&request);
    node.serve(request, session.token().as_deref(), || pending.received()).await
}

/// Serves a request that the ticket of a lease's holder authorizes.
fn renew_lease(api: &Api, headers: &http::HeaderMap) -> Reply {
    let Some(own) = api.leases.as_ref().and_then(|leases| peer::respond(leases, headers)) else {
        return reply::text(StatusCode::FORBIDDEN, "This agent does not renew that lease");
    };
    let mut reply = reply::empty();
    reply.headers_mut().extend(own);
    reply
}

/// Serves the read-only endpoints.
async fn read(
    api: &Api,
    caller: &Caller,
    is: &impl Fn(&str) -> bool,
    query: &Query,
) -> Result<Reply, Box<Reply>> {
    let endpoints =
        ["/containers", "/monitor/statistics", "/metrics/snapshot", "/metrics", "/files/debug"];
    if let Some(endpoint) = endpoints.into_iter().find(|endpoint| is(endpoint)) {
        caller.check(Action::GetEndpoints, Some(endpoint))?;
    }
    Ok(match () {
        () if is("/state") => block_in_place(|| {
            Ok::<_, Box<Reply>>(reply::view(&masked(classic::state(api, caller)?), query))
        })?,
        () if is("/flags") => {
            caller.check(Action::ViewFlags, None)?;
            reply::view(&masked(classic::flags(api)), query)
        }
        () if is("/monitor/statistics") => {
            reply::view(&masked(classic::statistics(api, caller).await), query)
        }
        () if is("/containers") => {
            reply::view(&masked(classic::containers(api, caller, query).await?), query)
        }
        () if is("/metrics/snapshot") => reply::view(&metrics::snapshot(api), query),
        () if is("/metrics/prometheus") => {
            reply::metrics(metrics::with_tasks(api, caller).exposition())
        }
        () if is("/metrics") => metrics::prometheus(api, caller),
        () if is("/usage") => {
            caller.check_usage()?;
            usage::history(api.usage.as_deref(), query)?
        }
        () if is("/system/stats.json") => {
            reply::view(&serde_json::json!(host::statistics()), query)
        }
        () if is("/files/debug") => {
            reply::view(&block_in_place(|| files::debug(api, caller))?, query)
        }
        () => reply::not_found(),
    })
}

fn masked(mut view: serde_json::Value) -> serde_json::Value {
    redact::json(&mut view);
    view
}

fn toggle_logging(caller: &Caller, uri: &http::Uri) -> Result<Reply, Box<Reply>> {
    caller.check(Action::GetEndpoints, Some("/logging/toggle"))?;
    caller.check(Action::SetLogLevel, None)?;
    let result = logging::toggle(uri.query().unwrap_or_default());
    Ok(result.map_or_else(reply::bad_request, |text| reply::text(StatusCode::OK, text)))
}
