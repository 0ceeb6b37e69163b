//! Reads the `Idempotency-Key` and `If-Match` headers of mutating requests.

use http::header::{ETAG, HeaderName, HeaderValue, IF_MATCH};
use http::request::Parts;
use http::{HeaderMap, Response};
use statemachine::Tag;

use super::body::{ApiError, Body};
use super::{caller, leader};
use crate::service::master::Master;
use crate::service::operator::Change;

/// Request header that identifies a call across retries (draft-ietf-httpapi-idempotency-key-header).
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// Builds the context of a mutating request. Fails unless this master leads.
pub(crate) fn read(master: &Master, parts: &Parts, body: &[u8]) -> Result<Change, ApiError> {
    Ok(Change {
        term: leader::leading(master, &parts.uri)?,
        caller: caller::operator(parts),
        permissions: caller::permissions(master, parts),
        idempotency_key: call(parts, body),
        precondition: if_match(&parts.headers)?,
    })
}

/// Hashes the key with the whole request, so that different calls under one key are distinct.
fn call(parts: &Parts, body: &[u8]) -> Option<Tag> {
    let key = parts.headers.get(IDEMPOTENCY_KEY)?;
    Some(Tag::of(&(key.as_bytes(), parts.method.as_str(), parts.uri.path(), body)))
}

/// Identifies a change of services or jobs across retries. Its response is stored, so the key includes the principal.
pub(crate) fn workload_key(parts: &Parts, body: &[u8]) -> Option<std::sync::Arc<str>> {
    let (key, hash) = (parts.headers.get(IDEMPOTENCY_KEY)?, blake3::hash(body));
    let request = (parts.method.as_str(), parts.uri.path(), parts.uri.query(), hash.as_bytes());
    Some(Tag::of(&(key.as_bytes(), caller::authenticated(parts), request)).to_string().into())
}

/// Parses `If-Match`. Returns `None` if the request is unconditional.
fn if_match(headers: &HeaderMap) -> Result<Option<Tag>, ApiError> {
    let Some(value) = headers.get(IF_MATCH).filter(|value| *value != "*") else { return Ok(None) };
    let tag = value.to_str().ok().and_then(|text| text.strip_prefix('"')?.strip_suffix('"'));
    let tag = tag.filter(|tag| !tag.contains('"'));
    tag.map(|tag| Some(Tag::from(tag))).ok_or_else(|| {
        ApiError::BadRequest(format!(
            "invalid 'If-Match' header {value:?}: expected one quoted entity tag"
        ))
    })
}

/// Sets the `ETag` of a response.
pub(crate) fn tagged(mut response: Response<Body>, tag: &Tag) -> Response<Body> {
    if let Ok(value) = HeaderValue::from_str(&format!("\"{tag}\"")) {
        response.headers_mut().insert(ETAG, value);
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(if_match: &str, expected: Result<Option<&str>, ()>) {
        let headers = [(IF_MATCH, HeaderValue::from_str(if_match).expect("a value"))];
        let found = super::if_match(&headers.into_iter().collect()).map_err(drop);
        assert_eq!(found, expected.map(|tag| tag.map(Tag::from)), "{if_match}");
    }

    #[test]
    fn if_match_accepts_a_single_strong_tag() {
        check("*", Ok(None));
        check("\"f00d\"", Ok(Some("f00d")));
        for text in ["", "f00d", "\"", "W/\"f00d\"", "\"f00d\", \"beef\""] {
            check(text, Err(()));
        }
    }

    #[test]
    fn a_call_is_identified_by_its_key_path_and_body() {
        let named = |key: &str, path: &str, body: &[u8]| {
            let request = http::Request::post(path).header(IDEMPOTENCY_KEY, key).body(());
            call(&request.expect("a request").into_parts().0, body)
        };
        let one = named("k", "/api/v1", b"{}");
        assert_eq!(named("k", "/api/v1", b"{}"), one);
        for other in
            [named("l", "/api/v1", b"{}"), named("k", "/x", b"{}"), named("k", "/api/v1", b"")]
        {
            assert_ne!(other, one);
        }
        let keyless = http::Request::post("/").body(()).expect("a request").into_parts().0;
        assert_eq!(call(&keyless, b""), None);
    }
}
