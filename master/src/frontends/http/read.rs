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

/// Request header: the entry that the response must reflect. Any master may serve it.
const MIN_INDEX: HeaderName = HeaderName::from_static("mesolith-min-index");
/// Response header: the last entry that the response reflects.
const INDEX: HeaderName = HeaderName::from_static("mesolith-index");

/// The default time to wait for an entry.
const WAIT: Duration = Duration::from_secs(10);

impl StateSnapshot {
    /// Sets the `Mesolith-Index` header of a response.
    pub(crate) fn mark(&self, mut response: Response<Body>) -> Response<Body> {
        mark(&mut response, self.index());
        response
    }
}

/// Sets `Mesolith-Index` to the current index, unless the response has the header.
pub(crate) fn mark_now(master: &Master, response: &mut Response<Body>) {
    if !response.headers().contains_key(INDEX) {
        mark(response, StateSnapshot::now(master).index());
    }
}

/// Sets the `Mesolith-Index` header.
pub(crate) fn mark(response: &mut Response<Body>, index: u64) {
    response.headers_mut().insert(INDEX, HeaderValue::from(index));
}

/// Returns the state to serve a read from: the leader's, or this master's if the request has `Mesolith-Min-Index`.
///
/// # Errors
/// Another master leads, or this master did not reach the index in time.
pub(crate) async fn snapshot(master: &Master, parts: &Parts) -> Result<StateSnapshot, ApiError> {
    let Some(min) = min_index(&parts.headers)? else {
        leader::readable(master, &parts.uri).await?;
        return Ok(StateSnapshot::now(master));
    };
    reach(master, &parts.headers, min).await
}

/// Waits until this master has applied entry `min`, for at most the request's `Mesolith-Wait`.
///
/// # Errors
/// The wait timed out.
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
