//! Sends a request. Every host is checked before the connection, which goes only to the addresses that were checked.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use platform_state::webhooks::{Hosts, Undelivered};
use reqwest::Response;
use reqwest::header::{LOCATION, RETRY_AFTER};
use tokio_rustls::rustls::ClientConfig;
use url::Url;

/// The time for one delivery, including name resolution and redirects.
const TIMEOUT: Duration = Duration::from_secs(10);
const REDIRECTS_MAX: usize = 3;
/// The statuses that are about the content of a request.
const REJECTIONS: [u16; 4] = [400, 413, 415, 422];

/// What a webhook's receiver gets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub url: String,
    pub headers: Vec<(&'static str, String)>,
    /// A request with a body is a POST, and any other a GET.
    pub body: Option<String>,
}

impl Request {
    /// Creates a POST of JSON.
    pub fn json(url: String, body: String) -> Self {
        Self { url, headers: vec![("content-type", "application/json".into())], body: Some(body) }
    }
}

/// An HTTP client that trusts the public CAs and those of the host.
#[derive(Debug)]
pub struct Sender {
    tls: ClientConfig,
}

impl Sender {
    /// Loads the CAs, which reads files.
    pub fn load() -> Self {
        Self { tls: http_client::tls::Policy::Public.config() }
    }

    /// Succeeds on a status of 2xx. The error has neither the URL's path nor the response's body.
    pub async fn send(&self, hosts: &Hosts, request: &Request) -> Result<(), Undelivered> {
        let sent = tokio::time::timeout(TIMEOUT, Box::pin(self.follow(hosts, request))).await;
        sent.unwrap_or_else(|_| Err(format!("no response within {} s", TIMEOUT.as_secs()).into()))
    }

    async fn follow(&self, hosts: &Hosts, request: &Request) -> Result<(), Undelivered> {
        let mut url = hosts.check_url(&request.url)?;
        for _ in 0..=REDIRECTS_MAX {
            let response = self.call(hosts, &url, request).await?;
            let status = response.status();
            // With 303, the receiver has accepted the request and points to a result.
            if status.is_success() || status.as_u16() == 303 {
                return Ok(());
            }
            let location = response.headers().get(LOCATION).filter(|_| status.is_redirection());
            let next = location.and_then(|it| url.join(it.to_str().ok()?).ok());
            let next = next.ok_or_else(|| failure(&response))?;
            if url.scheme() == "https" && next.scheme() != "https" {
                return Err("cannot follow a redirect: it leaves HTTPS".to_owned().into());
            }
            url = hosts
                .check_url(next.as_str())
                .map_err(|it| format!("cannot follow a redirect: {it}"))?;
        }
        Err(format!("the receiver redirects more than {REDIRECTS_MAX} times").into())
    }

    async fn call(&self, hosts: &Hosts, url: &Url, request: &Request) -> Result<Response, String> {
        let mut builder = http_client::external(self.tls.clone()).no_proxy();
        if let Some((name, port)) = url.domain().zip(url.port_or_known_default()) {
            builder = builder.resolve_to_addrs(name, &resolve(hosts, name, port).await?);
        }
        let client = builder.build().map_err(describe)?;
        let mut call = match &request.body {
            Some(body) => client.post(url.clone()).body(body.clone()),
            None => client.get(url.clone()),
        };
        for (name, value) in &request.headers {
            call = call.header(*name, value);
        }
        call.send().await.map_err(describe)
    }
}

/// Classifies a status that is no success.
fn failure(response: &Response) -> Undelivered {
    let cause = format!("the receiver returned {}", response.status());
    if REJECTIONS.contains(&response.status().as_u16()) {
        return Undelivered::Rejected(cause);
    }
    let seconds = response.headers().get(RETRY_AFTER).and_then(|it| it.to_str().ok()?.parse().ok());
    Undelivered::Unavailable {
        cause,
        retry_after_ms: seconds.unwrap_or(0_u64).saturating_mul(1000),
    }
}

/// Returns the addresses of a name that may be called.
async fn resolve(hosts: &Hosts, name: &str, port: u16) -> Result<Vec<SocketAddr>, String> {
    let found = tokio::net::lookup_host((name, port)).await;
    let found = found.map_err(|error| format!("cannot resolve {name}: {error}"))?;
    let (admitted, rejected): (Vec<_>, Vec<_>) = found.partition(|it| hosts.admits(*it));
    match rejected.iter().min() {
        Some(address) if admitted.is_empty() => Err(format!(
            "{name} resolves to the private address {}; an administrator can run `mesolith webhook allow {address}`",
            address.ip()
        )),
        _ => Ok(admitted),
    }
}

/// Returns the innermost cause, because the outer ones name the URL.
fn describe(error: reqwest::Error) -> String {
    let error = error.without_url();
    let mut cause: &dyn Error = &error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    format!("cannot send the request: {cause}")
}
