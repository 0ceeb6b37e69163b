//! The agent's HTTP server: executor API, operator API and classic endpoints.

mod access;
mod archived;
mod attach;
mod bodies;
mod classic;
mod confinement;
mod containers;
mod executor;
mod files;
mod flat;
mod logs;
mod metered;
mod metrics;
mod operator;
mod ownership;
mod port_forward;
mod reply;
mod request;
mod routes;
mod stranger;
mod usage;
mod v0;
mod view_filter;
mod views;
mod volumes;

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use agent_config::Flags;
use agent_containers::containerizer::Containerizer;
use agent_core::decide::Input;
use http::header::CONTENT_LENGTH;
use http::{Method, Request, StatusCode};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use libprocess::{Origin, Protocol};
use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::TcpUserTimeout;
use pki::Presented;
use protocol::access::Action;
use protocol::agents::HealthFault;
use protocol::redact;
use protocol::tls::{Accepted, Tls};
use protocol_server::exposure::{Admission, Gate, pages};
use protocol_server::http::request_log::RequestLog;
use protocol_server::http::{IDLE_TIMEOUT, gzip, keep_last_headers, query};
use protocol_server::limits::{self, Connection, ConnectionLimiter};
use protocol_server::logging;
use protocol_server::metrics::host;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};
use tokio_util::either::Either;

pub(crate) use self::access::Access;
use self::access::{Caller, Realm};
use self::metered::Meter;
use self::reply::Reply;
use self::request::Query;
use self::stranger::{Endpoint, Stranger};
use crate::leases::{Leases, peer};
use crate::runtime::event_loop::SharedData;
use crate::runtime::gc;
use crate::runtime::health::Health;
use crate::runtime::usage::Recorder;

/// Maximum number of connections. Each executor holds one and opens a second for its calls. Beyond the limit, the
/// connections that have been idle longest are evicted.
const CONNECTIONS: usize = 16_384;
/// Maximum size of a request head, and of one read from a connection.
const HEAD_BYTES_MAX: usize = 32 << 10;
/// How long an evicted connection may take to finish its response. Short, because evictions are sequential.
const EVICTION_GRACE: Duration = Duration::from_millis(50);
/// How long a client may leave a response unread, which may pin a deleted file. Long enough for a paused terminal.
const UNREAD_LIMIT: Duration = Duration::from_secs(3600);
/// Serializes the rendering of views, each of which may need much memory and time.
static VIEWS: Semaphore = Semaphore::const_new(1);
/// Pause after `accept` fails, as when file descriptors run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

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

    /// Renews the leases of the agents whose successor it is.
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

