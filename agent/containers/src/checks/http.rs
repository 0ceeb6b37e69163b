//! Sends the GET request of an HTTP or HTTPS check.

use std::error::Error;
use std::net::SocketAddr;
use std::path::PathBuf;

use bytes::Bytes;
use http::header::{ACCEPT, LOCATION, USER_AGENT};
use http::{Request, StatusCode, Uri};
use http_body_util::Empty;
use http_client::tls::{AnyServer, Policy};
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioIo};

use super::connect::connect;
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
) -> Result<StatusCode, String> {
    let Ok(mut uri) = format!("{scheme}://{address}{}", escape(path)).parse::<Uri>() else {
        return Err("the path is invalid".to_owned());
    };
    let tls = Policy::Unverified(AnyServer::Unchecked).config();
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
        let request = request.body(Empty::new()).map_err(|error| error.to_string())?;
        let response = client.request(request).await.map_err(|error| root_cause(&error))?;
        let location =
            response.headers().get(LOCATION).filter(|_| response.status().is_redirection());
        let next = location.and_then(|location| {
            let from = url::Url::parse(&uri.to_string()).ok()?;
            follow(&from, location.as_bytes()).ok()?.as_str().parse::<Uri>().ok()
        });
        match next.filter(is_own) {
            Some(next) => uri = next,
            None => return Ok(response.status()),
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
