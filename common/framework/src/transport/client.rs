//! An HTTP/1.1 client with one persistent connection, over TCP, TLS or a Unix socket.

use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST};
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::{Instant, sleep, timeout};

use super::Backoff;
use super::tls::Tls;
use crate::env::Setting;

const PROTOBUF: &str = "application/x-protobuf";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(75);
/// How long the masters may reject a token from a file. After an outage, the file is renewed late.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(60);
const ERROR_BYTES_MAX: usize = 64 << 10;

type Connection = SendRequest<Full<Bytes>>;

/// An API endpoint and the headers that every request to it carries.
#[derive(Clone, Default)]
pub struct Endpoint {
    /// `host:port`.
    pub address: String,
    /// A Unix socket to use instead of `address`.
    pub socket: Option<String>,
    pub path: String,
    pub headers: HeaderMap,
    /// A bearer token, which is read for every request.
    pub token: Option<Setting>,
    pub tls: Option<Tls>,
}

impl Endpoint {
    /// Returns a master's scheduler API, without TLS and credentials.
    pub fn scheduler(address: String) -> Self {
        Self { address, path: "/api/v1/scheduler".into(), ..Self::default() }
    }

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

pub struct Client {
    endpoint: Endpoint,
    connection: Option<Connection>,
}

impl Client {
    pub fn new(endpoint: Endpoint) -> Self {
        Self { endpoint, connection: None }
    }

    /// Sends a call, and repeats it while the token awaits its renewal.
    pub async fn post(&mut self, body: Bytes) -> Result<Response<Incoming>> {
        let (deadline, mut backoff) = (Instant::now() + RENEWAL_TIMEOUT, Backoff::default());
        loop {
            let response = self.send(Method::POST, body.clone()).await?;
            let is_renewed = matches!(self.endpoint.token, Some(Setting::File(_)));
            if response.status() != StatusCode::UNAUTHORIZED
                || !is_renewed
                || Instant::now() > deadline
            {
                return Ok(response);
            }
            let rejection = Rejection::read(response).await;
            sleep(backoff.next(&rejection.into())).await;
        }
    }

    /// Sends one request, connecting first if necessary.
    pub async fn send(&mut self, method: Method, body: Bytes) -> Result<Response<Incoming>> {
        let sent = timeout(RESPONSE_TIMEOUT, Box::pin(self.exchange(method, body))).await;
        let sent = sent.context("no response").flatten();
        sent.with_context(|| format!("cannot send a request to {}", self.endpoint.address))
    }

    async fn exchange(&mut self, method: Method, body: Bytes) -> Result<Response<Incoming>> {
        let mut request = Request::builder()
            .method(method)
            .uri(&self.endpoint.path)
            .header(HOST, &self.endpoint.address)
            .header(CONTENT_TYPE, PROTOBUF)
            .header(ACCEPT, PROTOBUF)
            .body(Full::new(body))?;
        request.headers_mut().extend(self.endpoint.headers.clone());
        if let Some(token) = &self.endpoint.token {
            let header = format!("Bearer {}", token.read()?);
            request
                .headers_mut()
                .insert(AUTHORIZATION, header.try_into().context("invalid token")?);
        }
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
pub struct Rejection {
    pub status: StatusCode,
    message: String,
}

impl Rejection {
    pub async fn read(response: Response<Incoming>) -> Self {
        let status = response.status();
        let body = Limited::new(response.into_body(), ERROR_BYTES_MAX).collect();
        let body = match timeout(RESPONSE_TIMEOUT, body).await {
            Ok(Ok(body)) => body.to_bytes(),
            _ => Bytes::new(),
        };
        Self { status, message: String::from_utf8_lossy(&body).replace(char::is_control, " ") }
    }

    /// Returns whether the same call can succeed later or on the next subscription.
    pub fn is_transient(&self) -> bool {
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
