//! Reads the tasks that implicit reconciliation omits, so that a restarted scheduler does not run them again.

use std::time::Duration;

use anyhow::{Result, anyhow};
use bytes::Bytes;
use http::header::ACCEPT;
use http::{HeaderValue, Method, StatusCode};
use http_body_util::BodyExt;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::v1::task_status::{Reason, Source};
use protocol::v1::{FrameworkId, TaskState, TaskStatus};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::config::Config;
use crate::session::Locator;
use crate::transport::Backoff;
use crate::transport::client::{Client, Rejection};

const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the last state of the completed and the unreachable tasks, or none if the principal may not view them.
pub(super) async fn read(config: &Config, framework: &FrameworkId) -> Vec<TaskStatus> {
    let (locator, mut backoff) = (Locator::new(config), Backoff::default());
    let id = utf8_percent_encode(&framework.value, NON_ALPHANUMERIC);
    let path = format!("/frameworks?framework_id={id}");
    loop {
        let mut leader = locator.find().await;
        leader.path.clone_from(&path);
        leader.headers.insert(ACCEPT, HeaderValue::from_static("application/json"));
        match request(Client::new(leader)).await {
            Ok(tasks) => return tasks,
            Err(error) => sleep(backoff.next(&error.context("cannot list the tasks"))).await,
        }
    }
}

async fn request(mut client: Client) -> Result<Vec<TaskStatus>> {
    let response = client.send(Method::GET, Bytes::new()).await?;
    if response.status() != StatusCode::OK {
        let rejection = Rejection::read(response).await;
        if rejection.is_transient() || rejection.status.is_server_error() {
            return Err(anyhow!(rejection));
        }
        tracing::warn!("cannot list the completed tasks: {rejection}");
        return Ok(Vec::new());
    }
    let body = timeout(BODY_TIMEOUT, response.into_body().collect()).await??.to_bytes();
    let body: Value = serde_json::from_slice(&body)?;
    let lists =
        ["completed_tasks", "unreachable_tasks"].map(|it| body["frameworks"][0][it].as_array());
    Ok(lists.into_iter().flatten().flatten().filter_map(status).collect())
}

fn status(task: &Value) -> Option<TaskStatus> {
    Some(TaskStatus {
        task_id: task["id"].as_str()?.into(),
        agent_id: task["slave_id"].as_str().map(Into::into),
        state: TaskState::from_str_name(task["state"].as_str()?)?.into(),
        source: Some(Source::Master.into()),
        reason: Some(Reason::Reconciliation.into()),
        ..TaskStatus::default()
    })
}
