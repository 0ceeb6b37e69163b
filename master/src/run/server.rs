//! The master's listener: HTTP/1.1 for clients, and gRPC for agents and masters, on one port.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent_channel::rpc::Method;
use http::header::{CONNECTION, HeaderValue};
use http::{Request, Response, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use libprocess::{Dialer, Origin, Protocol, Replay};
use pki::Presented;
use platform_state::nodes::Removals;
use protocol::quorum::quorum_server::QuorumServer;
use protocol::rpc;
use protocol::tls::{Accepted, Tls};
use protocol_server::exposure::{Admission, Gate};
use protocol_server::http::IDLE_TIMEOUT;
use protocol_server::limits::ActiveRequest;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tonic::Status;
use tower::ServiceExt;

use super::capacity::{Capacity, Slot, link_descriptors};
use super::plaintext;
use crate::auth::{self, Realm};
use crate::frontends::http::body::ApiError;
use crate::frontends::http::{self as api, Body, Peer, boxed};
use crate::frontends::quorum_auth::{QuorumAuth, is_raft};
use crate::frontends::transport::{
    CoalescingStream, GrpcUpload, MeteredStream, PendingConnections, Socket, Upload,
};
use crate::frontends::v0;
use crate::frontends::{
    agent_feed, agent_health, agent_secrets, agent_stream, agents, outdated_agents,
};
use crate::quorum::features::FeatureGate;
use crate::quorum::handoff::Handoff;
use crate::quorum::rpc::QuorumService;
use crate::service::master::Master;
use crate::service::nodes;
use crate::sessions::budget::{Budget, Class};

const QUORUM_PREFIX: &str = "/mesolith.quorum.";
const AGENTS_PREFIX: &str = "/mesolith.agents.";

/// Maximum size of a request head.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// Interval between HTTP/2 keepalive pings. Agent sessions have their own, more frequent pings.
const KEEPALIVE: Duration = Duration::from_secs(120);
/// Longer than the agent ping timeout, so that a silent agent is not reported as disconnected.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(600);
/// Maximum number of concurrent requests on one HTTP/2 connection.
const STREAMS_MAX: u32 = 100;
/// Delay after a failed accept.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// The request handlers behind the port.
#[derive(Clone, Debug)]
pub(crate) struct Services {
    quorum: QuorumServer<QuorumService>,
    quorum_auth: QuorumAuth,
    gate: Gate,
    pub(crate) features: FeatureGate,
    pub(crate) budget: Budget,
    pub(crate) keyring: keyring::Keyring,
    pub(crate) relocations: crate::quorum::relocation::Relocations,
    pub(crate) audit: crate::quorum::audit::AuditReceiver,
    tls: Option<Tls>,
    /// The removed nodes in `--node-dir` at startup. A restored state lacks them until its leader has recorded them again.
    removals: Arc<Removals>,
    /// Set once this master has joined the quorum.
    master: Arc<OnceLock<Open>>,
}

#[derive(Clone, Debug)]
struct Open {
    master: Arc<Master>,
    v0: Arc<v0::Frontend>,
}

impl Services {
    pub(crate) fn new(
        quorum_auth: QuorumAuth,
        quorum: QuorumService,
        gate: Gate,
        max_request_memory: u64,
    ) -> Self {
        let tls = quorum.connect_options.tls.clone();
        let features = quorum.features.clone();
        Self {
            keyring: quorum.keyring.clone(),
            relocations: quorum.relocations.clone(),
            audit: quorum.audit.clone(),
            quorum: rpc::quorum_server(quorum),
            features,
            quorum_auth,
            gate,
            budget: Budget::new("--max-request-memory", max_request_memory as usize),
            tls,
            removals: Arc::default(),
            master: Arc::default(),
        }
    }

    /// Rejects the keys of these nodes, whatever the state says.
    pub(crate) fn rejecting(self, removals: Removals) -> Self {
        Self { removals: Arc::new(removals), ..self }
    }

    /// Starts serving clients and agents.
    pub(crate) fn open(&self, master: Arc<Master>) {
        master.access.attach(Arc::<Master>::downgrade(&master));
        let dialer = Dialer::new(
            self.tls.clone(),
            master.config.access.require_peer_address_ip_match,
            link_descriptors(),
        );
        let v0 = v0::Frontend::new(master.clone(), dialer);
        // Called only once.
        let _ = self.master.set(Open { master, v0 });
    }

    /// Shuts down the journal, if it is open. Acknowledged entries are already on disk.
    pub(crate) async fn close(&self) {
        if let Some(open) = self.master.get() {
            open.master.journal.shutdown().await;
            open.master.streams.end_all();
        }
    }

    /// Returns the client's certificate, if this master asks for one.
    fn presented(&self, stream: &Accepted<MeteredStream>) -> Option<Arc<Presented>> {
        let certificate = self.tls.as_ref()?.client_certificate(stream)?;
        Presented::new(&certificate.der, certificate.is_trusted).map(Arc::new)
    }

    /// Records in a request whom its connection's certificate authenticates now.
    fn identify(&self, request: &mut Request<Incoming>, presented: Option<&Arc<Presented>>) {
        let peer = presented.and_then(|presented| {
            request.extensions_mut().insert(presented.clone());
            let state = self.master.get().map(|open| nodes::state(&open.master));
            let peer = presented.identify(&state.unwrap_or_default(), pki::now());
            peer.filter(|_| !self.removals.contains_key(&presented.leaf.key))
        });
        auth::peer::mark(request.headers_mut(), peer);
    }

    async fn handle(
        &self,
        request: Request<Upload>,
        active: &ActiveRequest,
        handoff: &Handoff,
    ) -> Response<Body> {
        let path = request.uri().path();
        if path.starts_with(QUORUM_PREFIX) || path.starts_with(AGENTS_PREFIX) {
            // Boxed, so that the frequent HTTP requests do not pay for the size of this future.
            return Box::pin(self.handle_grpc(request, active, handoff)).await;
        }
        match self.master.get() {
            Some(open) => api::handle(open.master.clone(), request).await,
            None => early(path),
        }
    }

    async fn handle_grpc(
        &self,
        request: Request<Upload>,
        active: &ActiveRequest,
        handoff: &Handoff,
    ) -> Response<Body> {
        let path = request.uri().path();
        if path.starts_with(QUORUM_PREFIX) {
            if let Err(status) = self.quorum_auth.check(path, request.headers()).await {
                return status.into_http::<tonic::body::Body>().map(boxed);
            }
            if is_raft(path) {
                active.pin();
                handoff.move_to_raft().await;
            }
            // The other calls can be anonymous, and must not evict Raft's.
            let class = if is_raft(path) { Class::Raft } else { Class::Authenticated };
            let request = request.map(|it| GrpcUpload::admitted(it, class, rpc::MAX_FRAME_BYTES));
            return grpc(self.quorum.clone().oneshot(request).await);
        }
        let Some(open) = self.master.get().cloned() else {
            let status = Status::unavailable("this master has not joined a quorum yet");
            return status.into_http::<tonic::body::Body>().map(boxed);
        };
        let authenticated = open.master.access.authenticate(Realm::Agents, request.headers()).await;
        let request = request.map(|upload| match authenticated {
            Ok(_) => GrpcUpload::admitted(upload, Class::Agent, rpc::MAX_AGENT_MESSAGE_BYTES),
            Err(_) => GrpcUpload::unauthenticated(upload),
        });
        if request.uri().path().starts_with(agent_health::PATH) {
            return grpc(agent_health::server(open.master).oneshot(request).await);
        }
        if request.uri().path() == task_secrets::rpc::PATH {
            return agent_secrets::serve(open.master, request).await.map(boxed);
        }
        if request.uri().path() == outdated_agents::PATH {
            return grpc(outdated_agents::server(open.master).oneshot(request).await);
        }
        let response = match Method::parse(request.uri().path()) {
            Some(Method::Session) => agents::handle(open.master, request).await,
            Some(Method::Feed) => agent_feed::handle(open.master, request).await,
            None => Status::unimplemented("unknown method").into_http(),
        };
        agent_stream::with_attached(response.map(boxed))
    }
}

fn grpc(result: Result<Response<tonic::body::Body>, Infallible>) -> Response<Body> {
    match result {
        Ok(response) => response.map(boxed),
        Err(never) => match never {},
    }
}

/// Rejects a request in the protocol of its client.
fn forbidden(request: &Request<Incoming>, cause: &str) -> Response<Body> {
    let path = request.uri().path();
    if path.starts_with(QUORUM_PREFIX) || path.starts_with(AGENTS_PREFIX) {
        return Status::permission_denied(cause).into_http::<tonic::body::Body>().map(boxed);
    }
    ApiError::Forbidden(cause.to_owned()).into_response()
}

fn overloaded() -> Response<Body> {
    let mut response =
        ApiError::Unavailable("Connection limit reached; retry later".to_owned()).into_response();
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}

/// Responds while this master has not joined a quorum.
fn early(path: &str) -> Response<Body> {
    let code = match path {
        "/health" | "/master/health" => StatusCode::OK,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    let text = if code == StatusCode::OK { "" } else { "No leader elected" };
    let mut response = Response::new(boxed(http_body_util::Full::from(text)));
    *response.status_mut() = code;
    response
}

/// Accepts connections until dropped, which also closes them.
pub(crate) async fn serve(
    listener: TcpListener,
    tls: Option<Tls>,
    services: Services,
    raft: Handle,
) {
    let (services, tls) = (Arc::new(services), tls.map(Arc::new));
    let mut capacity = Capacity::new();
    let mut pending = PendingConnections::new(services.budget.limit());
    let mut connections = JoinSet::new();
    loop {
        match listener.accept().await {
            Ok((stream, address)) => {
                if let Err(error) = stream.set_nodelay(true) {
                    tracing::debug!(%error, "cannot set TCP_NODELAY");
                }
                let Ok(local) = stream.local_addr() else { continue };
                let admission = services.gate.admit(&stream);
                let (services, tls) = (services.clone(), tls.clone());
                let slot = capacity.admit(address.ip()).await;
                let close = slot.connection.start_request().eviction();
                let socket = Socket::new(&services.budget, pending.add(close).await);
                let handoff = Handoff::new(raft.clone());
                connections.spawn(handoff.clone().run(async move {
                    let served = Box::pin(async {
                        // Boxed, so that an established connection does not keep the handshake's memory.
                        let opening = Box::pin(async {
                            let wrap = |it| socket.wrap(handoff.wrap(it));
                            let is_exempt = match services.master.get().filter(|_| tls.is_some()) {
                                Some(open) => plaintext::is_exempt(&open.master, &stream).await,
                                None => false,
                            };
                            let accepted = match tls.as_ref().filter(|_| !is_exempt) {
                                Some(tls) => tls.accept_wrapped(stream, wrap).await,
                                None => Ok(Accepted::Left(wrap(stream))),
                            };
                            let stream = accepted.inspect_err(|error| {
                                tracing::debug!(%error, %address, "TLS handshake failed");
                            });
                            let stream = stream.ok()?;
                            let client = Client {
                                address,
                                presented: services.presented(&stream),
                                is_exempt,
                                admission,
                            };
                            let stream =
                                select_protocol(stream, &client, local, &services, &slot, &socket)
                                    .await?;
                            Some((stream, client))
                        });
                        let Some((stream, client)) = opening.await else { return };
                        serve_http(stream, client, services, &slot, &socket, handoff).await;
                    });
                    tokio::select! {
                        () = served => {}
                        () = slot.connection.evicted() => {}
                        () = socket.evicted() => {}
                    }
                }));
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_RETRY).await;
            }
        }
        while connections.try_join_next().is_some() {}
    }
}

/// The other end of a connection.
struct Client {
    address: SocketAddr,
    presented: Option<Arc<Presented>>,
    /// Whether it was accepted without the TLS that the port requires.
    is_exempt: bool,
    admission: Admission,
}

/// Returns the connection if its first bytes are HTTP, and serves it to its end if they are v0.
async fn select_protocol(
    stream: Accepted<MeteredStream>,
    client: &Client,
    local: SocketAddr,
    services: &Services,
    slot: &Slot,
    socket: &Socket,
) -> Option<Box<Replay<Accepted<MeteredStream>>>> {
    let peer = client.address;
    let origin = Origin { peer, is_tls: matches!(stream, Accepted::Right(_)) };
    match tokio::time::timeout(IDLE_TIMEOUT, libprocess::sniff(stream)).await {
        Ok(Ok((Protocol::Http, stream))) => return Some(Box::new(stream)),
        Ok(Ok((Protocol::V0, _))) if slot.is_reserved || client.is_exempt => {}
        Ok(Ok((Protocol::V0, _))) if client.admission.rejection().is_some() => {
            let cause = client.admission.rejection().map(|it| &**it);
            tracing::warn!(%peer, cause, "rejected a v0 connection");
        }
        // A driver does not replace a closed connection, so it waits for the master to start.
        Ok(Ok((Protocol::V0, stream))) => loop {
            if let Some(open) = services.master.get() {
                let pin = || slot.connection.start_request();
                Box::pin(open.v0.clone().serve(stream, socket, origin, local, pin)).await;
                break;
            }
            tokio::time::sleep(ACCEPT_RETRY).await;
        },
        Ok(Err(_)) | Err(_) => tracing::debug!(%peer, "connection closed before its first request"),
    }
    None
}

async fn serve_http(
    stream: Box<Replay<Accepted<MeteredStream>>>,
    Client { address, presented, is_exempt, admission }: Client,
    services: Arc<Services>,
    slot: &Slot,
    socket: &Socket,
    handoff: Handoff,
) {
    let mut builder = auto::Builder::new(handoff.clone());
    // Half-close stays off, so that end of input immediately reveals a disconnected scheduler.
    builder
        .http1()
        .timer(TokioTimer::new())
        .title_case_headers(true)
        .header_read_timeout(IDLE_TIMEOUT)
        .max_buf_size(HEAD_BYTES_MAX);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .max_concurrent_streams(STREAMS_MAX)
        .initial_stream_window_size(4 << 20)
        .initial_connection_window_size(16 << 20);
    let service = service_fn(move |mut request: Request<Incoming>| {
        let (services, handoff) = (services.clone(), handoff.clone());
        request.extensions_mut().insert(Peer(address.ip()));
        services.identify(&mut request, presented.as_ref());
        request.extensions_mut().insert(socket.clone());
        let (active, is_allowed) =
            (slot.connection.start_request(), slot.allows(request.uri().path()));
        let rejection = admission.check(&request).err().map(|cause| forbidden(&request, cause));
        let request = Upload::wrap(request, socket, &active);
        Box::pin(async move {
            let restricted = services.master.get().filter(|_| is_exempt);
            let denial = restricted.and_then(|open| plaintext::admit(&open.master, &request).err());
            let response = if let Some(response) = rejection.or(denial.map(ApiError::into_response))
            {
                response
            } else if is_allowed {
                services.handle(request, &active, &handoff).await
            } else {
                overloaded()
            };
            // The body owns the guard, so a streaming connection is never considered idle.
            let hold = move |error| {
                let _active = &active;
                error
            };
            Ok::<_, Infallible>(response.map(|body| boxed(body.map_err(hold))))
        })
    });
    let (stream, driver) = CoalescingStream::new(stream);
    let connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    if let Err(error) = driver.drive(connection).await {
        tracing::debug!(error, "connection closed with an error");
    }
}
