//! Turns the proxy's response to a request that no instance has served into a page.

use bytes::Bytes;
use http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, StatusCode};

use super::reply::{Reply, plain};

const DEFAULT: &[u8] = include_bytes!("error_page.html");
const RETRY_SECONDS: u16 = 5;

/// Returns whether a request comes from a browser that shows the response.
pub(super) fn is_accepted(headers: &HeaderMap) -> bool {
    headers.get(ACCEPT).is_some_and(|types| types.as_bytes().starts_with(b"text/html"))
}

/// Replaces the text of a server error with the route's `own` page, or for a browser with the default.
pub(super) fn apply(mut reply: Reply, own: Option<&Bytes>, accepts_html: bool) -> Reply {
    let status = reply.status();
    if !status.is_server_error() {
        return reply;
    }
    if let Some(page) = own.cloned().or(accepts_html.then_some(Bytes::from_static(DEFAULT))) {
        reply = plain(status, page);
        reply
            .headers_mut()
            .insert(CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
    }
    reply.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if status == StatusCode::SERVICE_UNAVAILABLE {
        reply.headers_mut().insert(RETRY_AFTER, RETRY_SECONDS.into());
    }
    reply
}
