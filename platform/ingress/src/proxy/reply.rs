//! The responses that the proxy sends itself.

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, LOCATION, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderValue, Response, StatusCode};

use super::body::Source;
use super::limits::GUESS_WINDOW;

pub(super) const INVALID: Refusal = Refusal(StatusCode::BAD_REQUEST, "The request is invalid\n");

/// A response whose body is not attached to a client yet.
pub(super) type Reply = Response<Source>;

/// The status and the text of an error.
#[derive(Clone, Copy, Debug)]
pub(super) struct Refusal(pub(super) StatusCode, pub(super) &'static str);

pub(super) fn refuse(Refusal(status, text): Refusal) -> Reply {
    let mut reply = plain(status, Bytes::from_static(text.as_bytes()));
    if status == StatusCode::UNAUTHORIZED {
        let challenge = HeaderValue::from_static(r#"Basic realm="restricted", charset="UTF-8""#);
        reply.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    } else if status == StatusCode::TOO_MANY_REQUESTS {
        reply.headers_mut().insert(RETRY_AFTER, GUESS_WINDOW.as_secs().into());
    }
    reply
}

pub(super) fn plain(status: StatusCode, text: Bytes) -> Reply {
    let length = text.len();
    let mut reply = Response::new(Source::Proxy(Some(text).filter(|it| !it.is_empty())));
    *reply.status_mut() = status;
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    reply.headers_mut().insert(CONTENT_LENGTH, length.into());
    reply
}

/// Redirects to `target` below `base`, which is a URL without a trailing slash.
pub(super) fn redirect(base: &str, target: &str) -> Result<Reply, Refusal> {
    redirect_to(format!("{base}{}", if target.starts_with('/') { target } else { "/" }))
}

pub(super) fn redirect_to(location: String) -> Result<Reply, Refusal> {
    let mut reply = plain(StatusCode::PERMANENT_REDIRECT, Bytes::new());
    reply.headers_mut().insert(LOCATION, location.try_into().map_err(|_| INVALID)?);
    Ok(reply)
}
