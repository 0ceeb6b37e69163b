//! Version, limits and connection setup of the internal gRPC services.
//!
//! The services are [`crate::agents`] (agent to leader) and [`crate::quorum`] (master to master).
//! Create clients and servers here: tonic's default size limits are too small for a large agent.

use crate::access::Credential;
use crate::agents::agents_client::AgentsClient;
use crate::agents::agents_server::{Agents, AgentsServer};
use crate::quorum::quorum_client::QuorumClient;
use crate::quorum::quorum_server::{Quorum, QuorumServer};
use crate::tls::{Tls, Trust};
use hyper_util::rt::TokioIo;
use std::time::Duration;

use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Endpoint;
use tonic::{Request, Status, transport};

/// Version of the agent RPC. It increases when a peer can no longer ignore what the other side sends.
pub const VERSION: u32 = 1;

/// Largest message between agent and master. A `Hello` with 100,000 tasks has 10 MiB.
pub const MAX_AGENT_MESSAGE_BYTES: usize = 64 << 20;

/// Largest frame between masters. Snapshots are sent in smaller chunks.
pub const MAX_FRAME_BYTES: usize = 64 << 20;

/// Timeout for establishing a connection.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Interval and timeout of keepalive pings on an idle connection.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// Longer than the default agent ping interval, so that a healthy session sends no HTTP/2 pings.
const SESSION_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(16);

/// In a session request, asks for an empty message every [`KEEPALIVE_INTERVAL`]. In the response, promises it.
pub const HEARTBEAT_HEADER: &str = "mesolith-heartbeat";

/// In a session request, holds the encoded [`HealthFault`](crate::agents::HealthFault) of an agent that cannot run tasks.
pub const FAULT_HEADER: &str = "mesolith-fault-bin";

/// In a session response, holds the token for the agent's [health reports](crate::agents::HealthReport).
pub const HEALTH_TOKEN_HEADER: &str = "mesolith-health-token";

/// An invalid address.
#[derive(Debug, thiserror::Error)]
#[error("'{address}' is not an address of the form host:port")]
pub struct AddressError {
    /// The rejected address.
    pub address: String,
    source: tonic::transport::Error,
}

/// TLS and authentication settings for outgoing connections.
#[derive(Clone, Debug, Default)]
pub struct ConnectOptions {
    /// TLS configuration; `None` for plaintext.
    pub tls: Option<Tls>,
    /// Credential sent with every call.
    pub credential: Option<Credential>,
}

/// A connection that authenticates every call.
pub type Channel = InterceptedService<transport::Channel, AuthInterceptor>;

/// Adds the `authorization` header to a call.
#[derive(Clone, Debug)]
pub struct AuthInterceptor(Option<Credential>);

impl AuthInterceptor {
    /// Creates an interceptor that sends `credential`, if any.
    pub fn of(credential: Option<&Credential>) -> Self {
        Self(credential.cloned())
    }
}

impl Interceptor for AuthInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        // Base64 is always a valid header value.
        if let Some(Ok(header)) = self.0.as_ref().map(|credential| credential.header().parse()) {
            request.metadata_mut().insert("authorization", header);
        }
        Ok(request)
    }
}

/// Creates an endpoint for `address`, with TLS if `trust` is given.
pub fn endpoint(address: &str, trust: Option<&Trust>) -> Result<Endpoint, AddressError> {
    let endpoint = match trust {
        None => Endpoint::from_shared(format!("http://{address}")),
        Some(trust) => Endpoint::from_shared(format!("https://{address}"))
            .and_then(|endpoint| trust.configure(endpoint, host(address))),
    };
    endpoint.map_err(|source| AddressError { address: address.to_owned(), source })
}

fn host(address: &str) -> &str {
    crate::address::split(address).map_or(address, |(host, _)| host)
}

/// Creates a lazy, reconnecting channel to `address` (`host:port`). Each connection attempt uses
/// the most recently loaded certificates. Must be called on a tokio runtime.
pub fn channel(address: &str, options: &ConnectOptions) -> Result<Channel, AddressError> {
    connect(address, options, KEEPALIVE_INTERVAL)
}

/// Creates a [`channel`] for an agent session, which has its own pings.
pub fn session_channel(address: &str, options: &ConnectOptions) -> Result<Channel, AddressError> {
    connect(address, options, SESSION_KEEPALIVE_INTERVAL)
}

/// Creates a session request that asks for heartbeats.
pub fn session_request<S>(messages: S) -> Request<S> {
    let mut request = Request::new(messages);
    request.metadata_mut().insert(HEARTBEAT_HEADER, 1.into());
    request
}

fn connect(
    address: &str,
    options: &ConnectOptions,
    keepalive: Duration,
) -> Result<Channel, AddressError> {
    let endpoint = endpoint(address, None)?
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(keepalive)
        .keep_alive_timeout(KEEPALIVE_INTERVAL)
        .keep_alive_while_idle(true)
        .tcp_nodelay(true);
    let channel = match options.tls.clone() {
        None => endpoint.connect_lazy(),
        Some(tls) => {
            let address = address.to_owned();
            let connector = tower::service_fn(move |_: http::Uri| {
                let (trust, address) = (tls.trust(), address.clone());
                async move { trust.connect_http2(&address, host(&address)).await.map(TokioIo::new) }
            });
            // The timeout also covers the TLS handshake.
            endpoint.connect_timeout(2 * CONNECT_TIMEOUT).connect_with_connector_lazy(connector)
        }
    };
    Ok(InterceptedService::new(channel, AuthInterceptor::of(options.credential.as_ref())))
}

/// Creates the agent's client for sessions.
pub fn agents_client(channel: Channel) -> AgentsClient<Channel> {
    AgentsClient::new(channel)
        .max_decoding_message_size(MAX_AGENT_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_AGENT_MESSAGE_BYTES)
}

/// Creates the master's server for agent sessions.
pub fn agents_server<S: Agents>(service: S) -> AgentsServer<S> {
    AgentsServer::new(service)
        .max_decoding_message_size(MAX_AGENT_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_AGENT_MESSAGE_BYTES)
}

/// Creates a client for another master.
pub fn quorum_client(channel: Channel) -> QuorumClient<Channel> {
    QuorumClient::new(channel)
        .max_decoding_message_size(MAX_FRAME_BYTES)
        .max_encoding_message_size(MAX_FRAME_BYTES)
}

/// Creates the server for other masters.
pub fn quorum_server<S: Quorum>(service: S) -> QuorumServer<S> {
    QuorumServer::new(service)
        .max_decoding_message_size(MAX_FRAME_BYTES)
        .max_encoding_message_size(MAX_FRAME_BYTES)
}