/// Serves the TCP port and the executor socket until the agent stops.
pub(crate) async fn serve(
    port: TcpListener,
    socket: Option<UnixListener>,
    tls: Option<Tls>,
    api: Arc<Api>,
) {
    // Three quarters of the descriptors are left for containers.
    let files = limits::open_files() / 4;
    let limiter = ConnectionLimiter::new(CONNECTIONS.min(files));
    let v0 = v0::Frontend::start(Arc::clone(&api), tls.clone());
    let gate = Gate::new(&api.config.exposure(), api.config.hostname.as_deref());
    loop {
        match accept(&port, socket.as_ref()).await {
            Ok(stream) => {
                let (peer, admission) = match &stream {
                    Either::Left(it) => (it.peer_addr().ok().map(|peer| peer.ip()), gate.admit(it)),
                    Either::Right(it) => (None, gate.admit_unix(it)),
                };
                let slot = limiter.acquire(peer).await;
                let (api, tls, v0) = (Arc::clone(&api), tls.clone(), v0.clone());
                tokio::spawn(async move {
                    match stream {
                        Either::Left(stream) => {
                            if let Err(error) =
                                serve_tcp(stream, tls.as_ref(), api, v0, slot, admission).await
                            {
                                tracing::debug!(%error, "cannot set up connection");
                            }
                        }
                        Either::Right(stream) => {
                            let pid = stream.peer_cred().ok().and_then(|it| it.pid());
                            let endpoint = Endpoint::Unix(pid.map(i32::cast_unsigned));
                            serve_connection(stream, api, slot, (endpoint, admission, None)).await;
                        }
                    }
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Serves a connection as v0 or as HTTP, depending on its first bytes.
async fn serve_tcp(
    stream: TcpStream,
    tls: Option<&Tls>,
    api: Arc<Api>,
    v0: Option<Arc<v0::Frontend>>,
    slot: Connection,
    admission: Admission,
) -> io::Result<()> {
    let peer = stream.peer_addr()?;
    let stream = accept_tls(tls, stream, &slot).await?;
    let presented = tls.and_then(|tls| tls.client_certificate(&stream));
    let presented = presented.and_then(|it| Presented::new(&it.der, it.is_trusted)).map(Arc::new);
    let origin = Origin { peer, is_tls: matches!(stream, Either::Right(_)) };
    let (protocol, stream) = tokio::select! {
        biased;
        sniffed = timeout(IDLE_TIMEOUT, libprocess::sniff(stream)) => sniffed??,
        () = slot.evicted() => return Ok(()),
    };
    if let (Protocol::V0, Some(v0)) = (protocol, v0) {
        let mut request = None;
        let pin = || request.get_or_insert_with(|| slot.start_request()).protect();
        tokio::select! {
            () = Box::pin(v0.serve(stream, origin, admission.rejection().is_some(), pin)) => {}
            () = slot.evicted() => {}
        }
    } else {
        serve_connection(stream, api, slot, (Endpoint::Tcp(peer), admission, presented)).await;
    }
    Ok(())
}

/// Performs the TLS handshake if TLS is enabled, unless the connection is evicted first.
async fn accept_tls(
    tls: Option<&Tls>,
    stream: TcpStream,
    slot: &Connection,
) -> io::Result<Accepted> {
    let Some(tls) = tls else { return Ok(Either::Left(stream)) };
    tokio::select! {
        accepted = tls.accept_http1(stream) => accepted,
        () = slot.evicted() => Err(io::ErrorKind::TimedOut.into()),
    }
}

async fn accept(
    port: &TcpListener,
    socket: Option<&UnixListener>,
) -> io::Result<Either<TcpStream, UnixStream>> {
    let of_executors = async {
        match socket {
            Some(socket) => socket.accept().await,
            None => pending().await,
        }
    };
    tokio::select! {
        accepted = port.accept() => {
            let (stream, _) = accepted?;
            // Small records must not be delayed.
            let _ = stream.set_nodelay(true);
            let _ = setsockopt(&stream, TcpUserTimeout, &(UNREAD_LIMIT.as_millis() as u32));
            Ok(Either::Left(stream))
        }
        accepted = of_executors => Ok(Either::Right(accepted?.0)),
    }
}

/// Serves HTTP.
async fn serve_connection(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    api: Arc<Api>,
    slot: Connection,
    (endpoint, admission, presented): (Endpoint, Admission, Option<Arc<Presented>>),
) {
    let peer = match endpoint {
        Endpoint::Tcp(peer) => Some(peer.ip()),
        Endpoint::Unix(_) => None,
    };
    let stranger = admission.rejection().map(|it| Arc::new(Stranger::new(endpoint, it.clone())));
    let (stream, meter) = Meter::attach(stream, HEAD_BYTES_MAX);
    let service = service_fn(|mut request: Request<Incoming>| {
        keep_last_headers(request.headers_mut());
        if let Some(presented) = &presented {
            request.extensions_mut().insert(Arc::clone(presented));
        }
        if let Some(stranger) = &stranger {
            request.extensions_mut().insert(Arc::clone(stranger));
        }
        let rejection = admit(&admission, &request).err();
        let (api, running) = (Arc::clone(&api), slot.start_request());
        let paused = meter.pause(HEAD_BYTES_MAX);
        request.extensions_mut().insert(running.eviction());
        if !request.is_end_stream() {
            request.extensions_mut().insert(running.expect_body());
        }
        async move {
            // Log followers and command checks poll these handlers.
            let log = RequestLog::start(&request, peer).with_frequent(&["/api/v1", "/files"]);
            let uri = request.uri().clone();
            let mut reply = match rejection {
                Some(rejection) => *rejection,
                None => route(&api, request, peer.is_none()).await,
            };
            pages::restrict_reads(&uri, reply.headers_mut());
            log.finish(reply.status(), None);
            if reply.extensions().get::<executor::Subscribed>().is_some() {
                running.protect();
            }
            // The wrapped bodies below have no exact size hint.
            if let Some(size) = reply.body().size_hint().exact().filter(|size| *size > 0) {
                reply.headers_mut().insert(CONTENT_LENGTH, size.into());
            }
            let reply = bodies::count(reply, running.eviction());
            // The request counts as running until its response is written.
            Ok::<_, Infallible>(reply.map(|body| {
                body.map_frame(move |frame| {
                    let _guards = (&running, &paused);
                    frame
                })
            }))
        }
    });
    let mut builder = Builder::new(TokioExecutor::new()).http1_only();
    let mut http1 = builder.http1();
    http1.title_case_headers(true);
    http1.timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT).max_buf_size(HEAD_BYTES_MAX);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    let served = tokio::select! {
        served = connection.as_mut() => served,
        () = meter.evicted() => Ok(()),
        () = slot.evicted() => {
            connection.as_mut().graceful_shutdown();
            timeout(EVICTION_GRACE, connection).await.unwrap_or(Ok(()))
        }
    };
    if let Err(error) = served {
        tracing::debug!(error, "connection failed");
    }
}

/// Rejects foreign web pages and other users. The handlers of the v1 APIs identify executors among those users.
fn admit(admission: &Admission, request: &Request<Incoming>) -> Result<(), Box<Reply>> {
    let path = request.uri().path();
    let admitted = if EXECUTOR_PATHS.contains(&path.strip_prefix("/slave(1)").unwrap_or(path)) {
        admission.check_page(request)
    } else {
        admission.check(request)
    };
    admitted.map_err(|cause| Box::new(reply::text(StatusCode::FORBIDDEN, cause.to_owned())))
}

/// Routes a request by the longest matching path prefix, on segment boundaries. Every path is also served below
/// `/slave(1)`. The executor socket serves only the v1 APIs.
async fn route(api: &Api, request: Request<Incoming>, is_socket: bool) -> Reply {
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
        let cause = "This endpoint is not available on the executor socket";
        return reply::text(StatusCode::FORBIDDEN, cause);
    }
    let writing = ["/api/v1", "/logging/toggle", "/volumes/import", "/port-forward"];
    let realm = match () {
        () if is("/api/v1/executor") => Realm::Executor,
        () if writing.into_iter().any(is) => Realm::ReadWrite,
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
            toggle_logging(&caller, request.uri()).unwrap_or_else(|error| *error)
        }
        () if is("/files/download") => return files::download(api, &caller, &query).await,
        () if is("/volumes/export") => {
            return volumes::export(api, &caller, &query).unwrap_or_else(|error| *error);
        }
        () if is("/port-forward") => return containers::forward_port(api, &caller, request).await,
        () if is("/volumes/import") => volumes::import(api, &caller, request).await,
        () if is("/logs") => match caller.permit(Action::AccessSandboxes, None) {
            Ok(()) => Box::pin(logs::handle(&api.config, &api.data, request)).await,
            Err(_) => reply::text(StatusCode::FORBIDDEN, "This requires access to all sandboxes"),
        },
        () if is("/files/browse") => files::browse(api, &caller, &query).await,
        () if is("/files/read") => files::read(api, &caller, &query).await,
        () => {
            let _permit = VIEWS.acquire().await;
            let reply =
                read(api, &caller, &is, &query).await.unwrap_or_else(|rejection| *rejection);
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
    let Some(epoch) = api.leases.as_ref().and_then(|leases| peer::respond(leases, headers)) else {
        return reply::text(StatusCode::FORBIDDEN, "This agent does not renew that lease");
    };
    let mut reply = reply::empty();
    reply.headers_mut().insert(peer::EPOCH_HEADER, epoch.into());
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
