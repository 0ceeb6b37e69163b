//! A minimal HTTP client that preserves chunk boundaries.

use bytes::Bytes;
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

/// A buffered response.
#[derive(Debug)]
pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl HttpResponse {
    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|error| panic!("{error}: {}", self.text()))
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).and_then(|value| value.to_str().ok())
    }
}

/// Sends a request on a new connection, and returns the response without reading its body.
pub(crate) async fn open(
    address: &str,
    request: Request<Full<Bytes>>,
) -> Result<http::Response<Incoming>, hyper::Error> {
    let stream = match TcpStream::connect(address).await {
        Ok(stream) => stream,
        Err(error) => panic!("{address}: {error}"),
    };
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    sender.send_request(request).await
}

/// Sends a request and reads the whole response.
pub(crate) async fn send(address: &str, request: Request<Full<Bytes>>) -> HttpResponse {
    let response = open(address, request).await.expect("a response");
    let (parts, body) = response.into_parts();
    let body = body.collect().await.expect("a body").to_bytes();
    HttpResponse { status: parts.status.as_u16(), headers: parts.headers, body }
}

pub(crate) async fn get(address: &str, path: &str) -> HttpResponse {
    send(address, request("GET", path, &[], "")).await
}

/// Sends a GET to a master that may be down.
pub(crate) async fn try_get(address: &str, path: &str) -> Option<HttpResponse> {
    drop(TcpStream::connect(address).await.ok()?);
    let response = open(address, request("GET", path, &[], "")).await.ok()?;
    let (parts, body) = response.into_parts();
    let body = body.collect().await.ok()?.to_bytes();
    Some(HttpResponse { status: parts.status.as_u16(), headers: parts.headers, body })
}

/// Sends a POST with a JSON body.
pub(crate) async fn post(address: &str, path: &str, body: &str) -> HttpResponse {
    send(address, request("POST", path, &[("content-type", "application/json")], body.to_owned()))
        .await
}

pub(crate) fn request(
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: impl Into<Bytes>,
) -> Request<Full<Bytes>> {
    let mut request = Request::builder().method(method).uri(path).header("host", "x");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request.body(Full::new(body.into())).expect("a request")
}
