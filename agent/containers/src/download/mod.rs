//! HTTP client, errors and redirect handling shared by the fetcher, image pulls and checks.

pub mod client;

use std::io;
use std::time::Duration;

use http::{StatusCode, Uri};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use suppaftp::FtpError;

/// Maximum number of redirects that a download follows.
pub(crate) const REDIRECTS: usize = 10;

/// Why a file could not be downloaded.
#[derive(Debug, thiserror::Error)]
pub enum DownloadError {
    #[error("invalid URI")]
    Uri(#[from] http::uri::InvalidUri),
    #[error("cannot connect to the server")]
    Connect(#[from] hyper_util::client::legacy::Error),
    #[error("the connection was interrupted")]
    Read(#[from] hyper::Error),
    #[error("the FTP request failed")]
    Ftp(#[from] FtpError),
    #[error("the FTP data connection was interrupted")]
    Cut(#[source] io::Error),
    #[error("the server returned {0}")]
    Status(StatusCode),
    #[error("the redirect has no valid Location header")]
    Redirect,
    #[error("cannot follow a redirect to scheme {0}: only http and https are allowed")]
    Scheme(String),
    #[error("more than {REDIRECTS} redirects")]
    Circle,
    #[error("timed out: no data received for {} s", .0.as_secs())]
    Stalled(Duration),
    #[error("the file is larger than {0} bytes")]
    TooLarge(u64),
    #[error("timed out: less than one byte per second received for {} s", .0.as_secs())]
    Slow(Duration),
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

/// A digest as images name their parts by it.
pub(crate) fn digest_text(digest: &ring::digest::Digest) -> String {
    let digits = digest.as_ref().iter();
    digits.fold("sha256:".to_owned(), |text, byte| format!("{text}{byte:02x}"))
}
