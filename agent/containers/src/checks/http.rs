//! Sends the GET request of an HTTP or HTTPS check.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use agent_model::check::CheckResult;
use bytes::Bytes;
use http::header::{ACCEPT, LOCATION, USER_AGENT};
use http::{Request, Uri};
use http_body_util::Empty;
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::crypto::ring;

use super::connect::connect;
use crate::download::tls::AnyCertificate;
use crate::download::{escape, follow};

/// Maximum number of redirects per attempt.
const REDIRECTS_MAX: usize = 10;

/// Returns the status of a GET request from the container's network, without verifying certificates. Follows only
/// redirects to the container itself.
pub(super) async fn get(
    scheme: &str,
    network: Option<PathBuf>,
    address: SocketAddr,
    path: &str,
) -> CheckResult {
    let Ok(mut uri) = format!("{scheme}://{address}{}", escape(path)).parse::<Uri>() else {
        return CheckResult::Nothing;
    };
    let provider = Arc::new(ring::default_provider());
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider));
    let Ok(builder) = builder.with_safe_default_protocol_versions() else {
        return CheckResult::Nothing;
    };
    let verifier = Arc::new(AnyCertificate(provider));
    let tls = builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth();
    // On the host network, other ports belong to other containers.
    let has_all_ports = network.is_some();
    let is_own = |uri: &Uri| {
        let is_loopback = matches!(uri.host(), Some("localhost" | "127.0.0.1" | "[::1]"));
        is_loopback && (has_all_ports || port(uri) == address.port())
    };
    let plain = tower::service_fn(move |uri: Uri| {
        let connected = connect(network.clone(), (address.ip(), port(&uri)).into());
        async move { connected.await.map(TokioIo::new) }
    });
    let connector = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http();
    let connector = connector.enable_http1().wrap_connector(plain);
    let client: Client<_, Empty<Bytes>> = Client::builder(TokioExecutor::new()).build(connector);
    for _ in 0..=REDIRECTS_MAX {
        // Some servers reject requests without these headers, which curl sends for Mesos.
        let request = Request::get(&uri).header(USER_AGENT, "mesolith").header(ACCEPT, "*/*");
        let Ok(request) = request.body(Empty::new()) else { break };
        let Ok(response) = client.request(request).await else { break };
        let location =
            response.headers().get(LOCATION).filter(|_| response.status().is_redirection());
        let next = location.and_then(|location| {
            let from = url::Url::parse(&uri.to_string()).ok()?;
            follow(&from, location.as_bytes()).ok()?.as_str().parse::<Uri>().ok()
        });
        match next.filter(is_own) {
            Some(next) => uri = next,
            None => return CheckResult::Status(response.status().as_u16()),
        }
    }
    CheckResult::Nothing
}

fn port(uri: &Uri) -> u16 {
    uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 })
}
