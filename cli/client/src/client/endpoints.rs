//! Clients of `/kill-task` and of the master's JSON endpoints.

use std::time::Duration;

use anyhow::ensure;
use bytes::Bytes;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::v1::Task;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::http::{self as wire, HttpResponse};
use super::leader::new_key;
use super::{Address, Leader, OperatorError};

impl Leader {
    /// Reads a JSON endpoint, and returns the master that served it.
    pub async fn get_json<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<(Address, T)> {
        let (address, response) = self.get(path).await?;
        let body = success(&address, response).await?;
        // Mesos passes on text that is not UTF-8.
        Ok((address, serde_json::from_str(&String::from_utf8_lossy(&body))?))
    }

    /// Sends JSON to an endpoint whose effect can be repeated, and returns the body of the response.
    pub async fn post_json(&self, path: &str, body: &impl Serialize) -> anyhow::Result<Bytes> {
        let (headers, body) = ([("content-type", "application/json")], serde_json::to_vec(body)?);
        let sent = self.post_once(path, &headers, (&new_key(), &body)).await;
        let (address, response) = sent.map_err(OperatorError::from)?;
        success(&address, response).await
    }

    /// Requests that a task be killed.
    pub(crate) async fn kill(&self, task: &Task, grace: Option<Duration>) -> anyhow::Result<()> {
        let [framework, task] = [&task.framework_id.value, &task.task_id.value]
            .map(|id| utf8_percent_encode(id, NON_ALPHANUMERIC));
        let grace = grace.map_or_default(|it| format!("&gracePeriod={}ms", it.as_millis()));
        let form = format!("frameworkId={framework}&taskId={task}{grace}");
        let headers = [("content-type", "application/x-www-form-urlencoded")];
        let sent = self.post_once("/kill-task", &headers, (&new_key(), form.as_bytes())).await;
        let (address, response) = sent.map_err(OperatorError::from)?;
        success(&address, response).await.map(drop)
    }
}

async fn success(address: &Address, response: HttpResponse) -> anyhow::Result<Bytes> {
    let status = response.status();
    let body = wire::body(address, response).await?;
    ensure!(
        status.is_success(),
        "{address} returned {status}: {}",
        String::from_utf8_lossy(&body).trim()
    );
    Ok(body)
}
