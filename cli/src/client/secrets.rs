//! Sends the raw bodies of secrets, files and keys.

use anyhow::Context;
use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use scheduler_api::types::Keys;
use serde::de::DeserializeOwned;

use super::leader::Leader;

const UNREADABLE: &str = "cannot parse the master's response";

impl Leader {
    /// Sets a secret. The response is an optional deployment or, for a dry run, a plan.
    pub(crate) async fn set_secret<R: DeserializeOwned>(
        &self,
        name: &str,
        value: &[u8],
        query: &str,
    ) -> anyhow::Result<R> {
        let response =
            self.exchange(Method::PUT, &format!("{}?{query}", route(name)), value).await?;
        serde_json::from_slice(&response).context(UNREADABLE)
    }

    /// Stores a secret without updating its users. Repeating that is harmless, so it needs no receipt in the journal.
    pub(crate) async fn store_secret(&self, name: &str, value: &[u8]) -> anyhow::Result<()> {
        let path = format!("{}?deploy=false", route(name));
        self.exchange_with_key((Method::PUT, &path), None, value).await.map(drop)
    }

    /// Removes a secret that is not in use.
    pub(crate) async fn remove_secret(&self, name: &str) -> anyhow::Result<()> {
        self.exchange(Method::DELETE, &route(name), &[]).await.map(drop)
    }

    /// Uploads a file for the definitions that name its digest.
    pub(crate) async fn upload_file(&self, digest: &str, content: &[u8]) -> anyhow::Result<()> {
        self.exchange(Method::PUT, &format!("/api/workloads/files/{digest}"), content)
            .await
            .map(drop)
    }

    /// Sends a request to `/keys` or a path below it.
    pub(crate) async fn keys(
        &self,
        method: Method,
        path: &str,
        body: &[u8],
    ) -> anyhow::Result<Keys> {
        let response = self.exchange(method, &format!("/keys{path}"), body).await?;
        serde_json::from_slice(&response).context(UNREADABLE)
    }
}

fn route(name: &str) -> String {
    format!("/api/workloads/secrets/{}", utf8_percent_encode(name, NON_ALPHANUMERIC))
}
