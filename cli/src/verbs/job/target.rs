//! Finds the job that a command names.

use anyhow::Context;
use http::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use crate::client::{Leader, ServiceError};
use crate::verbs::definitions::{items, text};

pub(super) fn encode(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// Reads a job's details, or fails with the names that are similar.
pub(super) async fn find(leader: &Leader, name: &str) -> anyhow::Result<Value> {
    // Other names would select another route.
    if !name.is_empty() && !name.contains('/') {
        match leader.jobs(Method::GET, &format!("/{}", encode(name)), &Value::Null).await {
            Err(error)
                if error
                    .downcast_ref::<ServiceError>()
                    .is_some_and(|it| it.status == StatusCode::NOT_FOUND) => {}
            found => return found,
        }
    }
    let all = leader.jobs(Method::GET, "", &Value::Null).await?;
    let near = replay::near(name, items(&all["jobs"]).iter().map(|it| text(&it["name"])));
    Err(replay::Unknown {
        what: "job",
        name: name.to_owned(),
        place: "in this cluster".into(),
        near,
    }
    .into())
}

/// Returns the run with this number, or else the latest one that has started.
pub(super) fn run(job: &Value, number: Option<u64>) -> anyhow::Result<&Value> {
    let runs = items(&job["runs"]).iter();
    match number {
        Some(number) => runs
            .into_iter()
            .find(|it| it["number"] == number)
            .with_context(|| format!("run {number} is not in the job's history")),
        None => runs
            .max_by_key(|it| (it["startedAt"].is_string(), it["number"].as_u64()))
            .context("the job has not run yet"),
    }
}
