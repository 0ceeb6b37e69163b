//! Reads the `Idempotency-Key` and `If-Match` headers of mutating requests.

use http::header::{ETAG, HeaderName, HeaderValue, IF_MATCH};
use http::request::Parts;
use http::{HeaderMap, Response};
use statemachine::Tag;

use super::body::{ApiError, Body};
use super::{caller, leader};
use crate::service::master::Master;
use crate::service::operator::Change;

/// In a request: what the call is known by, however often it comes (draft-ietf-httpapi-idempotency-key-header).
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// Builds the context of a mutating request. Fails unless this master leads.
pub(crate) fn read(master: &Master, parts: &Parts, body: &[u8]) -> Result<Change, ApiError> {
    Ok(Change {
        term: leader::leading(master, &parts.uri)?,
        caller: caller::operator(parts),
        rights: caller::rights(master, parts),
        idempotency_key: call(parts, body),
        precondition: seen(&parts.headers)?,
    })
}

/// Names a call by its key and all that it asks for: under the same key another call is another one.
fn call(parts: &Parts, body: &[u8]) -> Option<Tag> {
    let key = parts.headers.get(IDEMPOTENCY_KEY)?;
    Some(Tag::of(&(key.as_bytes(), parts.method.as_str(), parts.uri.path(), body)))
}

/// The tag that what is replaced must have; none if anything may be replaced.
fn seen(headers: &HeaderMap) -> Result<Option<Tag>, ApiError> {
    let Some(value) = headers.get(IF_MATCH).filter(|value| *value != "*") else { return Ok(None) };
    let tag = value.to_str().ok().and_then(|text| text.strip_prefix('"')?.strip_suffix('"'));
    let tag = tag.filter(|tag| !tag.contains('"'));
    tag.map(|tag| Some(Tag::from(tag))).ok_or_else(|| {
        ApiError::BadRequest(format!(
            "invalid 'If-Match' header {value:?}: expected one quoted entity tag"
        ))
    })
}

/// An answer, with the tag of what it shows.
pub(crate) fn tagged(mut answer: Response<Body>, tag: &Tag) -> Response<Body> {
    if let Ok(value) = HeaderValue::from_str(&format!("\"{tag}\"")) {
        answer.headers_mut().insert(ETAG, value);
    }
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(if_match: &str, expected: Result<Option<&str>, ()>) {
        let headers = [(IF_MATCH, HeaderValue::from_str(if_match).expect("a value"))];
        let found = seen(&headers.into_iter().collect()).map_err(drop);
        assert_eq!(found, expected.map(|tag| tag.map(Tag::from)), "{if_match}");
    }

    #[test]
    fn one_tag_is_matched() {
        check("*", Ok(None));
        check("\"f00d\"", Ok(Some("f00d")));
        for text in ["", "f00d", "\"", "W/\"f00d\"", "\"f00d\", \"beef\""] {
            check(text, Err(()));
        }
    }

    #[test]
    fn a_call_is_known_by_its_key_and_what_it_asks_for() {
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
