//! Protects a server from foreign web pages. Their requests come from the browser's user, and carry its credentials.

use std::net::IpAddr;

use http::header::{ACCEPT_LANGUAGE, CONTENT_TYPE, HOST, ORIGIN, REFERER};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Request, Uri};
use protocol::jsonp;

use crate::http::query;

/// Reveals nothing, and is open to supervisors and to the web UI of another master.
pub(super) const HEALTH: &str = "/health";
const SITE: &str = "sec-fetch-site";

/// Stops other sites from loading a response as a script, which `?jsonp=` permits. Browsers honor this header even over
/// plain HTTP, where they do not say which site has made a request.
pub fn restrict_reads(request: &Uri, response: &mut HeaderMap) {
    if request.path() != HEALTH {
        response.insert("cross-origin-resource-policy", HeaderValue::from_static("same-site"));
    }
}

/// Prevents DNS rebinding: a browser must name the server by an IP address, as `localhost` or by its `hostname`. Other
/// clients choose their `Host` freely.
pub(super) fn check_host<B>(
    request: &Request<B>,
    hostname: Option<&str>,
) -> Result<(), &'static str> {
    if ![ORIGIN, REFERER, ACCEPT_LANGUAGE].iter().any(|it| request.headers().contains_key(it)) {
        return Ok(());
    }
    let authority = host(request).and_then(|it| Authority::try_from(it).ok());
    let name = authority.as_ref().map_or("", Authority::host);
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    let is_own = name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || name.rsplit('.').next() == Some("localhost")
        || hostname.is_some_and(|it| it.eq_ignore_ascii_case(&name));
    if is_own {
        return Ok(());
    }
    Err("Request rejected: 'Host' does not name this server, which has no authentication. Use \
         localhost, an IP address or a daemon's --hostname")
}

/// Rejects every request from a page of another origin, except for following a link.
pub(super) fn check_origin<B>(request: &Request<B>) -> Result<(), &'static str> {
    let is_link =
        request.method().is_safe() && header(request, "sec-fetch-dest") == Some("document");
    let is_own = match header(request, SITE) {
        Some(site) => matches!(site, "same-origin" | "none"),
        None => header(request, ORIGIN.as_str())
            .or_else(|| header(request, REFERER.as_str()))
            .is_none_or(|url| is_same_origin(request, url)),
    };
    if is_own || is_link {
        return Ok(());
    }
    Err(
        "Cross-site request rejected: without authentication, this server serves only its own pages",
    )
}

/// Rejects cross-site JSONP and writes.
pub(super) fn check_cross_site<B>(request: &Request<B>) -> Result<(), &'static str> {
    let site = header(request, SITE);
    if site == Some("cross-site")
        && query::parameter(request.uri().query().unwrap_or_default(), jsonp::PARAMETER).is_some()
    {
        return Err("Cross-site request rejected: JSONP is served only to the same site");
    }
    if request.method().is_safe() || !request.headers().contains_key(ORIGIN) {
        return Ok(());
    }
    let is_own = site == Some("same-origin")
        || header(request, ORIGIN.as_str()).is_some_and(|it| is_same_origin(request, it));
    // Across sites these types need a CORS preflight, which only an operator's own proxy can grant.
    let media_type = header(request, CONTENT_TYPE.as_str()).and_then(|it| it.split(';').next());
    if is_own || matches!(media_type, Some("application/json" | "application/x-protobuf")) {
        return Ok(());
    }
    Err("Cross-site request rejected: 'Origin' does not match 'Host'")
}

fn is_same_origin<B>(request: &Request<B>, url: &str) -> bool {
    let authority = url.split_once("://").and_then(|(_, rest)| rest.split('/').next());
    authority.is_some() && authority == host(request)
}

fn host<B>(request: &Request<B>) -> Option<&str> {
    header(request, HOST.as_str()).or(request.uri().authority().map(Authority::as_str))
}

fn header<'a, B>(request: &'a Request<B>, name: &str) -> Option<&'a str> {
    request.headers().get(name).map(|it| it.to_str().unwrap_or_default())
}
