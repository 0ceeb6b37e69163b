//! Client of an agent's `/volumes/export` and `/volumes/import`.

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

const CHUNK_BYTES: usize = 64 << 10;

/// A persistent volume on an agent.
#[derive(Debug)]
pub(crate) struct AgentVolume {
    pub(crate) agent: Address,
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
        let path = format!("/volumes/export?{}&live={is_live}", self.query());
        let response =
            wire::exchange(&self.agent, (Method::GET, &path), &[], Full::<Bytes>::default());
        let mut body = self.accepted(response.await?).await?.into_body();
        while let Some(frame) = body.frame().await {
            let frame = frame.with_context(|| {
                format!("the archive is incomplete; see the log of agent {}", self.agent)
            })?;
            let bytes = frame.into_data().unwrap_or_default();
            output.write_all(&bytes).await.context("cannot write the archive")?;
        }
        output.flush().await.context("cannot write the archive")
    }

    /// Replaces the volume's files with those of a tar stream.
    pub(crate) async fn import(
        &self,
        replaces: bool,
        input: impl AsyncRead + Send + 'static,
    ) -> anyhow::Result<()> {
        let path = format!("/volumes/import?{}&replace={replaces}", self.query());
        let (failed, mut failure) = mpsc::unbounded_channel();
        // After a read error the stream ends, and the agent rejects the truncated archive.
        let chunks = FramedRead::with_capacity(input, BytesCodec::new(), CHUNK_BYTES);
        let frames = chunks.map(move |chunk| {
            let chunk = chunk.map_err(|error| drop(failed.send(error))).unwrap_or_default();
            Ok::<_, Infallible>(Frame::data(chunk.freeze()))
        });
        let headers = [("content-type", "application/x-tar")];
        let body = StreamBody::new(frames);
        let response = wire::exchange(&self.agent, (Method::POST, &path), &headers, body).await;
        if let Ok(error) = failure.try_recv() {
            return Err(error).context("cannot read the archive");
        }
        self.accepted(response?).await.map(drop)
    }

    fn query(&self) -> String {
        let [role, id] =
            [&self.role, &self.persistence_id].map(|it| utf8_percent_encode(it, NON_ALPHANUMERIC));
        format!("role={role}&id={id}")
    }

    async fn accepted(&self, response: HttpResponse) -> anyhow::Result<HttpResponse> {
        let (agent, status) = (&self.agent, response.status());
        if status == StatusCode::OK {
            return Ok(response);
        }
        if status == StatusCode::PRECONDITION_FAILED {
            bail!("the volume is not empty; pass --replace to delete its files");
        }
        let text = wire::body(agent, response).await?;
        bail!(
            "agent {agent} returned status {}: {}",
            status.as_u16(),
            String::from_utf8_lossy(&text).trim()
        )
    }
}
