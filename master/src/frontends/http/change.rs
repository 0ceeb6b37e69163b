//! Reads the `Idempotency-Key` and `If-Match` headers of mutating requests.

use http::header::{ETAG, HeaderName, HeaderValue, IF_MATCH};
use http::request::Parts;
use http::{HeaderMap, Response};
use protocol::access::Action;
use statemachine::operation::Request;
use statemachine::{Command, Guarded, Rejection, Reply, Tag};

use super::body::{ApiError, Body};
use super::{caller, leader};
use crate::auth::Rights;
use crate::leader::Caller;
use crate::service::master::Master;

/// In a request: what the call is known by, however often it comes (draft-ietf-httpapi-idempotency-key-header).
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// A change that is asked for.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    /// In which this master leads.
    term: u64,
    caller: Caller,
    rights: Rights,
    call: Option<Tag>,
    seen: Option<Tag>,
}

impl Change {
    /// What a request asks of the leader.
    ///
    /// # Errors
    /// Another master leads, or none.
    pub(crate) fn read(master: &Master, parts: &Parts, body: &[u8]) -> Result<Self, ApiError> {
        let term = leader::leading(master, &parts.uri)?;
        let (caller, rights) = (caller::operator(parts), caller::rights(master, parts));
        Ok(Self { term, caller, rights, call: call(parts, body), seen: seen(&parts.headers)? })
    }

    /// Refuses if its caller may not do `action` to `object`, or to whatever there is.
    pub(crate) fn check(&self, action: Action, object: Option<&str>) -> Result<(), ApiError> {
        self.rights.check(action, object).map_err(ApiError::Forbidden)
    }

    /// Refuses if its caller may not convert resources in this way.
    pub(crate) fn check_conversion(&self, request: &Request) -> Result<(), ApiError> {
        self.rights.check_conversion(request).map_err(ApiError::Forbidden)
    }

    /// Has it decided.
    ///
    /// # Errors
    /// Leadership went, and the outcome is not known; inside, the command was rejected.
    pub(crate) async fn ask(
        &self,
        master: &Master,
        command: impl Into<Command>,
    ) -> Result<Result<Reply, Rejection>, ApiError> {
        let mut command = command.into();
        // A rejection or a no-op commits nothing, so a deposed leader could otherwise decide it on stale state.
        leader::confirm(master).await?;
        if self.call.is_some() || self.seen.is_some() {
            let (call, seen) = (self.call.clone(), self.seen.clone());
            command = Guarded { call, seen, command: Box::new(command) }.into();
        }
        leader::ask(master, self.term, (command, 0), self.caller.clone()).await
    }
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
