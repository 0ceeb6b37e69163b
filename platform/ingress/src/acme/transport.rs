//! The HTTP client of an ACME account. It notes what the ACME library discards: the status and `Retry-After`.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{Method, Request, StatusCode};
use http_client::tls::Policy;
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};

use super::renewal::CHECK_INTERVAL;
use crate::certificates;

/// The outcome of the latest request.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Latest {
    /// `None` if no response arrived.
    pub(super) status: Option<StatusCode>,
    pub(super) retry_after: Option<Duration>,
}

/// Sends the requests of one client, which has one in progress at a time.
#[derive(Clone)]
pub(super) struct Transport {
    inner: Arc<dyn HttpClient>,
    latest: Arc<Mutex<Latest>>,
}

impl Transport {
    /// Trusts the PEM certificates `roots`, or else the public CAs and those of the system.
    pub(super) fn new(roots: Option<&str>) -> Result<Self, certificates::Error> {
        let roots = roots.map(certificates::parse_chain).transpose()?;
        let config = roots.map_or(Policy::Public, Policy::Roots).config();
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(config)
            .https_only()
            .enable_http1()
            .build();
        Ok(Self::over(
            Client::builder(TokioExecutor::new()).build::<_, BodyWrapper<Bytes>>(connector),
        ))
    }

    pub(super) fn over(inner: impl HttpClient) -> Self {
        Self { inner: Arc::new(inner), latest: Arc::default() }
    }

    pub(super) fn latest(&self) -> MutexGuard<'_, Latest> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl HttpClient for Transport {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let this = self.clone();
        Box::pin(async move {
            *this.latest() = Latest::default();
            let is_signed = request.method() == Method::POST;
            let mut response = this.inner.request(request).await?;
            let (status, headers) = (response.parts.status, &mut response.parts.headers);
            let retry_after = http_client::retry_after(headers);
            *this.latest() = Latest { status: Some(status), retry_after };
            // The library fails on renewal information without this header, and panics on a huge value.
            headers.insert(RETRY_AFTER, retry_after.unwrap_or(CHECK_INTERVAL).as_secs().into());
            let media_type = headers.get(CONTENT_TYPE).and_then(|it| it.to_str().ok());
            let is_problem = is_signed && media_type.is_some_and(|it| it.contains("json"));
            if status.is_success() || is_problem {
                return Ok(response);
            }
            Err(Error::Other(format!("the server returned {status}").into()))
        })
    }
}
