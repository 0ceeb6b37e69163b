//! Sends v1 operator calls to the leading master.

use std::time::Duration;

use bytes::Bytes;
use http::HeaderMap;
use http::header::{ETAG, IF_MATCH};
use protocol::duration_text;
use protocol::json::{self, JsonError};
use protocol::v1::master::{Call, Response, call::Type};
use tokio::time::Instant;

use super::address::Address;
use super::held::HeldError;
use super::http::{self as wire, HttpError, HttpResponse};
use super::leader::{Leader, LeaderError, OUTCOME, new_key};

pub(super) const PATH: &str = "/api/v1";
const HEADERS: [(&str, &str); 2] =
    [("content-type", "application/json"), ("accept", "application/json")];

/// Maximum number of read-modify-write attempts that lose to concurrent updates.
const REPLACEMENTS_MAX: usize = 100;
/// How long one request may wait for an agent. It must be below the response timeout.
const WAIT_MAX: Duration = Duration::from_secs(15);

/// Why an operator call failed.
#[derive(Debug, thiserror::Error)]
pub enum OperatorError {
    #[error(transparent)]
    Leader(#[from] LeaderError),
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error("the master rejected {call} with status {status}: {text}")]
    Rejected { call: &'static str, status: u16, text: String },
    #[error("gave up after {REPLACEMENTS_MAX} conflicts with concurrent updates")]
    Contended,
    #[error("cannot decode the response to {call}")]
    Malformed { call: &'static str, source: JsonError },
}

/// A master's explanation of why the outcome of a change is unknown.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Undecided(pub(crate) String);

/// Returns whether masters responded, but none of them leads.
pub(crate) fn has_no_leader(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(LeaderError::NoLeader(..)))
        || matches!(error.downcast_ref(), Some(OperatorError::Leader(LeaderError::NoLeader(..))))
}

/// Returns whether an error means that a change may or may not have been applied.
pub(crate) fn is_undecided(error: &anyhow::Error) -> bool {
    let of_call = error.downcast_ref::<OperatorError>();
    let of_held = error.downcast_ref::<HeldError>();
    error.is::<Undecided>()
        || matches!(of_call, Some(OperatorError::Leader(LeaderError::Undecided(_))))
        || matches!(of_held, Some(HeldError::Leader(LeaderError::Undecided(_))))
}

impl Leader {
    /// Sends a read-only operator call without arguments.
    pub async fn operate(&self, kind: Type) -> Result<Response, OperatorError> {
        self.operate_at(PATH, kind).await
    }

    /// Sends a read-only call to another path of the operator API.
    pub async fn operate_at(&self, path: &str, kind: Type) -> Result<Response, OperatorError> {
        Ok(self.read(path, kind).await?.1)
    }

    /// Sends a mutating operator call, whose response has no body.
    pub async fn change(&self, call: &Call) -> Result<(), OperatorError> {
        self.change_with(call, &new_key(), &[]).await.map(drop)
    }

    /// Reads with `kind` and writes the result of `next`, retrying whenever another client changed the value in
    /// between.
    pub async fn replace(
        &self,
        kind: Type,
        next: impl Fn(Response) -> Call,
    ) -> Result<(), OperatorError> {
        for _ in 0..REPLACEMENTS_MAX {
            let (headers, current) = self.read(PATH, kind).await?;
            let tag = headers.get(ETAG).and_then(|tag| tag.to_str().ok());
            let precondition = tag.map(|tag| (IF_MATCH.as_str(), tag));
            match self.change_with(&next(current), &new_key(), precondition.as_slice()).await {
                Err(OperatorError::Rejected { status: 412, .. }) => {}
                result => return result.map(drop),
            }
        }
        Err(OperatorError::Contended)
    }

    /// Sends an operation on an agent's resources and waits up to `wait` for it. Returns the outcome, if the master
    /// reports one: `PENDING`, `FINISHED`, or how the agent was lost.
    pub async fn convert(
        &self,
        call: &Call,
        wait: Duration,
    ) -> Result<Option<String>, OperatorError> {
        let (key, deadline) = (new_key(), Instant::now() + wait);
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let wait = duration_text::format(left.min(WAIT_MAX));
            let headers = self.change_with(call, &key, &[("mesolith-wait", &wait)]).await?;
            let outcome = headers.get(OUTCOME).and_then(|it| it.to_str().ok());
            if outcome != Some("PENDING") || left <= WAIT_MAX {
                return Ok(outcome.map(str::to_owned));
            }
        }
    }

    async fn read(&self, path: &str, kind: Type) -> Result<(HeaderMap, Response), OperatorError> {
        let request = Call { r#type: Some(kind.into()), ..Call::default() };
        let reply = self.post(path, &HEADERS, &json::to_vec(&request)).await?;
        let (headers, body) = success(&request, reply).await?;
        let call = kind.as_str_name();
        // Mesos passes on text that is not UTF-8.
        let response = json::from_slice(String::from_utf8_lossy(&body).as_bytes());
        Ok((headers, response.map_err(|source| OperatorError::Malformed { call, source })?))
    }

    async fn change_with(
        &self,
        request: &Call,
        key: &str,
        headers: &[(&str, &str)],
    ) -> Result<HeaderMap, OperatorError> {
        let (headers, body) = ([HEADERS.as_slice(), headers].concat(), json::to_vec(request));
        let reply = self.post_once(PATH, &headers, (key, &body)).await?;
        Ok(success(request, reply).await?.0)
    }
}

/// Returns the headers and body of a successful response, or the master's error.
async fn success(
    request: &Call,
    (address, reply): (Address, HttpResponse),
) -> Result<(HeaderMap, Bytes), OperatorError> {
    let (status, headers) = (reply.status(), reply.headers().clone());
    let body = wire::body(&address, reply).await?;
    if !status.is_success() {
        let text = String::from_utf8_lossy(&body).trim().to_owned();
        let call = request.r#type().as_str_name();
        return Err(OperatorError::Rejected { call, status: status.as_u16(), text });
    }
    Ok((headers, body))
}
