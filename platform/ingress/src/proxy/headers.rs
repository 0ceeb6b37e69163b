//! Checks the head of a request, and rewrites headers between the client and the instance.

use std::borrow::Cow;

use http::header::{
    AUTHORIZATION, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, HOST, PROXY_AUTHORIZATION, TE,
    TRANSFER_ENCODING, UPGRADE,
};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Version};

use super::limits::HEADERS_MAX;
use super::origin::{FORWARDED_FOR, FORWARDED_PROTO, Origin, items};
use super::reply::Refusal;

const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
pub(super) const FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");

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
    if headers.get_all(CONTENT_LENGTH).iter().nth(1).is_some() {
        return Err(bad("A request must have at most one length\n"));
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

/// Returns whether a request authenticates its connection, and thereby all later requests on it.
pub(super) fn logs_in_connection(headers: &HeaderMap) -> bool {
    let all = headers.get_all(AUTHORIZATION).iter().chain(headers.get_all(PROXY_AUTHORIZATION));
    all.map(HeaderValue::as_bytes).any(|value| {
        let starts = |it: &str| {
            value.get(..it.len()).is_some_and(|own| own.eq_ignore_ascii_case(it.as_bytes()))
        };
        ["ntlm", "nego", "kerberos"].into_iter().any(starts)
    })
}

/// Returns the bytes of all names and values.
pub(super) fn size(headers: &HeaderMap) -> usize {
    headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum()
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

/// Prepares a request's trailers, which some servers merge into its headers.
pub(super) fn strip_reserved(trailers: &mut HeaderMap) {
    strip(trailers, is_reserved);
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
    let has_trailers = items(headers, &TE).any(|it| it.eq_ignore_ascii_case(b"trailers"));
    let is_relayed =
        |it: &str| origin.is_trusted && it.starts_with("x-forwarded-") && !it.contains('_');
    strip(headers, |it| is_hop_by_hop(it) || is_reserved(it) && !is_relayed(it));
    headers.reserve(5);
    if has_trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
    if is_h2c {
        headers.remove(HOST);
    } else if parts.uri.authority().is_some() {
        headers.insert(HOST, host.clone());
        join_cookies(headers);
    }
    let scheme = HeaderValue::from_static(if origin.is_https { "https" } else { "http" });
    headers.insert(FORWARDED_FOR, origin.chain);
    headers.insert(FORWARDED_PROTO, scheme);
    headers.entry(FORWARDED_HOST).or_insert(host);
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
