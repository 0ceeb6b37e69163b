//! The client of `/api/ingress`.

use anyhow::{Context, ensure};
use http::Method;
use ingress::api::Overview;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;

use super::http as wire;
use super::leader::{IDEMPOTENCY_KEY, Leader, new_key};
use super::operator::OperatorError;

impl Leader {
    /// Reads the overview of the ingress, or its part about one service.
    pub(crate) async fn ingress(&self, service: Option<&str>) -> anyhow::Result<Overview> {
        let query =
            service.map(|it| format!("?service={}", utf8_percent_encode(it, NON_ALPHANUMERIC)));
        let bytes = self.call_ingress(Method::GET, &query.unwrap_or_default(), b"").await;
        serde_json::from_slice(&bytes.context("cannot read the ingress")?)
            .context("cannot parse the master's response")
    }

    /// Sends a change to a route below `/api/ingress`.
    pub(crate) async fn change_ingress(
        &self,
        method: Method,
        route: &str,
        body: &impl Serialize,
    ) -> anyhow::Result<()> {
        self.call_ingress(method, route, &serde_json::to_vec(body)?).await.map(drop)
    }

    async fn call_ingress(
        &self,
        method: Method,
        route: &str,
        body: &[u8],
    ) -> anyhow::Result<Vec<u8>> {
        let (key, path) = (new_key(), format!("/api/ingress{route}"));
        let mut headers = vec![("content-type", "application/json")];
        headers.extend((method != Method::GET).then_some((IDEMPOTENCY_KEY, key.as_str())));
        let (address, response) =
            self.request((method, &path), &headers, body).await.map_err(OperatorError::from)?;
        let status = response.status();
        let bytes = wire::body(&address, response).await?;
        let text = String::from_utf8_lossy(&bytes);
        ensure!(status.is_success() || !text.trim().is_empty(), "{address} returned {status}");
        ensure!(status.is_success(), "{}", text.trim());
        Ok(bytes.into())
    }
}
