//! Blocks cross-site requests. A browser that is logged in to the web UI adds its credentials to them.

use http::header::{CONTENT_TYPE, HOST, HeaderMap, HeaderValue, ORIGIN};
use http::request::Parts;
use http::uri::Authority;

use super::body::ApiError;
use super::caller;

/// Stops other sites from loading an authenticated response as a script, which `?jsonp=` permits.
pub(super) fn restrict_reads(request: &Parts, response: &mut HeaderMap) {
    if request.method.is_safe() && caller::authenticated(request).is_some() {
        response.insert("cross-origin-resource-policy", HeaderValue::from_static("same-site"));
    }
}

/// Rejects cross-site writes.
pub(super) fn check(parts: &Parts) -> Result<(), ApiError> {
    let Some(origin) = parts.headers.get(ORIGIN).filter(|_| !parts.method.is_safe()) else {
        return Ok(());
    };
    let header = |name: &str| parts.headers.get(name).and_then(|it| it.to_str().ok());
    let host = header(HOST.as_str()).or(parts.uri.authority().map(Authority::as_str));
    let origin = origin.to_str().ok().and_then(|it| it.split_once("://"));
    let is_same_origin = header("sec-fetch-site") == Some("same-origin")
        || origin.is_some_and(|it| Some(it.1) == host);
    // Across sites these types need a CORS preflight, which only an operator's own proxy can grant.
    let media_type = header(CONTENT_TYPE.as_str()).and_then(|it| it.split(';').next());
    if is_same_origin || matches!(media_type, Some("application/json" | "application/x-protobuf")) {
        return Ok(());
    }
    Err(ApiError::Forbidden("Cross-site request rejected: 'Origin' does not match 'Host'".into()))
}
