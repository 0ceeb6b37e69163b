//! HTTP client, errors and redirect handling shared by the fetcher, image pulls and checks.

pub(crate) mod backoff;
pub mod client;
pub(crate) mod pause;
pub(crate) mod tls;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use percent_encoding::{AsciiSet, CONTROLS, percent_encode, utf8_percent_encode};
use suppaftp::FtpError;
use url::Url;

/// Maximum number of redirects that a download follows.
pub(crate) const REDIRECTS: usize = 10;

/// Why a file could not be downloaded.
#[derive(Debug, thiserror::Error)]
pub enum DownloadError {
    #[error("invalid URI")]
    Uri(#[from] url::ParseError),
    #[error("cannot create the HTTP client")]
    Client(#[source] Arc<reqwest::Error>),
    #[error("cannot connect to the server")]
    Connect(#[source] reqwest::Error),
    #[error("the connection was interrupted")]
    Read(#[source] reqwest::Error),
    #[error("the FTP request failed")]
    Ftp(#[from] FtpError),
    #[error("the FTP data connection was interrupted")]
    Cut(#[source] io::Error),
    #[error("the server returned {status}{explanation}")]
    Status { status: StatusCode, explanation: String, retry_after: Option<Duration> },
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

impl From<reqwest::Error> for DownloadError {
    fn from(mut error: reqwest::Error) -> Self {
        // The query of a signed URL is a credential.
        if let Some(url) = error.url_mut() {
            url.set_query(None);
        }
        if error.is_connect() { Self::Connect(error) } else { Self::Read(error) }
    }
}

/// Percent-encodes characters that users write in URLs but that are not allowed there.
pub(crate) fn escape(address: &str) -> String {
    const FORBIDDEN: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`');
    utf8_percent_encode(address, FORBIDDEN).to_string()
}

/// Resolves the `Location` of a redirect, which may be relative and contain any bytes.
pub(crate) fn follow(from: &Url, location: &[u8]) -> Result<Url, DownloadError> {
    let url = from.join(&percent_encode(location, CONTROLS).to_string())?;
    match url.scheme() {
        "http" | "https" => Ok(url),
        other => Err(DownloadError::Scheme(other.to_owned())),
    }
}

/// Masks the credentials and query of a URI, valid or not, for logs and task messages.
pub(crate) fn redact(uri: &str) -> String {
    let Some((scheme, rest)) = uri.split_once("://") else { return uri.to_owned() };
    let has_login = Url::parse(uri).map_or(true, |url| url.authority().contains('@'));
    let (login, rest) =
        rest.rsplit_once('@').filter(|_| has_login).map_or(("", rest), |(_, rest)| ("***@", rest));
    let (rest, query) = rest.split_once('?').map_or((rest, ""), |(rest, _)| (rest, "?***"));
    format!("{scheme}://{login}{rest}{query}")
}

/// Formats a digest as `sha256:<hex>`, as in image manifests.
pub(crate) fn digest_text(digest: &ring::digest::Digest) -> String {
    let digits = digest.as_ref().iter();
    digits.fold("sha256:".to_owned(), |text, byte| format!("{text}{byte:02x}"))
}
