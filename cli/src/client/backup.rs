//! Downloads a backup from a master.

use std::io::{self, Read};
use std::path::PathBuf;
use std::time::Duration;

use bytes::{Buf, Bytes};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use journal::{BackupScope, Bounds};
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::http as wire;
use super::leader::Leader;

/// The download fails if no data arrives for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

impl Leader {
    /// Saves a backup in `dir` and verifies it.
    pub(crate) async fn backup(&self, dir: PathBuf, scope: BackupScope) -> anyhow::Result<Bounds> {
        let path = format!("/backup?history={}", scope == BackupScope::Full);
        let (address, response) = self.get(&path).await?;
        let status = response.status();
        if !status.is_success() {
            let body = wire::body(&address, response).await?;
            anyhow::bail!("{address} returned {status}: {}", String::from_utf8_lossy(&body).trim());
        }
        let stream = BodyReader { body: response.into_body(), chunk: Bytes::new() };
        Ok(tokio::task::spawn_blocking(move || journal::save_backup(stream, &dir, scope)).await??)
    }
}

/// Reads a response body from a blocking thread.
struct BodyReader {
    body: Incoming,
    chunk: Bytes,
}

impl Read for BodyReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let frame = Handle::current().block_on(timeout(STALL_TIMEOUT, self.body.frame()))?;
            let Some(frame) = frame else { return Ok(0) };
            self.chunk = frame.map_err(io::Error::other)?.into_data().unwrap_or_default();
        }
        (&mut self.chunk).reader().read(buffer)
    }
}
