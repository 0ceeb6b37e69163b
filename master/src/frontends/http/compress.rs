//! Compresses large responses for clients that accept gzip.

use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, HeaderValue};
use http::{HeaderMap, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Body as _;
use protocol_server::http::gzip;

use super::body::{Body, boxed};
use super::read;
use crate::service::master::Master;

/// Compresses a response, unless it is small, is a stream, or the client does not accept gzip.
pub(crate) async fn compress(
    master: &Master,
    request: &HeaderMap,
    response: Response<Body>,
) -> Response<Body> {
    let size = response.body().size_hint().exact();
    let size = size.filter(|_| !response.headers().contains_key(CONTENT_ENCODING));
    if size.is_none_or(|bytes| bytes < gzip::MIN_BYTES) || !gzip::is_accepted(request) {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    // A body of known size is already in memory.
    let Ok(collected) = body.collect().await else {
        return Response::from_parts(parts, super::body::empty());
    };
    let plain = collected.to_bytes();
    // Coalesced responses share one buffer, so its address identifies the work.
    let subject = format!("{} bytes at {:p}", plain.len(), plain.as_ptr());
    match read::text(master, subject, move || gzip::compress(&plain)).await {
        Ok(compressed) if !compressed.is_empty() => {
            parts.headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
            parts.headers.remove(CONTENT_LENGTH);
            Response::from_parts(parts, boxed(Full::new(compressed)))
        }
        _ => super::body::status(http::StatusCode::INTERNAL_SERVER_ERROR),
    }
}
