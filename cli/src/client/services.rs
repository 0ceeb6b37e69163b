//! The client of the built-in scheduler's APIs.

use std::fmt::Write;

use http::{Method, StatusCode};
use serde_json::Value;

use super::http as wire;
use super::leader::{IDEMPOTENCY_KEY, Leader, new_key};
use super::operator::OperatorError;

/// A successful response.
#[derive(Debug)]
pub(crate) struct ServiceResponse {
    /// The deployment that the request started.
    pub(crate) deployment: Option<String>,
    pub(crate) body: Value,
}

/// A request that the master rejected.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct ServiceError {
    pub(crate) status: StatusCode,
    message: String,
}

impl Leader {
    /// Sends a request to a route under `/v2`. A null body is not sent.
    pub(crate) async fn services(
        &self,
        method: Method,
        path: &str,
        body: &Value,
    ) -> anyhow::Result<ServiceResponse> {
        self.builtin(method, format!("/v2/{path}"), body).await
    }

    /// Sends a request to Mesolith's routes for jobs.
    pub(crate) async fn jobs(
        &self,
        method: Method,
        path: &str,
        body: &Value,
    ) -> anyhow::Result<Value> {
        Ok(self.builtin(method, format!("/v1/scheduler/mesolith/jobs{path}"), body).await?.body)
    }

    async fn builtin(
        &self,
        method: Method,
        path: String,
        body: &Value,
    ) -> anyhow::Result<ServiceResponse> {
        let key = new_key();
        let mut headers = vec![("content-type", "application/json")];
        // The key marks the request as a change, whose outcome is unknown without a response.
        headers.extend((method != Method::GET).then_some((IDEMPOTENCY_KEY, key.as_str())));
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        let (address, response) =
            self.request((method, &path), &headers, &body).await.map_err(OperatorError::from)?;
        let status = response.status();
        let deployment = response
            .headers()
            .get("marathon-deployment-id")
            .and_then(|it| it.to_str().ok())
            .map(str::to_owned);
        let bytes = wire::body(&address, response).await?;
        let body = serde_json::from_slice(&bytes).unwrap_or_default();
        if status.is_success() {
            return Ok(ServiceResponse { deployment, body });
        }
        let message = describe(&body).unwrap_or_else(|| {
            format!("{address} returned {status}: {}", String::from_utf8_lossy(&bytes).trim())
        });
        Err(ServiceError { status, message }.into())
    }

    /// Reads a route under `/v2`.
    pub(crate) async fn read_services(&self, path: &str) -> anyhow::Result<Value> {
        Ok(self.services(Method::GET, path, &Value::Null).await?.body)
    }
}

fn describe(error: &Value) -> Option<String> {
    if let Some(id) = error["deployments"][0]["id"].as_str() {
        return Some(format!("deployment {id} is still running; wait for it, or pass --force"));
    }
    let Some(details) = error["details"].as_array() else {
        return error["message"].as_str().map(str::to_owned);
    };
    let mut text = String::from("invalid definition");
    for (index, detail) in details.iter().enumerate() {
        let (path, cause) = (detail["path"].as_str()?, detail["errors"][0].as_str()?);
        let _ = write!(text, "{} {path}: {cause}", if index == 0 { ":" } else { ";" });
    }
    Some(text)
}
