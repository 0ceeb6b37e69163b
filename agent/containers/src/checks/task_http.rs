//! Sends a GET request as Marathon's own checks do: to the task's address, without following redirects.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use agent_model::check::{CheckDetails, CheckResult, TaskRequest};
use bytes::Bytes;
use http::header::{CONTENT_TYPE, HOST, USER_AGENT};
use http::{Request, StatusCode, Uri};
use http_body_util::{BodyExt, Empty};
use http_client::tls::{AnyServer, Policy};
use hyper::body::Incoming;
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioIo};
use task_checks::{BODY_BYTES_MAX, Response};
use tokio::time::timeout;

use super::connect::connect_to_task;
use super::http::root_cause;
use super::{Attempt, described, timed_out};
use crate::download::escape;

const MEDIA_TYPE_CHARS_MAX: usize = 255;

/// Runs one attempt. If the server sends only an informational response, the result has that status.
pub(super) async fn attempt(
    request: &TaskRequest,
    network: Option<PathBuf>,
    limit: Duration,
) -> Attempt {
    let subject = format!("GET {:.100} on {}", request.path, request.address.socket);
    let informational = Arc::new(AtomicU16::new(0));
    let outcome = timeout(limit, get(request, network, Arc::clone(&informational))).await;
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

async fn get(
    TaskRequest { address, scheme, authority, path, reads_body }: &TaskRequest,
    network: Option<PathBuf>,
    informational: Arc<AtomicU16>,
) -> Result<(StatusCode, Option<Response>), String> {
    // With an IP address in the URI, the TLS handshake names no server, as Marathon's does not.
    let uri = format!("{scheme}://{}{}", address.socket, escape(path));
    let uri = uri.parse::<Uri>().map_err(|_| "the path is invalid")?;
    let address = address.clone();
    let plain = tower::service_fn(move |_: Uri| {
        let (network, address) = (network.clone(), address.clone());
        async move { connect_to_task(network, &address).await.map(TokioIo::new) }
    });
    let connector = HttpsConnectorBuilder::new()
        .with_tls_config(Policy::Unverified(AnyServer::Unchecked).config());
    let connector = connector.https_or_http().enable_http1().wrap_connector(plain);
    let client: Client<_, Empty<Bytes>> = Client::builder(TokioExecutor::new()).build(connector);
    let request = Request::get(uri).header(HOST, authority).header(USER_AGENT, "mesolith");
    let mut request = request.body(Empty::new()).map_err(|error| error.to_string())?;
    hyper::ext::on_informational(&mut request, move |response| {
        informational.store(response.status().as_u16(), Ordering::Relaxed);
    });
    let response = client.request(request).await.map_err(|error| root_cause(&error))?;
    let status = response.status();
    Ok((status, if *reads_body { Some(read(response).await) } else { None }))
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
