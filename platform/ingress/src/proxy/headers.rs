//! Checks the head of a request, and rewrites headers between the client and the instance.

use std::borrow::Cow;

use http::header::{
    CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, HOST, TE, TRANSFER_ENCODING, UPGRADE,
};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Version};

use super::limits::HEADERS_MAX;

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
pub(super) const FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");

/// A response that the proxy sends itself.
#[derive(Clone, Copy, Debug)]
pub(super) struct Refusal(pub(super) StatusCode, pub(super) &'static str);

const fn bad(text: &'static str) -> Refusal {
    Refusal(StatusCode::BAD_REQUEST, text)
}

/// Rejects a request that an instance could read differently. Returns its host, including the port.
pub(super) fn check(parts: &Parts) -> Result<HeaderValue, Refusal> {
    let headers = &parts.headers;
    if parts.method == Method::CONNECT {
        return Err(Refusal(StatusCode::NOT_IMPLEMENTED, "CONNECT is not supported\n"));
    }
    if headers.keys_len() > HEADERS_MAX {
        return Err(Refusal(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "Too many headers\n"));
    }
    let mut codings = headers.get_all(TRANSFER_ENCODING).iter();
    if codings.next().is_some_and(|it| !is(it, "chunked") || codings.next().is_some()) {
        return Err(Refusal(StatusCode::NOT_IMPLEMENTED, "The only transfer coding is chunked\n"));
    }
    if has_dot_segment(parts.uri.path()) {
        return Err(bad("The path has a '.' or '..' segment\n"));
    }
    let mut hosts = headers.get_all(HOST).iter();
    match (hosts.next(), hosts.next(), parts.uri.authority()) {
        (Some(host), None, target) if target.is_none_or(|it| is(host, it.as_str())) => {
            Ok(host.clone())
        }
        (None, _, Some(target)) => {
            HeaderValue::from_str(target.as_str()).map_err(|_| bad("The host is invalid\n"))
        }
        _ => Err(bad("A request must name exactly one host\n")),
    }
}

/// Returns whether the raw head of an HTTP/1 request has `Content-Length`. hyper drops it beside `Transfer-Encoding`.
pub(super) fn declares_length(head: &[u8]) -> bool {
    const NAME: &[u8] = b"content-length:";
    let lines = head.trim_ascii_start().split(|it| *it == b'\n');
    let mut lines = lines.take_while(|it| !it.trim_ascii().is_empty());
    lines.any(|it| it.get(..NAME.len()).is_some_and(|it| it.eq_ignore_ascii_case(NAME)))
}

fn is(value: &HeaderValue, text: &str) -> bool {
    value.as_bytes().eq_ignore_ascii_case(text.as_bytes())
}

/// Returns whether an instance that normalizes a path could leave the prefix of its route.
fn has_dot_segment(path: &str) -> bool {
    let is_dots = |it: &str| matches!(it.split(';').next(), Some("." | ".."));
    if !path.contains(['%', '\\']) {
        return path.contains("/.") && path.split('/').any(is_dots);
    }
    let decoded = path.to_ascii_lowercase().replace("%2e", ".");
    decoded.split(['/', '\\']).any(is_dots)
}

/// Returns the lowercase name in a `Host` header.
pub(super) fn host_name(host: &HeaderValue) -> Option<Cow<'_, str>> {
    let text = host.to_str().ok()?;
    let (name, port) = text.split_once(':').unwrap_or((text, ""));
    let name = name.strip_suffix('.').unwrap_or(name);
    let is_plain = |it: u8| it.is_ascii_alphanumeric() || matches!(it, b'-' | b'.' | b'_');
    if !name.bytes().all(is_plain) || !port.bytes().all(|it| it.is_ascii_digit()) {
        return None;
    }
    let is_lower = !name.bytes().any(|it| it.is_ascii_uppercase());
    Some(if is_lower { name.into() } else { name.to_ascii_lowercase().into() })
}

pub(super) fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"))
}

/// Where a request came from.
pub(super) struct Origin {
    /// The client, preceded by those that a trusted proxy named.
    chain: HeaderValue,
    client: HeaderValue,
    pub(super) is_https: bool,
}

impl Origin {
    /// Describes a direct client.
    pub(super) fn direct(address: &HeaderValue, is_tls: bool) -> Self {
        Self { chain: address.clone(), client: address.clone(), is_https: is_tls }
    }

