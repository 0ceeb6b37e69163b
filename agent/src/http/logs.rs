//! `POST /logs`: excerpts of the logs of workloads, for a master.

use std::path::Path;

use agent_config::Flags;
use agent_core::state::State;
use agent_model::layout::WORKLOAD_LOGS;
use agent_shim::runtime_directory::RuntimeDirectory;
use http::{Method, StatusCode};
use hyper::body::Incoming;
use protocol::media::ContentType;
use task_logs::read::{Request, Response};
use task_usage::names::workload_of;
use tokio::sync::Semaphore;
use tokio::task::block_in_place;

use super::reply::{self, Reply};
use super::request::read_json;
use crate::runtime::event_loop::SharedData;

/// Limits the threads and the memory of searches.
static READS: Semaphore = Semaphore::const_new(4);

/// Serves a client that may read all sandboxes.
pub(super) async fn handle(
    config: &Flags,
    data: &SharedData,
    request: http::Request<Incoming>,
) -> Reply {
    let request = match parse(request).await {
        Ok(request) => request,
        Err(rejection) => return *rejection,
    };
    let _permit = READS.acquire().await;
    let encoded = block_in_place(|| {
        let mut tasks = running(&data.read().state, &request);
        tasks.retain(|(_, container)| is_unstored(&config.runtime_dir(), container));
        let unstored_tasks = tasks.into_iter().map(|(task, _)| task).collect();
        let excerpts = request.read(&config.work_dir.join(WORKLOAD_LOGS))?;
        std::io::Result::Ok(serde_json::to_vec(&Response { excerpts, unstored_tasks })?)
    });
    match encoded {
        Ok(body) => reply::message(ContentType::Json, body),
        Err(error) => {
            tracing::warn!(%error, "cannot read the logs");
            reply::text(StatusCode::INTERNAL_SERVER_ERROR, format!("Cannot read the logs: {error}"))
        }
    }
}

pub(super) async fn parse(request: http::Request<Incoming>) -> Result<Request, Box<Reply>> {
    if request.method() != Method::POST {
        return Err(reply::only_post(request.method()).into());
    }
    let request: Request = read_json(request).await?;
    request.query.check().map_err(|cause| Box::new(reply::bad_request(cause)))?;
    Ok(request)
}

/// Lists the tasks of the selected workloads that have containers, with those.
fn running(state: &State, request: &Request) -> Vec<(String, String)> {
    let mut all = Vec::new();
    for (key, executor) in
        state.executors.iter().filter(|(key, _)| key.framework_id == request.framework)
    {
        for container in executor.running_containers() {
            let task = executor.task_in(key, &container);
            let task =
                task.filter(|id| workload_of(id).is_some_and(|it| request.since(&it).is_some()));
            all.extend(task.map(|id| (id.to_owned(), container)));
        }
    }
    all
}

/// Returns whether a container keeps its output only in its sandbox, because its spec names no stored log.
fn is_unstored(runtime_dir: &Path, container: &str) -> bool {
    RuntimeDirectory(runtime_dir.join(container)).read_spec().is_ok_and(|spec| {
        let is_discarded = spec.rotations.stdout.is_some_and(|it| it.size_bytes == 0);
        spec.stored_log.is_none() && !is_discarded && !spec.awaits_owner
    })
}
