//! Files from servers: redirects, stalls and other people's mistakes.

use std::fs::File;
use std::io::{self, Write};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_STANDARD as STANDARD;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use http::header::HeaderValue;
use http::{Request, StatusCode, Uri, header};
use http_body_util::{BodyExt, Empty};
use hyper::body::{Body, Incoming};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use suppaftp::FtpError;
use tokio::time::timeout;

use super::content::ContentError;
use super::ftp;
use crate::room;
use crate::web::Web;

/// Redirects that are followed; a circle ends here.
const REDIRECTS: usize = 10;
/// Largest file that is downloaded. It goes to the disk as it comes.
pub(super) const SIZE_LIMIT_BYTES: u64 = 64 << 30;

/// Why a file could not be downloaded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DownloadError {
    #[error("it is not a valid URI")]
    Uri(#[from] http::uri::InvalidUri),
    #[error("cannot reach the server")]
    Connect(#[from] hyper_util::client::legacy::Error),
    #[error("the connection broke")]
    Read(#[from] hyper::Error),
    #[error("the FTP server does not send it")]
    Ftp(#[from] FtpError),
    #[error("the connection for the file broke")]
    Cut(#[source] io::Error),
    #[error("the server answered {0}")]
    Status(StatusCode),
    #[error("the server redirects to nowhere")]
    Redirect,
    #[error(
        "the server redirects to an address of {0}, and only those of http and https are followed"
    )]
    Scheme(String),
    #[error("the server redirects more than {REDIRECTS} times")]
    Circle,
    #[error("nothing came for {} s", .0.as_secs())]
    Stalled(Duration),
    #[error("the file is larger than {0} bytes")]
    TooLarge(u64),
    #[error("less than a byte a second came for {} s", .0.as_secs())]
    Slow(Duration),
}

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
    pub(super) async fn open(address: &str, web: &Web) -> Result<Self, DownloadError> {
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
            let written = room::take(data.len(), &file).and_then(|()| file.write_all(&data));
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

async fn open(address: &str, web: &Web) -> Result<Opened, DownloadError> {
    let uri: Uri = escape(address).parse()?;
    if uri.scheme_str() == Some("ftp") {
        return ftp::open(&uri).await;
    }
    let body = get(uri, web).await?;
    let size_bytes = body.size_hint().exact();
    Ok((size_bytes, body.into_data_stream().map_err(DownloadError::Read).boxed()))
}

async fn get(mut uri: Uri, web: &Web) -> Result<Incoming, DownloadError> {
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

/// Has what people write in addresses and must not be in one look as it must.
pub(crate) fn escape(address: &str) -> String {
    const FORBIDDEN: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`');
    utf8_percent_encode(address, FORBIDDEN).to_string()
}

/// Where a redirect leads; it may leave out scheme and host.
pub(crate) fn follow(from: &Uri, location: &str) -> Result<Uri, DownloadError> {
    let location = &escape(location);
    let scheme = from.scheme_str().unwrap_or("http");
    let host = from.authority().map_or("", |authority| authority.as_str());
    let is_letter = |it: char| it.is_ascii_alphanumeric() || "+-.".contains(it);
    if let Some((own, rest)) =
        location.split_once(':').filter(|(own, _)| own.chars().all(is_letter))
    {
        return match own.to_ascii_lowercase().as_str() {
            own @ ("http" | "https") => Ok(format!("{own}:{rest}").parse()?),
            own => Err(DownloadError::Scheme(own.to_owned())),
        };
    }
    if location.starts_with('?') {
        return Ok(format!("{scheme}://{host}{}{location}", from.path()).parse()?);
    }
    if let Some(rest) = location.strip_prefix("//") {
        return Ok(format!("{scheme}://{rest}").parse()?);
    }
    if location.starts_with('/') {
        return Ok(format!("{scheme}://{host}{location}").parse()?);
    }
    // RFC 3986, 5.2: servers need not know what `..` means.
    let mut directory = from.path().rsplit_once('/').map_or("", |(directory, _)| directory);
    let mut rest = location.as_str();
    while let Some((step @ ("." | ".."), below)) = rest.split_once('/') {
        if step == ".." {
            directory = directory.rsplit_once('/').map_or("", |(above, _)| above);
        }
        rest = below;
    }
    Ok(format!("{scheme}://{host}{directory}/{rest}").parse()?)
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
