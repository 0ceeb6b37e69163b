//! Downloads files, with redirects, stall detection and a size limit.

use std::fs::File;
use std::io::Write;
use std::time::{Duration, Instant};

use agent_sys::disk_space;
use base64::Engine;
use base64::prelude::BASE64_STANDARD as STANDARD;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use http::header::{self, HeaderValue};
use http::{Request, StatusCode, Uri};
use http_body_util::{BodyExt, Empty};
use hyper::body::{Body, Incoming};
use percent_encoding::percent_decode_str;
use tokio::time::timeout;

use super::{ContentError, ftp};
use crate::download::client::HttpClient;
use crate::download::{DownloadError, REDIRECTS, escape, follow};

/// Largest file that is downloaded. It goes to the disk as it comes.
pub(super) const SIZE_LIMIT_BYTES: u64 = 64 << 30;

/// How large a file is, if that is known, and what comes of it.
pub(super) type Opened = (Option<u64>, BoxStream<'static, Result<Bytes, DownloadError>>);

/// A file that a server has begun to send.
pub(super) struct Download {
    /// As the server says it.
    pub(super) size_bytes: Option<u64>,
    chunks: BoxStream<'static, Result<Bytes, DownloadError>>,
    stall_timeout: Duration,
}

impl Download {
    pub(super) async fn open(address: &str, web: &HttpClient) -> Result<Self, DownloadError> {
        let stall_timeout = web.stall_timeout;
        let opened = timeout(stall_timeout, open(address, web)).await;
        let (size_bytes, chunks) = opened.map_err(|_| DownloadError::Stalled(stall_timeout))??;
        Ok(Self { size_bytes, chunks, stall_timeout })
    }

    pub(super) async fn write(mut self, mut file: File) -> Result<(), ContentError> {
        let stalled = |_| DownloadError::Stalled(self.stall_timeout);
        let most_bytes = self.size_bytes.unwrap_or(u64::MAX).min(SIZE_LIMIT_BYTES);
        let mut size_bytes = 0;
        let mut pace = Pace::begin();
        while let Some(data) =
            timeout(self.stall_timeout, self.chunks.try_next()).await.map_err(stalled)??
        {
            size_bytes += data.len() as u64;
            if size_bytes > most_bytes {
                return Err(DownloadError::TooLarge(most_bytes).into());
            }
            let written = disk_space::take(data.len(), &file).and_then(|()| file.write_all(&data));
            written.map_err(ContentError::Write)?;
            if !pace.keeps_up(data.len(), Instant::now(), self.stall_timeout) {
                return Err(DownloadError::Slow(self.stall_timeout).into());
            }
        }
        Ok(())
    }
}

/// What came in a stretch of time.
#[derive(Debug)]
pub(super) struct Pace {
    begins: Instant,
    bytes: usize,
}

impl Pace {
    pub(super) fn begin() -> Self {
        Self { begins: Instant::now(), bytes: 0 }
    }

    /// Whether at least a byte a second has come, looked at once in a while.
    pub(super) fn keeps_up(&mut self, bytes: usize, now: Instant, look_every: Duration) -> bool {
        self.bytes += bytes;
        let past = now.duration_since(self.begins);
        if past < look_every {
            return true;
        }
        let bytes = std::mem::take(&mut self.bytes);
        self.begins = now;
        bytes as f64 >= past.as_secs_f64()
    }
}

async fn open(address: &str, web: &HttpClient) -> Result<Opened, DownloadError> {
    let uri: Uri = escape(address).parse()?;
    if uri.scheme_str() == Some("ftp") {
        return ftp::open(&uri).await;
    }
    let body = get(uri, web).await?;
    let size_bytes = body.size_hint().exact();
    Ok((size_bytes, body.into_data_stream().map_err(DownloadError::Read).boxed()))
}

async fn get(mut uri: Uri, web: &HttpClient) -> Result<Incoming, DownloadError> {
    for _ in 0..=REDIRECTS {
        let mut request = Request::new(Empty::new());
        *request.uri_mut() = uri.clone();
        if let Some(login) = login(&uri) {
            request.headers_mut().insert(header::AUTHORIZATION, login);
        }
        let response = web.ask(request).await?;
        if !response.status().is_redirection() {
            let is_found = response.status() == StatusCode::OK;
            return if is_found {
                Ok(response.into_body())
            } else {
                Err(DownloadError::Status(response.status()))
            };
        }
        let location = response.headers().get(header::LOCATION);
        let location = location.and_then(|location| location.to_str().ok());
        uri = follow(&uri, location.ok_or(DownloadError::Redirect)?)?;
    }
    Err(DownloadError::Circle)
}

/// Who the URI says is asking: `http://user:password@host/`.
fn login(uri: &Uri) -> Option<HeaderValue> {
    let (login, _) = uri.authority()?.as_str().rsplit_once('@')?;
    let login = percent_decode_str(login).collect::<Vec<u8>>();
    HeaderValue::try_from(format!("Basic {}", STANDARD.encode(login))).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_a_second_is_the_least() {
        let check = |bytes: &[usize], expected: bool| {
            let begins = Instant::now();
            let mut pace = Pace { begins, bytes: 0 };
            let keeps_up = bytes.iter().zip(1..).all(|(bytes, second)| {
                pace.keeps_up(*bytes, begins + Duration::from_secs(second), Duration::from_secs(3))
            });
            assert_eq!(keeps_up, expected, "{bytes:?}");
        };
        check(&[1, 0], true);
        check(&[1, 0, 1], false);
        check(&[0, 0, 3, 0, 0, 3], true);
        check(&[100, 0, 0, 0, 0, 0], false);
    }

    #[test]
    fn redirects_may_be_relative() {
        let from: Uri = "https://h:1/a/b".parse().expect("valid");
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
            let uri = follow(&from, location).expect("valid");
            assert_eq!(uri.to_string(), expected);
        }
        for other in ["ftp://x/y", "file:///y"] {
            assert!(matches!(follow(&from, other), Err(DownloadError::Scheme(_))), "{other}");
        }
    }
}
