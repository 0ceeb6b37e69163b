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

    /// Like [`Self::backup`], for files of a volume's backup. Also returns the time of that backup, and whether
    /// requested attributes are missing.
    pub(crate) async fn backup_files(
        &self,
        request: &routes::Request,
    ) -> anyhow::Result<(impl Read + use<>, u64, bool)> {
        let headers = [("accept", routes::types::PROBLEM_JSON)];
        let (address, response) =
            self.request((http::Method::GET, &request.target()), &headers, &[]).await?;
        let time = response.headers().get(backup::api::BACKUP_TIME_HEADER);
        let Some(at_ms) = time.and_then(|it| it.to_str().ok()?.parse().ok()) else {
            super::typed::accepted(&address, response).await?;
            anyhow::bail!("{address} has not named the backup; send the request to the leader");
        };
        let lacks_attributes =
            response.headers().contains_key(backup::api::LACKS_ATTRIBUTES_HEADER);
        Ok((
            BodyReader { body: response.into_body(), chunk: Bytes::new() },
            at_ms,
            lacks_attributes,
        ))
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
