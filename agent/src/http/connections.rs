//! Accepts the connections of the agent's port and of its executor socket, and serves each as v0 or as HTTP.

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use http::header::CONTENT_LENGTH;
use http::{Request, StatusCode};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use libprocess::{Origin, Protocol};
use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::TcpUserTimeout;
use pki::Presented;
use protocol::tls::{Accepted, Tls};
use protocol_server::exposure::{Admission, Gate, pages};
use protocol_server::http::request_log::RequestLog;
use protocol_server::http::{IDLE_TIMEOUT, keep_last_headers};
use protocol_server::limits::{self, Connection, ConnectionLimiter};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::time::{sleep, timeout};
use tokio_util::either::Either;

use super::access::ConfinedSocket;
use super::metered::Meter;
use super::reply::{self, Reply};
use super::stranger::{Endpoint, Stranger};
use super::{Api, EXECUTOR_PATHS, bodies, executor, route, v0};

/// Maximum number of connections. Each executor holds one and opens a second for its calls. Beyond the limit, the
/// connections that have been idle longest are evicted.
const CONNECTIONS: usize = 16_384;
/// Maximum size of a request head, and of one read from a connection.
const HEAD_BYTES_MAX: usize = 32 << 10;
/// How long an evicted connection may take to finish its response. Short, because evictions are sequential.
const EVICTION_GRACE: Duration = Duration::from_millis(50);
/// How long a client may leave a response unread, which may pin a deleted file. Long enough for a paused terminal.
const UNREAD_LIMIT: Duration = Duration::from_secs(3600);
/// Pause after `accept` fails, as when file descriptors run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Serves the TCP port and the sockets of ordinary and of confined executors until the agent stops.
pub(crate) async fn serve(
    port: TcpListener,
    [socket, confined]: [Option<UnixListener>; 2],
    tls: Option<Tls>,
    api: Arc<Api>,
) {
    // Three quarters of the descriptors are left for containers.
    let files = limits::open_files() / 4;
    let limiter = ConnectionLimiter::new(CONNECTIONS.min(files));
    let v0 = v0::Frontend::start(Arc::clone(&api), tls.clone());
    let gate = Gate::new(&api.config.exposure(), api.config.hostname.as_deref());
    loop {
        let (accepted, is_confined) = tokio::select! {
            accepted = accept(&port, socket.as_ref()) => (accepted, false),
            accepted = accept_unix(confined.as_ref()) => (accepted.map(Either::Right), true),
        };
        match accepted {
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
                            serve_connection(
                                stream,
                                api,
                                slot,
                                (endpoint, admission, None),
                                is_confined,
                            )
                            .await;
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
        serve_connection(stream, api, slot, (Endpoint::Tcp(peer), admission, presented), false)
            .await;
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
    tokio::select! {
        accepted = port.accept() => {
            let (stream, _) = accepted?;
            // Small records must not be delayed.
            let _ = stream.set_nodelay(true);
            let _ = setsockopt(&stream, TcpUserTimeout, &(UNREAD_LIMIT.as_millis() as u32));
            Ok(Either::Left(stream))
        }
        accepted = accept_unix(socket) => accepted.map(Either::Right),
    }
}

async fn accept_unix(socket: Option<&UnixListener>) -> io::Result<UnixStream> {
    match socket {
        Some(socket) => Ok(socket.accept().await?.0),
        None => pending().await,
    }
}

/// Serves HTTP.
async fn serve_connection(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    api: Arc<Api>,
    slot: Connection,
    (endpoint, admission, presented): (Endpoint, Admission, Option<Arc<Presented>>),
    is_confined: bool,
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
        if is_confined {
            request.extensions_mut().insert(ConfinedSocket);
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
