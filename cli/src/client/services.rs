//! The client of the typed API of services and jobs.

use std::fmt::Write;

use anyhow::Context;
use http::{Method, StatusCode};
use scheduler_api::types::Problem;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::http as wire;
use super::leader::{IDEMPOTENCY_KEY, Leader, new_key};
use super::operator::OperatorError;

/// A request that the master rejected.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct ServiceError {
    pub(crate) status: StatusCode,
    message: String,
}

impl ServiceError {
    /// Returns whether an error says that the client is not authenticated or not authorized.
    pub(crate) fn is_denied(error: &anyhow::Error) -> bool {
        error.downcast_ref::<Self>().is_some_and(|it| matches!(it.status.as_u16(), 401 | 403))
    }

    /// Returns whether an error says that the service, job or deployment does not exist.
    pub(crate) fn is_not_found(error: &anyhow::Error) -> bool {
        error.downcast_ref::<Self>().is_some_and(|it| it.status == StatusCode::NOT_FOUND)
    }
}

impl Leader {
    /// Reads a route under `/api/workloads`.
    pub(crate) async fn workloads<R: DeserializeOwned>(&self, path: &str) -> anyhow::Result<R> {
        self.change_workloads(Method::GET, path, &()).await
    }

    /// Sends a request to a route under `/api/workloads`. `()` stands for no body, in both directions.
    pub(crate) async fn change_workloads<R: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: &impl Serialize,
    ) -> anyhow::Result<R> {
        let body = Some(serde_json::to_vec(body)?).filter(|it| it != b"null").unwrap_or_default();
        let bytes = self.exchange(method, &format!("/api/workloads/{path}"), &body).await?;
        let text = if bytes.is_empty() { b"null" } else { &bytes[..] };
        serde_json::from_slice(text).context("cannot parse the master's response")
    }

    pub(super) async fn exchange(
        &self,
        method: Method,
        path: &str,
        body: &[u8],
    ) -> anyhow::Result<Vec<u8>> {
        // The key marks the request as a change, whose outcome is unknown without a response.
        let key = (method != Method::GET).then(new_key);
        self.exchange_with_key((method, path), key.as_deref(), body).await
    }

    pub(super) async fn exchange_with_key(
        &self,
        (method, path): (Method, &str),
        key: Option<&str>,
        body: &[u8],
    ) -> anyhow::Result<Vec<u8>> {
        let mut headers = vec![("content-type", "application/json")];
        headers.extend(key.map(|it| (IDEMPOTENCY_KEY, it)));
        let (address, response) =
            self.request((method, path), &headers, body).await.map_err(OperatorError::from)?;
        let status = response.status();
        let bytes = wire::body(&address, response).await?;
        if status.is_success() {
            return Ok(bytes.into());
        }
        let message = match serde_json::from_slice(&bytes) {
            Ok(problem) => describe(problem),
            Err(_) if status == StatusCode::NOT_FOUND => anyhow::bail!(
                "{address} has no API for services and jobs of this release; upgrade the masters, or use their `mesolith`"
            ),
            Err(_) => {
                format!("{address} returned {status}: {}", String::from_utf8_lossy(&bytes).trim())
            }
        };
        Err(ServiceError { status, message }.into())
    }
}

fn describe(Problem { message, details, deployments }: Problem) -> String {
    if let Some(lock) = deployments.first() {
        return format!("deployment {} is still running; wait for it, or pass --force", lock.id);
    }
    if details.is_empty() {
        return message;
    }
    let mut text = String::from("invalid definition");
    for (index, detail) in details.iter().enumerate() {
        let separator = if index == 0 { ":" } else { ";" };
        let _ = write!(text, "{separator} {}: {}", detail.path, detail.errors.join(", "));
    }
    text
}
