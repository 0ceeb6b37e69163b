//! The requests to an agent's blobs, and the tickets that authorize them.
//!
//! A ticket is the signature of one [`Call`] with the token of the agent's session, which only that agent and the leader
//! know. It needs no certificate or password, and ends with the session.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, HOST};
use http::{Method, Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use protocol::tls::Tls;
use ring::hmac;
use tokio::time::timeout;

use crate::api::{Endpoint, Source};
use crate::blob::{Error, Key, hex};

/// The request header with the ticket.
pub(crate) const TICKET: &str = "mesolith-ticket";
/// The time for a connection, and for a response that needs no transfer.
pub(crate) const PROMPT_TIMEOUT: Duration = Duration::from_secs(5);
const MESSAGE_BYTES_MAX: usize = 4 << 10;

/// The body of a request or a response.
pub type Body = UnsyncBoxBody<Bytes, io::Error>;

/// A request to an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Call {
    List,
    Read(Key),
    /// Has the agent delete its copy if that is corrupt. It needs the ticket of `Read`.
    Check(Key),
    Write(Key),
    /// Has the agent fetch a blob from the sources in the body.
    Copy(Key),
    Delete(Key),
}

impl Call {
    /// Reverses [`Self::route`].
    pub(crate) fn parse(method: &Method, path: &str) -> Option<Self> {
        let path = path.strip_prefix("/images/")?;
        let (kind, key) = path.split_once('/').unwrap_or((path, ""));
        match (method.as_str(), kind, Key::try_from(key.to_owned())) {
            ("GET", "blobs", _) if key.is_empty() => Some(Self::List),
            ("GET", "blobs", Ok(key)) => Some(Self::Read(key)),
            ("PUT", "blobs", Ok(key)) => Some(Self::Write(key)),
            ("DELETE", "blobs", Ok(key)) => Some(Self::Delete(key)),
            ("POST", "checks", Ok(key)) => Some(Self::Check(key)),
            ("POST", "copies", Ok(key)) => Some(Self::Copy(key)),
            _ => None,
        }
    }

    fn route(&self) -> (Method, String) {
        match self {
            Self::List => (Method::GET, "/images/blobs".into()),
            Self::Read(key) => (Method::GET, format!("/images/blobs/{key}")),
            Self::Write(key) => (Method::PUT, format!("/images/blobs/{key}")),
            Self::Delete(key) => (Method::DELETE, format!("/images/blobs/{key}")),
            Self::Check(key) => (Method::POST, format!("/images/checks/{key}")),
            Self::Copy(key) => (Method::POST, format!("/images/copies/{key}")),
        }
    }

    pub(crate) fn ticket(&self, token: &str) -> String {
        let (method, path) = match self {
            Self::Check(key) => Self::Read(key.clone()).route(),
            other => other.route(),
        };
        let key = hmac::Key::new(hmac::HMAC_SHA256, token.as_bytes());
        hex(hmac::sign(&key, format!("{method} {path}").as_bytes()).as_ref())
    }

    /// Checks a ticket in constant time, by comparing the signatures of the given and the expected one.
    pub(crate) fn is_allowed(&self, token: &str, ticket: &[u8]) -> bool {
        let key = hmac::Key::new(hmac::HMAC_SHA256, token.as_bytes());
        hmac::verify(&key, ticket, hmac::sign(&key, self.ticket(token).as_bytes()).as_ref()).is_ok()
    }

    /// Sends the request with a body of `bytes`, and fails unless the response is a success.
    pub(crate) async fn send(
        &self,
        (to, tls): (&Source, Option<&Tls>),
        (body, bytes): (Body, u64),
    ) -> Result<Response<Incoming>, Error> {
        let ((method, path), Endpoint { address, hostname, .. }) = (self.route(), &to.endpoint);
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(HOST, address)
            .header(TICKET, &to.ticket);
        let exchange = async {
            let request =
                request.header(CONTENT_LENGTH, bytes).body(body).map_err(io::Error::other)?;
            let connector = tls.filter(|_| to.endpoint.uses_tls).map(|tls| tls.trust().connector);
            let connect = http_client::connect(address, Some(hostname), connector.as_ref());
            let stream = timeout(PROMPT_TIMEOUT, connect).await??;
            http_client::send(stream, request).await.map_err(io::Error::other)
        };
        let response = Box::pin(exchange).await.map_err(|error: io::Error| {
            Error::Unavailable(format!("no response from agent {hostname} at {address}: {error}"))
        })?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let text = timeout(PROMPT_TIMEOUT, read(response.into_body(), MESSAGE_BYTES_MAX)).await;
        let text = text.ok().and_then(Result::ok).unwrap_or_default();
        let text = if text.is_empty() {
            status.to_string()
        } else {
            String::from_utf8_lossy(&text).into()
        };
        Err(Error::of_status(status, format!("agent {hostname}: {text}")))
    }

    /// Like [`Self::send`], with a small body and a time limit for the head of the response.
    pub(crate) async fn send_within(
        &self,
        limit: Duration,
        peer: (&Source, Option<&Tls>),
        body: Vec<u8>,
    ) -> Result<Response<Incoming>, Error> {
        let bytes = body.len() as u64;
        let silent =
            |_| Error::Unavailable(format!("no response from agent {}", peer.0.endpoint.hostname));
        timeout(limit, self.send(peer, (full(body), bytes))).await.map_err(silent)?
    }
}

impl Endpoint {
    /// Returns the host of the address. Copies on two agents of one host are lost together.
    pub(crate) fn host(&self) -> &str {
        protocol::address::split(&self.address).map_or(&self.address, |(host, _)| host)
    }
}

pub(crate) fn full(bytes: impl Into<Bytes>) -> Body {
    Full::new(bytes.into()).map_err(|never| match never {}).boxed_unsync()
}

/// Reads a whole body of at most `limit` bytes.
pub(crate) async fn read(body: Incoming, limit: usize) -> Result<Bytes, Error> {
    let collected = Limited::new(body, limit).collect().await;
    Ok(collected.map_err(|error| Error::Unavailable(error.to_string()))?.to_bytes())
}
