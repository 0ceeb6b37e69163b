//! Sends the GET request of an HTTP or HTTPS check, without verifying certificates. A check of the loopback address
//! behaves as Mesos's do, and one of the task's address as Marathon's.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use agent_model::check::{CheckDetails, CheckResult};
use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_TYPE, HOST, LOCATION, USER_AGENT};
use http::{Request, StatusCode, Uri};
use http_body_util::{BodyExt, Empty};
use http_client::tls::{AnyServer, Policy};
use hyper::body::Incoming;
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioIo};
use task_checks::{Address, BODY_BYTES_MAX, Http, Response};
use tokio::time::timeout;

use super::connect::Target;
use super::{Attempt, described, timed_out};
use crate::download::{escape, follow};

/// Maximum number of redirects per attempt.
const REDIRECTS_MAX: usize = 10;
const MEDIA_TYPE_CHARS_MAX: usize = 255;

/// Runs one attempt. If the task's address sends only an informational response, the result has that status.
pub(super) async fn attempt(
    request: &Http,
    target: Target,
    reads_body: bool,
    limit: Duration,
) -> Attempt {
    let (socket, informational) = (target.socket, Arc::new(AtomicU16::new(0)));
    let host = match &request.address {
        _ if request.host.is_some() => request.host.clone(),
        Address::Loopback | Address::LoopbackV6 => None,
        Address::Task { hostname, host_port: Some(port) } => {
            Some(protocol::address::join(hostname, *port))
        }
        Address::Task { .. } => Some(socket.to_string()),
    };
    let path = request.path.strip_prefix('/').unwrap_or(&request.path);
    let place = if host.is_some() { socket.to_string() } else { format!("port {}", socket.port()) };
    // Viewers read the result, and a query can have a token.
    let subject = format!("GET /{:.99} on {place}", path.split('?').next().unwrap_or_default());
    // With an IP address in the URI, the TLS handshake names no server.
    let uri =
        format!("http{}://{socket}/{}", if request.uses_tls { "s" } else { "" }, escape(path));
    let received = async {
        let response = get(&uri, host, target, &informational).await?;
        Ok::<_, String>((
            response.status(),
            if reads_body { Some(read(response).await) } else { None },
        ))
    };
    let outcome = timeout(limit, received).await;
    let informational = StatusCode::from_u16(informational.load(Ordering::Relaxed));
    let (status, response) = match (outcome, informational) {
        (Ok(Ok(received)), _) => received,
        (_, Ok(status)) => (status, None),
        (Ok(Err(cause)), _) => {
            return described(CheckResult::Nothing, format!("{subject} failed: {cause}"));
        }
        (Err(_), _) => return described(CheckResult::Nothing, timed_out(&subject, limit)),
    };
    let description = format!("{subject} returned {status}");
    (CheckResult::Status(status.as_u16()), CheckDetails { description, response })
}

/// Sends the request. Without a `host` header of its own, it follows redirects to the container itself.
async fn get(
    uri: &str,
    host: Option<String>,
    target: Target,
    informational: &Arc<AtomicU16>,
) -> Result<http::Response<Incoming>, String> {
    let mut uri = uri.parse::<Uri>().map_err(|_| "the path is invalid")?;
    let tls = Policy::Unverified(AnyServer::Unchecked).config();
    // On the host network, other ports belong to other containers.
    let (has_all_ports, own_port) = (target.network.is_some(), target.socket.port());
    let is_followed = |uri: &Uri| {
        let is_loopback = matches!(uri.host(), Some("localhost" | "127.0.0.1" | "[::1]"));
        host.is_none() && is_loopback && (has_all_ports || port(uri) == own_port)
    };
    let plain = tower::service_fn(move |uri: Uri| {
        let mut target = target.clone();
        target.socket.set_port(port(&uri));
        async move { target.connect().await.map(TokioIo::new) }
    });
    let connector = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http();
    let connector = connector.enable_http1().wrap_connector(plain);
    let client: Client<_, Empty<Bytes>> = Client::builder(TokioExecutor::new()).build(connector);
    for _ in 0..=REDIRECTS_MAX {
        // Some servers reject requests without `Accept` and `User-Agent`, which curl sends for Mesos.
        let (name, value) = host.as_deref().map_or((ACCEPT, "*/*"), |host| (HOST, host));
        let request = Request::get(&uri).header(name, value).header(USER_AGENT, "mesolith");
        let mut request = request.body(Empty::new()).map_err(|error| error.to_string())?;
        if host.is_some() {
            let latest = Arc::clone(informational);
            hyper::ext::on_informational(&mut request, move |response| {
                latest.store(response.status().as_u16(), Ordering::Relaxed);
            });
        }
        let response = client.request(request).await.map_err(|error| root_cause(&error))?;
        let location =
            response.headers().get(LOCATION).filter(|_| response.status().is_redirection());
        let next = location.and_then(|location| {
            let from = url::Url::parse(&uri.to_string()).ok()?;
            follow(&from, location.as_bytes()).ok()?.as_str().parse::<Uri>().ok()
        });
        match next.filter(is_followed) {
            Some(next) => uri = next,
            None => return Ok(response),
        }
    }
    Err(format!("more than {REDIRECTS_MAX} redirects"))
}

pub(super) fn root_cause(error: &(dyn Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

fn port(uri: &Uri) -> u16 {
    uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 })
}

/// Reads a response up to the size limit. The status decides the check, so a body that breaks off is no failure: many
/// servers end theirs by closing the connection without TLS's `close_notify`.
async fn read(response: http::Response<Incoming>) -> Response {
    let (head, mut body) = response.into_parts();
    let mut bytes = Vec::new();
    while bytes.len() < BODY_BYTES_MAX
        && let Some(Ok(frame)) = body.frame().await
    {
        let data = frame.data_ref().into_iter().flatten();
        bytes.extend(data.take(BODY_BYTES_MAX - bytes.len()).copied());
    }
    let content_type = head.headers.get(CONTENT_TYPE).and_then(|it| it.to_str().ok());
    let media_type = content_type.and_then(|it| it.split(';').next()).unwrap_or_default().trim();
    Response {
        status: head.status.as_u16(),
        content_type: media_type.chars().take(MEDIA_TYPE_CHARS_MAX).collect(),
        body: String::from_utf8_lossy(&bytes).into_owned(),
    }
}
