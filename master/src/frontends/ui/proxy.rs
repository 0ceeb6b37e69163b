//! Sends one HTTP request to another master or to an agent.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, HOST, VIA, WWW_AUTHENTICATE};
use http::request::{Builder, Parts};
use http::uri::PathAndQuery;
use http::{Request, Response};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use protocol::tls::Trust;

use crate::frontends::http::body::{ApiError, Body, boxed, buffered};
use crate::frontends::http::caller;
use crate::service::master::Master;

const TIMEOUT: Duration = Duration::from_secs(20);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const FLAGS_BYTES_MAX: usize = 1 << 20;
pub(crate) const JSON: &str = "application/json";
const FORWARDED: &str = "1.1 mesolith";
/// Headers that describe the client's exchange with this master.
const NOT_FORWARDED: &[&str] = &[
    "accept",
    "accept-encoding",
    "connection",
    "content-encoding",
    "content-length",
    "expect",
    "host",
    "keep-alive",
    caller::CLIENT,
    "origin",
    "referer",
    "sec-fetch-site",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "via",
];

pub(crate) fn trust(master: &Master) -> Option<Trust> {
    master.access.security.connect_options().tls.map(|it| it.trust())
}

/// Forwards a request of the web UI to the leader, and relays the response.
pub(crate) async fn to_leader(
    master: &Master,
    leader: &str,
    client: &Parts,
    body: Bytes,
) -> Result<Response<Body>, ApiError> {
    let response = forward(master, leader, client, body).await?;
    Ok(relay(response, JSON, &["etag", "mesolith-index", "mesolith-outcome"]))
}

/// Forwards a request to the leader.
pub(crate) async fn forward(
    master: &Master,
    leader: &str,
    client: &Parts,
    body: Bytes,
) -> Result<Response<Incoming>, ApiError> {
    let request = forwarded(client)?;
    // The leader tests the storage before it responds, and limits each step of that.
    if client.uri.path().ends_with(routes::ENABLE_BACKUPS.route().path) {
        let sent = exchange(leader, None, trust(master), request, boxed(Full::new(body)));
        let silent = |error| ApiError::Unavailable(format!("no response from {leader}: {error}"));
        return Box::pin(sent).await.map_err(silent);
    }
    send(leader, None, trust(master), request, body).await
}

/// Starts the request to the leader with the client's headers, because an authenticator module can use any of them.
pub(crate) fn forwarded(client: &Parts) -> Result<Builder, ApiError> {
    if client.headers.get(VIA).is_some_and(|it| it == FORWARDED) {
        return Err(ApiError::Unavailable("No leader elected".into()));
    }
    let path = client.uri.path_and_query().map_or("", PathAndQuery::as_str);
    let mut request = Request::builder().method(&client.method).uri(path).header(VIA, FORWARDED);
    request = request.header(ACCEPT, JSON);
    if let Some(address) = caller::peer(client) {
        request = request.header(caller::CLIENT, address.to_string());
    }
    for (name, value) in &client.headers {
        if !NOT_FORWARDED.contains(&name.as_str()) {
            request = request.header(name, value);
        }
    }
    Ok(request)
}

/// Sends a request. The server's certificate must match the host of `address`, or `hostname`.
pub(crate) async fn send(
    address: &str,
    hostname: Option<&str>,
    trust: Option<Trust>,
    request: Builder,
    body: Bytes,
) -> Result<Response<Incoming>, ApiError> {
    let exchange = Box::pin(exchange(address, hostname, trust, request, boxed(Full::new(body))));
    let response =
        tokio::time::timeout(TIMEOUT, exchange).await.unwrap_or_else(|it| Err(it.into()));
    response.map_err(|error| ApiError::Unavailable(format!("no response from {address}: {error}")))
}

/// Like [`send`], but with a timeout only for the connection.
pub(crate) async fn exchange(
    address: &str,
    hostname: Option<&str>,
    trust: Option<Trust>,
    request: Builder,
    body: Body,
) -> Result<Response<Incoming>, Box<dyn std::error::Error + Send + Sync>> {
    let request = request.header(HOST, address).body(body)?;
    let connector = trust.map(|trust| trust.connector);
    let connect = http_client::connect(address, hostname, connector.as_ref());
    let stream = tokio::time::timeout(CONNECT_TIMEOUT, connect).await??;
    Ok(http_client::send(stream, request).await?)
}

/// Reads a successful JSON response of at most `bytes_max`. Mesos passes on text that is not UTF-8.
pub(crate) async fn json<T: serde::de::DeserializeOwned>(
    response: Response<Incoming>,
    bytes_max: usize,
) -> Option<T> {
    let body = response.status().is_success().then(|| response.into_body())?;
    let body = tokio::time::timeout(TIMEOUT, Limited::new(body, bytes_max).collect()).await;
    serde_json::from_str(&String::from_utf8_lossy(&body.ok()?.ok()?.to_bytes())).ok()
}

/// Reads an agent's response to `/flags`.
pub(crate) async fn flags(response: Response<Incoming>) -> Option<BTreeMap<String, String>> {
    json::<BTreeMap<String, BTreeMap<String, String>>>(response, FLAGS_BYTES_MAX)
        .await?
        .remove("flags")
}

/// Streams a response under a fixed media type, so that an agent cannot serve markup from this origin.
pub(crate) fn relay(
    upstream: Response<Incoming>,
    media_type: &'static str,
    headers: &[&'static str],
) -> Response<Body> {
    let (parts, body) = upstream.into_parts();
    let mut response = buffered(
        if parts.status.is_success() { media_type } else { "text/plain; charset=utf-8" },
        "",
    );
    *response.status_mut() = parts.status;
    // `map_frame` hides the length. A body of known length would be buffered for compression.
    *response.body_mut() = boxed(body.map_frame(|frame| frame));
    for (name, value) in &parts.headers {
        if name == WWW_AUTHENTICATE || headers.contains(&name.as_str()) {
            response.headers_mut().insert(name, value.clone());
        }
    }
    response
}
