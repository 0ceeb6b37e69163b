//! Downloads files, with redirects, stall detection and a size limit.

use std::fs::File;
use std::io::{Seek, Write};
use std::time::{Duration, Instant};

use agent_sys::disk_space;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use http::{Method, StatusCode};
use reqwest::Request;
use tokio::time::timeout;
use url::Url;

use super::{ContentError, ftp};
use crate::download::DownloadError;
use crate::download::backoff::Backoff;
use crate::download::client::HttpClient;

/// Maximum size of a download, which is streamed to disk.
pub(super) const SIZE_LIMIT_BYTES: u64 = 64 << 30;

/// A file's size, if known, and its content.
pub(super) type Opened = (Option<u64>, BoxStream<'static, Result<Bytes, DownloadError>>);

/// A download whose response has started.
pub(super) struct Download {
    /// The size that the server declared.
    pub(super) size_bytes: Option<u64>,
    chunks: BoxStream<'static, Result<Bytes, DownloadError>>,
    source: Box<Source>,
}

/// The state that is needed to restart a download.
struct Source {
    url: Url,
    web: HttpClient,
    backoff: Backoff,
}

impl Download {
    pub(super) async fn open(address: &str, web: &HttpClient) -> Result<Self, DownloadError> {
        let mut source = Box::new(Source {
            url: Url::parse(address)?,
            web: web.clone(),
            backoff: Backoff::default(),
        });
        let (size_bytes, chunks) = source.open().await?;
        Ok(Self { size_bytes, chunks, source })
    }

    /// Writes the content. An interrupted transfer starts over, because the file may have changed.
    pub(super) async fn write(mut self, mut file: File) -> Result<(), ContentError> {
        loop {
            match self.transfer(&file).await {
                Err(ContentError::Download(error)) => self.source.backoff.wait(error).await?,
                result => return result,
            }
            self.chunks = self.source.open().await?.1;
            file.set_len(0).and_then(|()| file.rewind()).map_err(ContentError::Write)?;
        }
    }

    async fn transfer(&mut self, mut file: &File) -> Result<(), ContentError> {
        let stall_timeout = self.source.web.stall_timeout;
        let stalled = |_| DownloadError::Stalled(stall_timeout);
        let max_bytes = self.size_bytes.unwrap_or(u64::MAX).min(SIZE_LIMIT_BYTES);
        let mut size_bytes = 0;
        let mut rate = RateMonitor::begin();
        while let Some(data) =
            timeout(stall_timeout, self.chunks.try_next()).await.map_err(stalled)??
        {
            size_bytes += data.len() as u64;
            if size_bytes > max_bytes {
                return Err(DownloadError::TooLarge(max_bytes).into());
            }
            let written = disk_space::check(data.len(), file).and_then(|()| file.write_all(&data));
            written.map_err(ContentError::Write)?;
            if !rate.is_fast_enough(data.len(), Instant::now(), stall_timeout) {
                return Err(DownloadError::Slow(stall_timeout).into());
            }
        }
        Ok(())
    }
}

/// Measures the transfer rate over a window.
#[derive(Debug)]
pub(super) struct RateMonitor {
    window_start: Instant,
    bytes: usize,
}

impl RateMonitor {
    pub(super) fn begin() -> Self {
        Self { window_start: Instant::now(), bytes: 0 }
    }

    /// Records received bytes, and returns false if a completed window had less than one byte per second.
    pub(super) fn is_fast_enough(&mut self, bytes: usize, now: Instant, window: Duration) -> bool {
        self.bytes += bytes;
        let elapsed = now.duration_since(self.window_start);
        if elapsed < window {
            return true;
        }
        let bytes = std::mem::take(&mut self.bytes);
        self.window_start = now;
        bytes as f64 >= elapsed.as_secs_f64()
    }
}

impl Source {
    async fn open(&mut self) -> Result<Opened, DownloadError> {
        loop {
            let opened = timeout(self.web.stall_timeout, Box::pin(self.request())).await;
            match opened.map_err(|_| DownloadError::Stalled(self.web.stall_timeout))? {
                Ok(opened) => return Ok(opened),
                Err(error) => self.backoff.wait(error).await?,
            }
        }
    }

    async fn request(&self) -> Result<Opened, DownloadError> {
        if self.url.scheme() == "ftp" {
            return ftp::open(&self.url).await;
        }
        let response = self.web.send(Request::new(Method::GET, self.url.clone())).await?;
        let response = self.web.successful(response).await?;
        if response.status() != StatusCode::OK {
            return Err(DownloadError::Status {
                status: response.status(),
                explanation: String::new(),
                retry_after: None,
            });
        }
        Ok((
            response.content_length(),
            response.bytes_stream().map_err(DownloadError::from).boxed(),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::download::follow;

    #[test]
    fn transfers_below_one_byte_per_second_fail() {
        let check = |bytes: &[usize], expected: bool| {
            let window_start = Instant::now();
            let mut rate = RateMonitor { window_start, bytes: 0 };
            let is_fast_enough = bytes.iter().zip(1..).all(|(bytes, second)| {
                rate.is_fast_enough(
                    *bytes,
                    window_start + Duration::from_secs(second),
                    Duration::from_secs(3),
                )
            });
            assert_eq!(is_fast_enough, expected, "{bytes:?}");
        };
        check(&[1, 0], true);
        check(&[1, 0, 1], false);
        check(&[0, 0, 3, 0, 0, 3], true);
        check(&[100, 0, 0, 0, 0, 0], false);
    }

    #[test]
    fn redirects_may_be_relative() {
        let from: Url = "https://h:1/a/b".parse().expect("valid");
        for (location, expected) in [
            ("http://x/y", "http://x/y"),
            ("//x/y", "https://x/y"),
            ("/y", "https://h:1/y"),
            ("/a b%20", "https://h:1/a%20b%20"),
            ("./../../y/z", "https://h:1/y/z"),
            ("y", "https://h:1/a/y"),
            ("HTTP://x/y", "http://x/y"),
            ("?c=d:e", "https://h:1/a/b?c=d:e"),
        ] {
            let uri = follow(&from, location.as_bytes()).expect("valid");
            assert_eq!(uri.to_string(), expected);
        }
        for other in ["ftp://x/y", "file:///y"] {
            assert!(
                matches!(follow(&from, other.as_bytes()), Err(DownloadError::Scheme(_))),
                "{other}"
            );
        }
    }
}
