//! Sends HTTP/1.1 requests with timeouts. Small ones share connections, and each upload has its own.

use std::collections::HashMap;
use std::convert::Infallible;
use std::error::Error;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use http_body_util::{BodyExt, Full, Limited};
use http_client::{Pool, PoolError};
use hyper::body::{Body, Incoming};
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::address::Address;
use super::trust;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for a response's status line and headers.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// That timeout for a request that waits for the storage of backups.
const LONG_RESPONSE_TIMEOUT: Duration = Duration::from_secs(3600);
/// Timeout for the body of a non-streaming response.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum size of a buffered response body.
const BODY_BYTES_MAX: usize = 512 << 20;
/// Maximum size of a request's body on a shared connection, which fails if a busy peer stops reading.
const SHARED_BYTES_MAX: usize = 32 << 10;

/// A response whose body has not been read yet.
pub(super) type HttpResponse = http::Response<Incoming>;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    #[error("cannot connect to {0}")]
    Connect(Address, #[source] std::io::Error),
    /// The peer closed the connection or does not use HTTP.
    #[error("request to {0} failed")]
    Exchange(Address, #[source] Box<dyn Error + Send + Sync>),
    #[error("request to {0} timed out")]
    Silent(Address),
    /// The body is truncated or too large.
    #[error("cannot read the response from {0}")]
    Body(Address, #[source] Box<dyn Error + Send + Sync>),
    /// The path or a header is invalid.
    #[error("cannot build the request to {0}")]
    Request(Address, #[source] http::Error),
}

impl HttpError {
    /// Returns whether the peer may have executed the request.
    pub(super) fn is_undecided(&self) -> bool {
        match self {
            Self::Connect(..) | Self::Request(..) => false,
            // A peer that does not respond with HTTP did not understand the request either.
            Self::Exchange(..) => !std::iter::successors(self.source(), |it| (*it).source())
                .any(|cause| cause.downcast_ref().is_some_and(hyper::Error::is_parse)),
            Self::Silent(_) | Self::Body(..) => true,
        }
    }
}

/// Sends a POST request.
pub(super) async fn post(
    address: &Address,
    path: &str,
    headers: &[(&str, &str)],
    body: Vec<u8>,
) -> Result<HttpResponse, HttpError> {
    request(address, (Method::POST, path), headers, body).await
}

tokio::task_local! {
    static RESPONSE_TIMEOUT_OVERRIDE: Duration;
}

/// Runs requests whose work takes many round trips to an outside server. The master limits each of its steps.
pub(super) async fn long_running<T>(requests: impl Future<Output = T>) -> T {
    within(LONG_RESPONSE_TIMEOUT, requests).await
}

/// Runs requests with another timeout for their response heads.
pub(super) async fn within<T>(limit: Duration, requests: impl Future<Output = T>) -> T {
    RESPONSE_TIMEOUT_OVERRIDE.scope(limit, requests).await
}

/// Sends one request, with a timeout for the response head.
pub(super) async fn request(
    address: &Address,
    (method, path): (Method, &str),
    headers: &[(&str, &str)],
    body: Vec<u8>,
) -> Result<HttpResponse, HttpError> {
    let limit = RESPONSE_TIMEOUT_OVERRIDE.try_with(|it| *it).unwrap_or(RESPONSE_TIMEOUT);
    let sent = timeout(limit, send(address, (method, path), headers, body));
    sent.await.map_err(|_| HttpError::Silent(address.clone()))?
}

/// Sends one request, without a timeout for the response.
pub(super) async fn send(
    address: &Address,
    (method, path): (Method, &str),
    headers: &[(&str, &str)],
    body: Vec<u8>,
) -> Result<HttpResponse, HttpError> {
    let (is_shared, body) = (body.len() <= SHARED_BYTES_MAX, Full::new(Bytes::from(body)));
    if !is_shared {
        return Box::pin(exchange(address, (method, path), headers, body)).await;
    }
    let request = build(address, (method, path), headers, body)?;
    Box::pin(pool(address).send(request)).await.map_err(|error| match error {
        PoolError::Connect(cause) => HttpError::Connect(address.clone(), cause),
        PoolError::Exchange(cause) => HttpError::Exchange(address.clone(), cause),
    })
}

/// Reads the complete body of a response.
pub(super) async fn body(address: &Address, reply: HttpResponse) -> Result<Bytes, HttpError> {
    let limited = Limited::new(reply.into_body(), BODY_BYTES_MAX).collect();
    match timeout(BODY_TIMEOUT, limited).await {
        Err(_) => Err(HttpError::Silent(address.clone())),
        Ok(Err(error)) => Err(HttpError::Body(address.clone(), error)),
        Ok(Ok(collected)) => Ok(collected.to_bytes()),
    }
}

/// Sends one request on a connection of its own, without a timeout for the response.
pub(super) async fn exchange<B>(
    address: &Address,
    (method, path): (Method, &str),
    headers: &[(&str, &str)],
    body: B,
) -> Result<HttpResponse, HttpError>
where
    B: Body<Data = Bytes, Error = Infallible> + Send + 'static,
{
    let request = build(address, (method, path), headers, body)?;
    let connector = trust::trust().map(|trust| trust.connector.clone());
    let connect = http_client::connect(address.as_str(), address.hostname(), connector.as_ref());
    let stream = timeout(CONNECT_TIMEOUT, connect)
        .await
        .unwrap_or_else(|elapsed| Err(elapsed.into()))
        .map_err(|error| HttpError::Connect(address.clone(), error))?;
    http_client::send(stream, request)
        .await
        .map_err(|error| HttpError::Exchange(address.clone(), error.into()))
}

/// Adds the credential to each request, so that a renewed token applies on an open connection.
fn build<B>(
    address: &Address,
    (method, path): (Method, &str),
    headers: &[(&str, &str)],
    body: B,
) -> Result<http::Request<B>, HttpError> {
    let mut request = http::Request::builder().method(method).uri(path);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    if let Some(reason) = trust::REASON.get() {
        request = request.header(platform_state::audit::REASON_HEADER, reason);
    }
    if let Some(authorization) = trust::authorization(address) {
        request = request.header(http::header::AUTHORIZATION, authorization);
    }
    request
        .header(http::header::HOST, address.as_str())
        .body(body)
        .map_err(|error| HttpError::Request(address.clone(), error))
}

/// Returns the connections to a peer that the current runtime has opened with the current TLS settings.
fn pool(address: &Address) -> Pool {
    type Key = (tokio::runtime::Id, Option<usize>, String, Option<String>);
    static POOLS: LazyLock<Mutex<HashMap<Key, Pool>>> = LazyLock::new(Mutex::default);
    let (trust, hostname) = (trust::trust(), address.hostname());
    // The settings live until exit, so their address identifies them.
    let settings = trust.map(|trust| std::ptr::from_ref(trust).addr());
    let key = (Handle::current().id(), settings, address.to_string(), hostname.map(str::to_owned));
    let connector = trust.map(|trust| &trust.connector);
    let create = || Pool::new(address.as_str(), hostname, connector, CONNECT_TIMEOUT);
    POOLS.lock().unwrap_or_else(PoisonError::into_inner).entry(key).or_insert_with(create).clone()
}
