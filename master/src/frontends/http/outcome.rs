//! Reports the outcome of resource operations in 202 responses and on `/outcome`.

use std::time::Duration;

use http::header::{HeaderName, HeaderValue};
use http::{HeaderMap, Response, StatusCode};
use protocol::duration_text;

use super::body::{ApiError, Body, json, status};
use super::route::parameter;
use crate::service::master::Master;
use crate::service::operator::outcome::{OperationRef, Outcome, name, read_name};
use crate::views::json::to_vec;

/// Request header: how long to wait for the outcome.
const WAIT: HeaderName = HeaderName::from_static("mesolith-wait");
/// Response header: the operation's name for a later `/outcome` request.
const OPERATION: HeaderName = HeaderName::from_static("mesolith-operation");
/// Response header: the outcome so far.
pub(crate) const OUTCOME: HeaderName = HeaderName::from_static("mesolith-outcome");

/// Maximum value of `Mesolith-Wait`.
const WAIT_MAX: Duration = Duration::from_secs(600);

/// Parses the `Mesolith-Wait` header.
pub(crate) fn wait_time(headers: &HeaderMap) -> Result<Option<Duration>, ApiError> {
    headers.get(WAIT).map(|wait| read_wait(wait.to_str().unwrap_or_default())).transpose()
}

fn read_wait(text: &str) -> Result<Duration, ApiError> {
    let wait = duration_text::parse(text).map_err(|error| {
        ApiError::BadRequest(format!("invalid wait duration '{text}': {error}"))
    })?;
    if wait > WAIT_MAX {
        return Err(ApiError::BadRequest(format!(
            "wait duration {text} exceeds the maximum of {WAIT_MAX:?}"
        )));
    }
    Ok(wait)
}

/// Returns 202 with the outcome after waiting for at most `wait`.
pub(crate) async fn accepted(
    master: &Master,
    target: Option<OperationRef>,
    wait: Duration,
) -> Response<Body> {
    let Some(target) = target else { return status(StatusCode::ACCEPTED) };
    let outcome = Outcome::wait(master, target, wait).await;
    let mut response = status(StatusCode::ACCEPTED);
    let headers = response.headers_mut();
    if let Ok(operation) = HeaderValue::from_str(&name(master, target)) {
        headers.insert(OPERATION, operation);
    }
    headers.insert(OUTCOME, HeaderValue::from_static(outcome.name()));
    response
}

/// Handles `GET /outcome?operation=NAME&wait=30secs`.
pub(crate) async fn handle(master: &Master, query: &str) -> Result<Response<Body>, ApiError> {
    let text = parameter(query, "operation").filter(|text| !text.is_empty());
    let text = text.ok_or_else(|| {
        ApiError::BadRequest(
            "Expecting 'operation=name' in query, as 'Mesolith-Operation' has it".to_owned(),
        )
    })?;
    let target = read_name(master, &text)
        .ok_or_else(|| ApiError::Unknown(format!("No operation found with name '{text}'")))?;
    let wait = match parameter(query, "wait") {
        None => Duration::ZERO,
        Some(wait) => read_wait(&wait)?,
    };
    let outcome = Outcome::wait(master, target, wait).await.name();
    Ok(json(to_vec(&serde_json::json!({"operation": text, "outcome": outcome}))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_times_are_bounded_durations() {
        for (text, expected) in [
            ("30secs", Some(Duration::from_secs(30))),
            ("10mins", Some(WAIT_MAX)),
            ("11mins", None),
            ("30", None),
            ("", None),
        ] {
            assert_eq!(read_wait(text).ok(), expected, "{text}");
        }
    }
}
