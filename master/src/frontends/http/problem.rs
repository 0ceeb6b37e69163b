//! Gives every error one form, for the clients that ask for it. That includes the errors that a master relays.

use http::header::{ACCEPT, CONTENT_LENGTH, CONTENT_TYPE, HeaderValue};
use http::{HeaderMap, Response};
use http_body_util::{BodyExt, Collected, Limited};
use routes::types::{ErrorCode, PROBLEM_JSON, Problem};

use super::body::{self, BODY_TIMEOUT, Body};
use super::outcome::OUTCOME;

/// Returns whether a request names the media type. A wildcard does not count.
pub(super) fn is_accepted(headers: &HeaderMap) -> bool {
    headers
        .get(ACCEPT)
        .is_some_and(|value| value.to_str().is_ok_and(|text| text.contains(PROBLEM_JSON)))
}

/// Replaces the body of an error.
pub(super) async fn convert(response: Response<Body>) -> Response<Body> {
    let (mut head, original) = response.into_parts();
    let text = tokio::time::timeout(
        BODY_TIMEOUT,
        body::boxed(Limited::new(original, routes::LARGE)).collect(),
    )
    .await;
    let text = text.ok().and_then(Result::ok).map_or_default(Collected::to_bytes);
    let mut problem = Problem::read(head.status.as_u16(), &text);
    if head.headers.contains_key(OUTCOME) {
        problem.code = ErrorCode::OutcomeUnknown;
    }
    head.headers.remove(CONTENT_LENGTH);
    head.headers.insert(CONTENT_TYPE, HeaderValue::from_static(PROBLEM_JSON));
    Response::from_parts(
        head,
        body::json(serde_json::to_vec(&problem).unwrap_or_default()).into_body(),
    )
}
