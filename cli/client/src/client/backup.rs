//! Downloads a backup from a master.

use std::io::{self, Read};
use std::time::Duration;

use bytes::{Buf, Bytes};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::http as wire;
use super::leader::Leader;

/// The download fails if no data arrives for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

impl Leader {
    /// Requests a backup. Read it on a blocking thread of the runtime.
    pub async fn backup(&self, with_history: bool) -> anyhow::Result<impl Read + use<>> {
        let path = format!("/backup?history={with_history}");
        let (address, response) = self.get(&path).await?;
        let status = response.status();
        if !status.is_success() {
            let body = wire::body(&address, response).await?;
            anyhow::bail!("{address} returned {status}: {}", String::from_utf8_lossy(&body).trim());
        }
        Ok(BodyReader { body: response.into_body(), chunk: Bytes::new() })
    }

    /// Like [`Self::backup`], for files of a volume's backup. Also returns the time of that backup, and the number of
    /// directories that the archive has above the file.
    pub(crate) async fn backup_files(
        &self,
        request: &routes::Request,
    ) -> anyhow::Result<(impl Read + use<>, u64, usize)> {
        let (headers, target) = ([("accept", routes::types::PROBLEM_JSON)], request.target());
        let sent = Box::pin(self.request((http::Method::GET, &target), &headers, &[]));
        let (address, response) = super::http::long_running(sent).await?;
        let number = |name: &str| response.headers().get(name)?.to_str().ok()?.parse::<u64>().ok();
        let parents = number(backup::api::PARENTS_HEADER).unwrap_or(0) as usize;
        let Some(at_ms) = number(backup::api::BACKUP_TIME_HEADER) else {
            super::typed::accepted(&address, response).await?;
            anyhow::bail!("{address} has not named the backup; send the request to the leader");
        };
        anyhow::ensure!(
            !response.headers().contains_key(backup::api::LACKS_ATTRIBUTES_HEADER),
            "{address} cannot read the file's extended attributes; upgrade the masters"
        );
        Ok((BodyReader { body: response.into_body(), chunk: Bytes::new() }, at_ms, parents))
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
