//! Builds HTTP responses.

use bytes::Bytes;
use http::header::{ALLOW, CONTENT_ENCODING, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use http::{Method, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use protocol::jsonp;
use protocol::media::{ContentType, RECORDIO};
use protocol_server::http::gzip;

use super::request::{MESSAGE_CONTENT_TYPE, PostedCall, Query};

/// A buffered or streaming body.
pub(super) type Body = UnsyncBoxBody<Bytes, std::io::Error>;
pub(super) type Reply = Response<Body>;

const TEXT: &str = "text/plain; charset=utf-8";

fn buffered(status: StatusCode, content_type: Option<&str>, body: Vec<u8>) -> Reply {
    let mut reply = Response::new(UnsyncBoxBody::new(
        Full::new(Bytes::from(body)).map_err(|never| match never {}),
    ));
    *reply.status_mut() = status;
    if let Some(content_type) = content_type.and_then(|name| HeaderValue::from_str(name).ok()) {
        reply.headers_mut().insert(CONTENT_TYPE, content_type);
    }
    reply
}

/// Returns an empty 200 response.
pub(super) fn empty() -> Reply {
    buffered(StatusCode::OK, None, Vec::new())
}

pub(super) fn accepted() -> Reply {
    buffered(StatusCode::ACCEPTED, None, Vec::new())
}

pub(super) fn text(status: StatusCode, text: impl Into<String>) -> Reply {
    buffered(status, Some(TEXT), text.into().into_bytes())
}

pub(super) fn bad_request(message: impl Into<String>) -> Reply {
    text(StatusCode::BAD_REQUEST, message)
}

/// Returns a 401 response with this challenge.
pub(super) fn unauthorized(challenge: &str) -> Reply {
    let mut reply = plain(StatusCode::UNAUTHORIZED);
    if let Ok(challenge) = HeaderValue::from_str(challenge) {
        reply.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    }
    reply
}

/// Returns a response whose body is the status line.
pub(super) fn plain(status: StatusCode) -> Reply {
    let reason = status.canonical_reason().unwrap_or_default();
    text(status, format!("{} {reason}.", status.as_u16()))
}

pub(super) fn not_found() -> Reply {
    plain(StatusCode::NOT_FOUND)
}

pub(super) fn not_implemented() -> Reply {
    plain(StatusCode::NOT_IMPLEMENTED)
}

/// Returns a 405 response for an endpoint that accepts only POST.
pub(super) fn only_post(method: &Method) -> Reply {
    let message =
        format!("405 Method Not Allowed. Expecting one of {{ 'POST' }}, but received '{method}'.");
    let mut reply = text(StatusCode::METHOD_NOT_ALLOWED, message);
    reply.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
    reply
}

/// Returns a classic endpoint's JSON, or JSONP if the query requests it.
pub(super) fn view(value: &serde_json::Value, query: &Query) -> Reply {
    let json = value.to_string().into_bytes();
    let Some(function) = query.get(jsonp::PARAMETER) else {
        return buffered(StatusCode::OK, Some(ContentType::Json.as_str()), json);
    };
    match jsonp::wrap(function, &json) {
        Ok(script) => buffered(StatusCode::OK, Some(jsonp::MEDIA_TYPE), script),
        Err(error) => bad_request(error.to_string()),
    }
}

/// Returns an encoded message.
pub(super) fn message(content_type: ContentType, body: Vec<u8>) -> Reply {
    buffered(StatusCode::OK, Some(content_type.as_str()), body)
}

pub(super) fn metrics(body: String) -> Reply {
    buffered(StatusCode::OK, Some("text/plain; version=0.0.4"), body.into_bytes())
}

/// Returns a streaming response.
pub(super) fn stream(content_type: &str, body: Body) -> Reply {
    let mut reply = Response::new(body);
    if let Ok(content_type) = HeaderValue::from_str(content_type) {
        reply.headers_mut().insert(CONTENT_TYPE, content_type);
    }
    reply
}

/// Returns a stream of records in the media type that the client accepts.
pub(super) fn records<M>(posted: &PostedCall<M>, body: Body) -> Reply {
    let Some(record_as) = posted.records_as else {
        return stream(posted.response_type.as_str(), body);
    };
    let mut reply = stream(RECORDIO, body);
    let record_as = HeaderValue::from_static(record_as.as_str());
    reply.headers_mut().insert(MESSAGE_CONTENT_TYPE, record_as);
    reply
}

/// Compresses a buffered response if the client accepts that and it is large enough.
pub(super) fn compress(reply: Reply, is_allowed: bool) -> Reply {
    use http_body_util::combinators::UnsyncBoxBody as Boxed;
    use hyper::body::Body as _;
    let size = reply.body().size_hint().exact().unwrap_or(0);
    if !is_allowed || size < gzip::MIN_BYTES {
        return reply;
    }
    let (mut head, body) = reply.into_parts();
    head.headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    let body = futures::FutureExt::now_or_never(body.collect());
    let buffered = body.and_then(Result::ok).map_or_default(http_body_util::Collected::to_bytes);
    let compressed = gzip::compress(&buffered);
    Response::from_parts(
        head,
        Boxed::new(Full::new(compressed.into()).map_err(|never| match never {})),
    )
}
