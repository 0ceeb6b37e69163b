//! Reads files of several sandboxes on one agent with a single request.

use std::io::{self, Read};
use std::time::Duration;

use anyhow::bail;
use bytes::Bytes;
use http::StatusCode;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use task_tools::sandbox_archive::{self, AgentRequest, Item, MasterRequest, Sandbox, Selection};
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::client::sandbox_location::Location;
use crate::client::{AgentTarget, Leader, http as wire};

/// The maximum pause of an agent.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Command tasks of one framework on one agent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Batch<'a> {
    pub(super) framework: &'a str,
    pub(super) agent: &'a str,
    /// At most [`sandbox_archive::SANDBOXES_MAX`].
    pub(super) tasks: &'a [&'a str],
}

/// A response whose body has not been read yet.
pub(super) struct Archive {
    body: Incoming,
    count: usize,
}

impl Archive {
    /// Returns `None` if the agent serves no archives, as a Mesos agent, or a task is unknown.
    pub(super) async fn request(
        leader: &Leader,
        batch: Batch<'_>,
        selection: Selection,
    ) -> anyhow::Result<Option<Self>> {
        let Some((first, more)) = batch.tasks.split_first() else { return Ok(None) };
        let route = AgentTarget::on_agent(leader, (batch.framework, first), batch.agent)
            .reach("access=logs")
            .await?;
        let headers = [("content-type", "application/json")];
        let (server, response) = if let Some(relay) = &route.relay {
            let more_tasks = more.iter().map(|id| (*id).to_owned()).collect();
            let body = serde_json::to_vec(&MasterRequest { more_tasks, selection })?;
            Box::pin(leader.post(&format!("{}/archive", relay.path), &headers, &body)).await?
        } else {
            let locate = |id: &&str| Sandbox {
                directory: Location::new((batch.framework, id), None).own(),
                confinement: None,
            };
            let body = serde_json::to_vec(&AgentRequest {
                sandboxes: batch.tasks.iter().map(locate).collect(),
                selection,
            })?;
            (
                route.agent.clone(),
                Box::pin(wire::post(&route.agent, sandbox_archive::PATH, &headers, body)).await?,
            )
        };
        match response.status() {
            StatusCode::OK => {
                Ok(Some(Self { body: response.into_body(), count: batch.tasks.len() }))
            }
            StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => Ok(None),
            status => {
                let text = wire::body(&server, response).await?;
                bail!("{server} returned {status}: {}", String::from_utf8_lossy(&text).trim())
            }
        }
    }

    /// Calls `visit` on a blocking thread with each item, and the element of `states` at its task's position. Returns those,
    /// and whether the archive was complete.
    pub(super) async fn read<T: Send + 'static>(
        self,
        mut states: Vec<T>,
        mut visit: impl FnMut(&mut T, Item<'_>) + Send + 'static,
    ) -> io::Result<(Vec<T>, io::Result<()>)> {
        let mut reader = BodyReader { body: self.body, chunk: Bytes::new() };
        let read = spawn_blocking(move || {
            let result = sandbox_archive::read(&mut reader, self.count, |position, item| {
                visit(&mut states[position], item);
            });
            if result.is_ok() {
                // The connection is reused only after the end marker.
                let _ = io::copy(&mut reader.take(4096), &mut io::sink());
            }
            (states, result)
        });
        Ok(read.await?)
    }
}

/// Reads a response's body from a blocking thread.
struct BodyReader {
    body: Incoming,
    chunk: Bytes,
}

impl Read for BodyReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let frame = Handle::current().block_on(timeout(PAUSE_MAX, self.body.frame()))?;
            let Some(frame) = frame else { return Ok(0) };
            self.chunk = frame.map_err(io::Error::other)?.into_data().unwrap_or_default();
        }
        let bytes = self.chunk.split_to(buffer.len().min(self.chunk.len()));
        buffer[..bytes.len()].copy_from_slice(&bytes);
        Ok(bytes.len())
    }
}
