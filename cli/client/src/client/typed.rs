//! The client of the routes in the table.

use anyhow::Context;
use bytes::Bytes;
use http::Method;
use routes::types::{ErrorCode, InvalidField, PROBLEM_JSON, Problem};
use routes::{Endpoint, Request};
use serde::de::DeserializeOwned;

use super::address::Address;
use super::http::{self as wire, HttpResponse};
use super::leader::{IDEMPOTENCY_KEY, Leader, new_key};
use super::operator::OperatorError;

/// Masters of the previous release omit keys from their responses to a client without this header.
const USER_AGENT: &str = concat!("mesolith/", env!("CARGO_PKG_VERSION"));

pub(super) const HEADERS: [(&str, &str); 3] =
    [("content-type", "application/json"), ("accept", PROBLEM_JSON), ("user-agent", USER_AGENT)];

/// A request that the master rejected.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct ServiceError {
    code: ErrorCode,
    message: String,
    fields: Vec<InvalidField>,
}

/// The response of a master that lacks a route.
#[derive(Debug, thiserror::Error)]
#[error("{0} has no route for this request; upgrade the masters, or use their `mesolith`")]
pub(super) struct TooOld(Address);

impl ServiceError {
    /// Reads an error whose body is plain text.
    pub(super) fn of_text(status: u16, body: &[u8]) -> Self {
        let Problem { code, message, details, .. } = Problem::read(status, body);
        Self { code, message, fields: details }
    }

    /// Rewrites the description of each invalid field of a rejection for which `word` returns one. Refused fields are printed.
    pub(crate) fn reword(
        mut error: anyhow::Error,
        word: impl Fn(&InvalidField) -> Option<String>,
    ) -> anyhow::Error {
        if let Some(rejection) =
            error.downcast_mut::<Self>().filter(|rejection| !rejection.fields.is_empty())
        {
            rejection.message = match rejection.code {
                ErrorCode::Forbidden => list_refusals(&rejection.fields, word),
                _ => describe_fields(&rejection.fields, word),
            };
        }
        error
    }

    /// Returns whether an error is a rejection with this code.
    pub(crate) fn has(error: &anyhow::Error, code: ErrorCode) -> bool {
        error.downcast_ref::<Self>().is_some_and(|rejection| rejection.code == code)
    }

    /// Returns whether an error says that the master's release lacks the route.
    pub(crate) fn is_unknown_route(error: &anyhow::Error) -> bool {
        error.is::<TooOld>()
    }

    /// Returns whether an error says that the client is not authenticated or not authorized.
    pub(crate) fn is_denied(error: &anyhow::Error) -> bool {
        Self::has(error, ErrorCode::Unauthenticated) || Self::has(error, ErrorCode::Forbidden)
    }

    /// Returns whether an error says that the service, job or deployment does not exist.
    pub fn is_not_found(error: &anyhow::Error) -> bool {
        Self::has(error, ErrorCode::NotFound)
    }
}

impl Leader {
    /// Sends a request that needs no further body, and parses the response.
    pub async fn call<R: DeserializeOwned>(&self, endpoint: Endpoint<(), R>) -> anyhow::Result<R> {
        self.call_as(endpoint.request).await
    }

    /// Like [`Self::call`], for a request whose work takes many round trips to an outside server.
    pub(crate) async fn call_long<R: DeserializeOwned>(
        &self,
        endpoint: Endpoint<(), R>,
    ) -> anyhow::Result<R> {
        wire::long_running(self.call(endpoint)).await
    }

    /// Like [`Self::call`], for a dry run, whose response has another type.
    pub(crate) async fn call_as<R: DeserializeOwned>(&self, request: Request) -> anyhow::Result<R> {
        parse(&Box::pin(self.fetch(&request)).await?)
    }

    async fn fetch(&self, request: &Request) -> anyhow::Result<Bytes> {
        let send = || async { anyhow::Ok(self.exchange(request).await?.1) };
        if request.route.method != "GET" {
            return send().await;
        }
        self.cache.cell(request.target()).get_or_try_init(send).await.cloned()
    }

    /// Returns the master that served a request, and the body of its response.
    pub(super) async fn exchange(&self, request: &Request) -> anyhow::Result<(Address, Bytes)> {
        let (method, key) = (request.route.method.parse::<Method>()?, new_key());
        let mut headers = HEADERS.to_vec();
        // The key also marks the request as a change, whose outcome is unknown without a response.
        let is_change = method != Method::GET && request.route != routes::LOGS.route();
        headers.extend(is_change.then_some((IDEMPOTENCY_KEY, key.as_str())));
        let sent = self.request((method, &request.target()), &headers, &request.body).await;
        let (address, response) = sent.map_err(OperatorError::from)?;
        accepted(&address, response).await.map(|body| (address, body))
    }
}

pub(super) fn parse<R: DeserializeOwned>(body: &[u8]) -> anyhow::Result<R> {
    serde_json::from_slice(if body.is_empty() { b"null" } else { body })
        .context("cannot parse the master's response")
}

/// Returns the body of a successful response.
pub(super) async fn accepted(master: &Address, response: HttpResponse) -> anyhow::Result<Bytes> {
    let (status, body) = (response.status(), wire::body(master, response).await?);
    if status.is_success() {
        return Ok(body);
    }
    let problem = Problem::read(status.as_u16(), &body);
    let (code, message) = match problem.code {
        ErrorCode::UnknownRoute => return Err(TooOld(master.clone()).into()),
        code if problem.message.is_empty() => (code, format!("{master} returned {status}")),
        code => (code, describe(&problem)),
    };
    Err(ServiceError { code, message, fields: problem.details }.into())
}

fn describe(Problem { code, message, details, deployments }: &Problem) -> String {
    if let Some(lock) = deployments.first() {
        return format!("deployment {} is still running; wait for it, or pass --force", lock.id);
    }
    if *code == ErrorCode::Forbidden {
        // The message has only the first refusal.
        let others = details
            .iter()
            .skip(1)
            .map(|field| format!("also {}: {}", field.path, field.errors.join(", ")));
        [message.clone()].into_iter().chain(others).collect::<Vec<_>>().join("; ")
    } else if details.is_empty() {
        message.clone()
    } else {
        describe_fields(details, |_| None)
    }
}

/// Prints each refused field on a line of its own, and returns their summary.
fn list_refusals(
    fields: &[InvalidField],
    word: impl Fn(&InvalidField) -> Option<String>,
) -> String {
    for field in fields {
        let text =
            word(field).unwrap_or_else(|| format!("{}: {}", field.path, field.errors.join(", ")));
        crate::say::say(&format!("error: {text}"));
    }
    let settings = if fields.len() == 1 {
        "this setting".into()
    } else {
        format!("these {} settings", fields.len())
    };
    format!("Not authorized to use {settings} without being an administrator")
}

fn describe_fields(
    fields: &[InvalidField],
    word: impl Fn(&InvalidField) -> Option<String>,
) -> String {
    let text = |field: &InvalidField| {
        word(field).unwrap_or_else(|| format!("{}: {}", field.path, field.errors.join(", ")))
    };
    format!("invalid definition: {}", fields.iter().map(text).collect::<Vec<_>>().join("; "))
}
