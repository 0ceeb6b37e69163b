//! The HTTP client that reaches the provider, with limits on time and size.

use std::error::Error;
use std::time::Duration;

use http_client::tls::Policy;
use reqwest::header::ACCEPT;
use reqwest::{Client, RequestBuilder, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

/// The timeout of one request. A sign-in needs four, and must finish before its client gives up.
const TIMEOUT: Duration = Duration::from_secs(6);
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The provider's messages are truncated to this length.
const CAUSE_CHARS_MAX: usize = 500;

/// Why a request to the provider failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum TransportError {
    #[error(transparent)]
    Http(#[from] reqwest::Error),
    #[error("the response exceeds {RESPONSE_BYTES_MAX} bytes")]
    TooLarge,
    #[error("the CA has no certificate in PEM")]
    NoAuthority,
    #[error("it returned {0}")]
    Status(StatusCode),
    /// An error response of RFC 6749, section 5.2.
    #[error("{code}: {description}")]
    OAuth { code: String, description: String },
    #[error("cannot parse its response")]
    Json(#[from] serde_json::Error),
}

/// Returns a client that trusts `ca`, or else the public CAs and those of the host.
pub(super) fn client(ca: Option<&str>) -> Result<Client, TransportError> {
    let roots = ca.map(|pem| CertificateDer::pem_slice_iter(pem.as_bytes()).flatten().collect());
    if roots.as_ref().is_some_and(Vec::is_empty) {
        return Err(TransportError::NoAuthority);
    }
    let config = roots.map_or(Policy::Public, Policy::Roots).config();
    Ok(http_client::external(config).timeout(TIMEOUT).build()?)
}

/// Sends a request, and parses a successful response.
pub(super) async fn json<T: DeserializeOwned>(
    request: RequestBuilder,
) -> Result<T, TransportError> {
    let mut response = request.header(ACCEPT, "application/json").send().await?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > RESPONSE_BYTES_MAX {
            return Err(TransportError::TooLarge);
        }
        body.extend_from_slice(&chunk);
    }
    if response.status() == StatusCode::OK {
        return Ok(serde_json::from_slice(&body)?);
    }
    let error: Value = serde_json::from_slice(&body).unwrap_or_default();
    let code = error["error"].as_str().ok_or(TransportError::Status(response.status()))?.into();
    let description = error["error_description"].as_str().unwrap_or("no description").into();
    Err(TransportError::OAuth { code, description })
}

/// Joins the messages of an error and its sources.
pub(super) fn cause(error: &dyn Error) -> String {
    let (mut text, mut source) = (error.to_string(), error.source());
    while let Some(next) = source {
        (text, source) = (format!("{text}: {next}"), next.source());
    }
    text.chars().take(CAUSE_CHARS_MAX).collect()
}
