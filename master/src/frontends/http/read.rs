//! Read consistency.
//!
//! Reads are redirected to the leader by default. Any master serves a request with
//! `Mesolith-Min-Index` once it has applied that entry. Every response carries its index in
//! `Mesolith-Index`.

use std::time::Duration;

use http::header::{HeaderName, HeaderValue};
use http::request::Parts;
use http::{HeaderMap, Response};

use super::body::{ApiError, Body};
use super::{leader, outcome};
use crate::service::master::Master;
use crate::service::render::StateSnapshot;
pub(crate) use crate::service::render::{text, view};

/// In a request: the entry that the answer is to know of, at whichever master.
const MIN_INDEX: HeaderName = HeaderName::from_static("mesolith-min-index");
/// In an answer: the last entry that it knows of.
const INDEX: HeaderName = HeaderName::from_static("mesolith-index");

/// How long an entry is waited for, unless the request says so.
const WAIT: Duration = Duration::from_secs(10);

impl StateSnapshot {
    /// Sets the `Mesolith-Index` header of a response.
    pub(crate) fn mark(&self, mut answer: Response<Body>) -> Response<Body> {
        mark(&mut answer, self.index());
        answer
    }
}

/// Says up to where all is in an answer that does not say so itself.
pub(crate) fn mark_now(master: &Master, answer: &mut Response<Body>) {
    if !answer.headers().contains_key(INDEX) {
        mark(answer, StateSnapshot::now(master).index());
    }
}

/// Sets the `Mesolith-Index` header.
pub(super) fn mark(answer: &mut Response<Body>, index: u64) {
    answer.headers_mut().insert(INDEX, HeaderValue::from(index));
}

/// The state that a read is answered from: the leader's, or that of this master if the request names
/// an index.
///
/// # Errors
/// Another master leads; or this one has not come as far as the request wants, in time.
pub(crate) async fn seen(master: &Master, parts: &Parts) -> Result<StateSnapshot, ApiError> {
    let Some(min) = min_index(&parts.headers)? else {
        leader::readable(master, &parts.uri).await?;
        return Ok(StateSnapshot::now(master));
    };
    reach(master, &parts.headers, min).await
}

/// What this master sees once it has come to `min`, which is waited for as long as the request says.
///
/// # Errors
/// It has not, in time.
pub(crate) async fn reach(
    master: &Master,
    headers: &HeaderMap,
    min: u64,
) -> Result<StateSnapshot, ApiError> {
    let wait = outcome::wait_time(headers)?.unwrap_or(WAIT);
    let mut applied = master.journal.watch_applied();
    let reached = applied.wait_for(|applied| *applied >= min);
    if matches!(tokio::time::timeout(wait, reached).await, Ok(Ok(_))) {
        return Ok(StateSnapshot::now(master));
    }
    let index = StateSnapshot::now(master).index();
    Err(ApiError::Unavailable(format!(
        "timed out after {wait:?} waiting for index {min}; this master is at index {index}"
    )))
}

fn min_index(headers: &HeaderMap) -> Result<Option<u64>, ApiError> {
    let Some(value) = headers.get(MIN_INDEX) else { return Ok(None) };
    let index = value.to_str().ok().and_then(|text| text.parse().ok());
    index.map(Some).ok_or_else(|| {
        ApiError::BadRequest(format!(
            "invalid 'Mesolith-Min-Index' header {value:?}: expected a journal index"
        ))
    })
}
