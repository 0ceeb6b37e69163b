//! An HTTP/1.1 client for v1 calls.

use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A connection with one request at a time.
#[derive(Debug)]
pub(crate) struct Connection(SendRequest<Full<Bytes>>);

impl Connection {
    /// Connects, or returns `None` if the server is down.
    pub(crate) async fn open(address: &str) -> Option<Self> {
        let stream = TcpStream::connect(address).await.ok()?;
        stream.set_nodelay(true).ok()?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await.ok()?;
        tokio::spawn(connection);
        Some(Self(sender))
    }

    /// Returns the response before its body is read, or `None` if the connection is lost.
    pub(crate) async fn send(
        &mut self,
        (method, path): (&str, &str),
        headers: &[(&str, &str)],
        body: Vec<u8>,
    ) -> Option<Response<Incoming>> {
        let mut request = Request::builder().method(method).uri(path).header("host", "masters");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Full::new(body.into())).expect("a request");
        self.0.ready().await.ok()?;
        self.0.send_request(request).await.ok()
    }

    /// Reads the whole response and returns its status and size.
    pub(crate) async fn fetch(
        &mut self,
        target: (&str, &str),
        headers: &[(&str, &str)],
        body: Vec<u8>,
    ) -> Option<(u16, usize)> {
        let response = self.send(target, headers, body).await?;
        let (status, mut body, mut bytes) = (response.status().as_u16(), response.into_body(), 0);
        while let Some(frame) = body.frame().await {
            bytes += frame.ok()?.data_ref().map_or(0, Bytes::len);
        }
        Some((status, bytes))
    }

    /// Returns only the status of the response.
    pub(crate) async fn status(
        &mut self,
        target: (&str, &str),
        headers: &[(&str, &str)],
        body: Vec<u8>,
    ) -> Option<u16> {
        Some(self.fetch(target, headers, body).await?.0)
    }
}

/// A connection with pipelined calls, as the Mesos scheduler library sends them.
#[derive(Debug)]
pub(crate) struct Pipeline {
    stream: TcpStream,
    head: String,
    read: Vec<u8>,
}

impl Pipeline {
    /// Connects, or returns `None` if the server is down.
    pub(crate) async fn open(address: &str, path: &str, headers: &[(&str, &str)]) -> Option<Self> {
        let stream = TcpStream::connect(address).await.ok()?;
        stream.set_nodelay(true).ok()?;
        let headers = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n"));
        let headers: String = headers.collect();
        let head = format!("POST {path} HTTP/1.1\r\nhost: masters\r\n{headers}content-length: ");
        Some(Self { stream, head, read: Vec::new() })
    }

    /// Sends all calls, and panics if one is rejected. Returns `None` if the connection is lost.
    pub(crate) async fn call(&mut self, bodies: &[Vec<u8>]) -> Option<()> {
        let mut calls = Vec::new();
        for body in bodies {
            calls.extend_from_slice(self.head.as_bytes());
            calls.extend_from_slice(format!("{}\r\n\r\n", body.len()).as_bytes());
            calls.extend_from_slice(body);
        }
        self.stream.write_all(&calls).await.ok()?;
        let mut responses = 0;
        while responses < bodies.len() {
            if self.stream.read_buf(&mut self.read).await.ok()? == 0 {
                return None;
            }
            // A 202 response has no body.
            while let Some(end) = self.read.windows(4).position(|it| it == b"\r\n\r\n") {
                let response: Vec<u8> = self.read.drain(..end + 4).collect();
                let is_accepted = response.starts_with(b"HTTP/1.1 202 ");
                assert!(is_accepted, "{}", String::from_utf8_lossy(&response));
                responses += 1;
            }
        }
        Some(())
    }
}

/// Returns the status of a GET.
pub(crate) async fn get(address: &str, path: &str) -> Option<u16> {
    Connection::open(address).await?.status(("GET", path), &[], Vec::new()).await
}

/// Sends a JSON request, without a body if it is null, and returns the status and the JSON response.
pub(crate) async fn request(
    address: &str,
    target: (&str, &str),
    body: &Value,
) -> Option<(u16, Value)> {
    let headers = [("content-type", "application/json")];
    let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
    let response = Connection::open(address).await?.send(target, &headers, body).await?;
    let status = response.status().as_u16();
    let bytes = response.into_body().collect().await.ok()?.to_bytes();
    Some((status, serde_json::from_slice(&bytes).unwrap_or_default()))
}

/// Returns the status of an operator API call.
pub(crate) async fn operate(address: &str, call: String) -> Option<u16> {
    let headers = [("content-type", "application/json")];
    Connection::open(address).await?.status(("POST", "/api/v1"), &headers, call.into_bytes()).await
}
