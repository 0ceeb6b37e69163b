//! An HTTP/1.1 client with one persistent connection, over TCP, TLS or a Unix socket.

use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_TYPE, HOST};
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;

use super::tls::Tls;

const PROTOBUF: &str = "application/x-protobuf";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(75);
const ERROR_BYTES_MAX: usize = 64 << 10;

type Connection = SendRequest<Full<Bytes>>;

/// An API endpoint and the headers that every request to it carries.
#[derive(Clone)]
pub(crate) struct Endpoint {
    /// `host:port`.
    pub(crate) address: String,
    /// A Unix socket to use instead of `address`.
    pub(crate) socket: Option<String>,
    pub(crate) path: &'static str,
    pub(crate) headers: HeaderMap,
    pub(crate) tls: Option<Tls>,
}

impl Endpoint {
    async fn connect(&self) -> Result<Connection> {
        if let Some(path) = &self.socket {
            return handshake(UnixStream::connect(path).await?).await;
        }
        if let Some(tls) = &self.tls {
            match Box::pin(tls.connect(&self.address, self.connect_tcp().await?)).await {
                Ok(stream) => return handshake(stream).await,
                Err(error) if !tls.allows_downgrade => return Err(error),
                Err(error) => tracing::debug!("{error:#}; downgrading to plaintext"),
            }
        }
        handshake(self.connect_tcp().await?).await
    }

    async fn connect_tcp(&self) -> Result<TcpStream> {
        let stream = TcpStream::connect(&self.address).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }
}

async fn handshake(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> Result<Connection> {
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    Ok(sender)
}

pub(crate) struct Client {
    endpoint: Endpoint,
    connection: Option<Connection>,
}

impl Client {
    pub(crate) fn new(endpoint: Endpoint) -> Self {
        Self { endpoint, connection: None }
    }

    /// Sends one request, connecting first if necessary.
    pub(crate) async fn send(&mut self, method: Method, body: Bytes) -> Result<Response<Incoming>> {
        let sent = timeout(RESPONSE_TIMEOUT, Box::pin(self.exchange(method, body))).await;
        let sent = sent.context("no response").flatten();
        sent.with_context(|| format!("cannot send a request to {}", self.endpoint.address))
    }

    async fn exchange(&mut self, method: Method, body: Bytes) -> Result<Response<Incoming>> {
        let mut request = Request::builder()
            .method(method)
            .uri(self.endpoint.path)
            .header(HOST, &self.endpoint.address)
            .header(CONTENT_TYPE, PROTOBUF)
            .header(ACCEPT, PROTOBUF)
            .body(Full::new(body))?;
        request.headers_mut().extend(self.endpoint.headers.clone());
        let mut connection = match self.connection.take().filter(|it| !it.is_closed()) {
            Some(connection) => connection,
            None => timeout(CONNECT_TIMEOUT, self.endpoint.connect()).await??,
        };
        connection.ready().await?;
        let response = connection.send_request(request).await?;
        self.connection = Some(connection);
        Ok(response)
    }
}

/// A response with an unsuccessful status.
#[derive(Debug)]
pub(crate) struct Rejection {
    pub(crate) status: StatusCode,
    message: String,
}

impl Rejection {
    pub(crate) async fn read(response: Response<Incoming>) -> Self {
        let status = response.status();
        let body = Limited::new(response.into_body(), ERROR_BYTES_MAX).collect();
        let body = match timeout(RESPONSE_TIMEOUT, body).await {
            Ok(Ok(body)) => body.to_bytes(),
            _ => Bytes::new(),
        };
        Self { status, message: String::from_utf8_lossy(&body).replace(char::is_control, " ") }
    }

    /// Returns whether the same call can succeed later or on the next subscription.
    pub(crate) fn is_transient(&self) -> bool {
        match self.status.as_u16() {
            307 | 408 | 429 | 502..=504 => true,
            // The API has no status of its own for a subscription that has just ended.
            400 => self.message.starts_with("The stream ID"),
            403 => self.message.ends_with("is not subscribed"),
            _ => false,
        }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (HTTP {})", self.message.trim(), self.status)
    }
}

impl std::error::Error for Rejection {}