    /// Adds what a trusted proxy reports. Its client is the last address of the list; earlier ones may be forged.
    pub(super) fn behind_proxy(self, headers: &HeaderMap) -> Self {
        let is_https = headers.get(FORWARDED_PROTO).map_or(self.is_https, |it| is(it, "https"));
        let values = headers.get_all(FORWARDED_FOR).iter().filter_map(|it| it.to_str().ok());
        let mut all: Vec<&str> = values.flat_map(|it| it.split(',')).map(str::trim).collect();
        let client = all.last().and_then(|it| HeaderValue::from_str(it).ok());
        all.extend(self.chain.to_str());
        let chain = HeaderValue::try_from(all.join(", ")).unwrap_or_else(|_| self.chain.clone());
        Self { chain, client: client.unwrap_or(self.client), is_https }
    }
}

fn is_hop_by_hop(name: &str) -> bool {
    matches!(
        name,
        "connection" | "keep-alive" | "proxy-connection" | "te" | "transfer-encoding" | "upgrade"
    )
}

/// Returns whether a header claims to come from a proxy. CGI and WSGI read underscores as hyphens.
fn is_reserved(name: &str) -> bool {
    let starts_with = |prefix: &str| {
        name.len() >= prefix.len()
            && name.bytes().zip(prefix.bytes()).all(|(a, b)| a == b || (a, b) == (b'_', b'-'))
    };
    matches!(name, "forwarded" | "proxy" | "expect" | "http2-settings")
        || name.starts_with('x') && ["x-forwarded-", "x-real-ip"].into_iter().any(starts_with)
}

/// Removes the headers that `Connection` names, and those that `is_unwanted`.
fn strip(headers: &mut HeaderMap, is_unwanted: impl Fn(&str) -> bool) {
    let values = headers.get_all(CONNECTION).iter().filter(|it| !is(it, "keep-alive"));
    let named = values.filter_map(|it| it.to_str().ok()).flat_map(|it| it.split(','));
    let named = named.filter_map(|it| it.trim().parse::<HeaderName>().ok());
    for name in named.filter(|it| it != HOST && it != CONTENT_LENGTH).collect::<Vec<_>>() {
        headers.remove(name);
    }
    while let Some(name) = headers.keys().find(|it| is_unwanted(it.as_str())).cloned() {
        headers.remove(name);
    }
}

/// Prepares a request's headers for an instance. Returns whether it asks to switch protocols.
pub(super) fn for_instance(
    parts: &mut Parts,
    host: HeaderValue,
    origin: Origin,
    is_h2c: bool,
) -> bool {
    let headers = &mut parts.headers;
    // A tunnel for HTTP/2 would carry requests that the proxy does not see.
    let is_opaque =
        |it: &&HeaderValue| it.to_str().is_ok_and(|it| !it.to_lowercase().contains("h2"));
    let upgrade = headers.get(UPGRADE).filter(is_opaque).cloned();
    let upgrade = upgrade.filter(|_| parts.version == Version::HTTP_11 && !is_h2c);
    let has_trailers = headers.get(TE).is_some_and(|it| is(it, "trailers"));
    strip(headers, |it| is_hop_by_hop(it) || is_reserved(it));
    headers.reserve(5);
    if is_h2c {
        headers.remove(HOST);
        headers.extend(has_trailers.then(|| (TE, HeaderValue::from_static("trailers"))));
    } else if parts.uri.authority().is_some() {
        headers.insert(HOST, host.clone());
        join_cookies(headers);
    }
    let scheme = HeaderValue::from_static(if origin.is_https { "https" } else { "http" });
    headers.insert(FORWARDED_FOR, origin.chain);
    headers.insert(FORWARDED_PROTO, scheme);
    headers.insert(FORWARDED_HOST, host);
    headers.insert(REAL_IP, origin.client);
    let Some(protocol) = upgrade else { return false };
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, protocol);
    true
}

/// HTTP/2 may split the cookies over several headers, which HTTP/1 forbids.
fn join_cookies(headers: &mut HeaderMap) {
    let parts: Vec<&[u8]> = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if parts.len() > 1
        && let Ok(joined) = HeaderValue::from_bytes(&parts.join(&b"; "[..]))
    {
        headers.insert(COOKIE, joined);
    }
}

/// Prepares a response's headers for the client.
pub(super) fn for_client(headers: &mut HeaderMap) {
    if headers.contains_key(TRANSFER_ENCODING) {
        headers.remove(CONTENT_LENGTH);
    }
    strip(headers, is_hop_by_hop);
}
