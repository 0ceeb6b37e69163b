//! Exports and imports a persistent volume.

use std::convert::Infallible;

use anyhow::{Context, bail};
use bytes::Bytes;
use futures::StreamExt;
use http::{Method, StatusCode};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio_util::codec::{BytesCodec, FramedRead};

use super::address::Address;
use super::http::{self as wire, HttpResponse};
use super::leader::Leader;
use super::relay::{AgentRoute, AgentTarget};

const CHUNK_BYTES: usize = 64 << 10;

/// A persistent volume on an agent.
#[derive(Debug)]
pub(crate) struct AgentVolume {
    pub(crate) leader: Leader,
    pub(crate) agent_id: String,
    pub(crate) role: String,
    pub(crate) persistence_id: String,
}

impl AgentVolume {
    /// Writes the volume as a tar stream.
    pub(crate) async fn export(
        &self,
        is_live: bool,
        mut output: impl AsyncWrite + Unpin,
    ) -> anyhow::Result<()> {
        let (route, server, path) = self.reach("export").await?;
        let path = format!("{path}&live={is_live}");
        let response = wire::exchange(&server, (Method::GET, &path), &[], Full::<Bytes>::default());
        let mut body = accepted(&route, response.await?).await?.into_body();
        while let Some(frame) = body.frame().await {
            let frame = frame.with_context(|| {
                format!("the archive is incomplete; see the log of agent {}", route.agent)
            })?;
            let bytes = frame.into_data().unwrap_or_default();
            output.write_all(&bytes).await.context("cannot write the archive")?;
        }
        output.flush().await.context("cannot write the archive")
    }

    /// Replaces the volume's files with those of a tar stream. Returns the id of the copy that keeps the former ones.
    pub(crate) async fn import(
        &self,
        replaces: bool,
        input: impl AsyncRead + Send + 'static,
    ) -> anyhow::Result<Option<String>> {
        let (route, server, path) = self.reach("import").await?;
        let path = format!("{path}&replace={replaces}");
        let (failed, mut failure) = mpsc::unbounded_channel();
        // After a read error the stream ends, and the agent rejects the truncated archive.
        let chunks = FramedRead::with_capacity(input, BytesCodec::new(), CHUNK_BYTES);
        let frames = chunks.map(move |chunk| {
            let chunk = chunk.map_err(|error| drop(failed.send(error))).unwrap_or_default();
            Ok::<_, Infallible>(Frame::data(chunk.freeze()))
        });
        let headers = [("content-type", "application/x-tar")];
        let body = StreamBody::new(frames);
        let response = wire::exchange(&server, (Method::POST, &path), &headers, body).await;
        if let Ok(error) = failure.try_recv() {
            return Err(error).context("cannot read the archive");
        }
        copy_id(&route, response?).await
    }

    /// Keeps a copy of a file or directory, and returns its id unless there is no such file. Only the agent reads `host_path`.
    pub(crate) async fn keep(&self, file: &str, host_path: &str) -> anyhow::Result<Option<String>> {
        let (route, server, path) = self.reach("keep").await?;
        let [file, host_path] =
            [file, host_path].map(|it| utf8_percent_encode(it, NON_ALPHANUMERIC).to_string());
        let path = format!("{path}&file={file}&hostPath={host_path}");
        let response =
            wire::exchange(&server, (Method::POST, &path), &[], Full::<Bytes>::default());
        copy_id(&route, response.await?).await
    }

    /// Returns the route, with the server and the path for `verb`.
    async fn reach(&self, verb: &str) -> anyhow::Result<(AgentRoute, Address, String)> {
        let [role, id] =
            [&self.role, &self.persistence_id].map(|it| utf8_percent_encode(it, NON_ALPHANUMERIC));
        let query = format!("role={role}&id={id}");
        let target = AgentTarget::volumes(&self.leader, &self.agent_id);
        let route = target.reach(&format!("{query}&access={verb}")).await?;
        let (server, prefix) =
            route.relay.as_ref().map_or((&route.agent, "/volumes"), |it| (&it.master, &it.path));
        Ok((route.clone(), server.clone(), format!("{prefix}/{verb}?{query}")))
    }
}

async fn copy_id(route: &AgentRoute, response: HttpResponse) -> anyhow::Result<Option<String>> {
    let body = wire::body(&route.agent, accepted(route, response).await?).await?;
    Ok(Some(String::from_utf8_lossy(&body).trim().to_owned()).filter(|id| !id.is_empty()))
}

async fn accepted(route: &AgentRoute, response: HttpResponse) -> anyhow::Result<HttpResponse> {
    let (agent, status) = (&route.agent, response.status());
    if status == StatusCode::OK {
        return Ok(response);
    }
    if status == StatusCode::PRECONDITION_FAILED {
        bail!("the volume is not empty; pass --replace to replace its files");
    }
    let text = wire::body(agent, response).await?;
    bail!(
        "agent {agent} returned status {}: {}",
        status.as_u16(),
        String::from_utf8_lossy(&text).trim()
    )
}
