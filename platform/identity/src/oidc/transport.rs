//! The HTTP client that reaches the provider, with limits on time and size.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use openidconnect::{AsyncHttpClient, HttpRequest, HttpResponse};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};

/// The timeout of one request. A sign-in needs four, and must finish before its client gives up.
const TIMEOUT: Duration = Duration::from_secs(6);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// An HTTP client that follows no redirect.
#[derive(Debug)]
pub(super) struct Transport(reqwest::Client);

/// Why a request to the provider failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum TransportError {
    #[error(transparent)]
    Http(#[from] reqwest::Error),
    #[error(transparent)]
    Tls(#[from] tokio_rustls::rustls::Error),
    #[error("the response exceeds {RESPONSE_BYTES_MAX} bytes")]
    TooLarge,
    #[error("the CA has no certificate in PEM")]
    NoAuthority,
}

impl Transport {
    /// Trusts `ca`, or else the public CAs and those of the host.
    pub(super) fn new(ca: Option<&str>) -> Result<Self, TransportError> {
        let mut roots = RootCertStore::empty();
        if let Some(ca) = ca {
            roots
                .add_parsable_certificates(CertificateDer::pem_slice_iter(ca.as_bytes()).flatten());
        } else {
            roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        if roots.is_empty() {
            return Err(TransportError::NoAuthority);
        }
        let config =
            ClientConfig::builder_with_provider(Arc::new(crypto::ring::default_provider()))
                .with_safe_default_protocol_versions()?
                .with_root_certificates(roots)
                .with_no_client_auth();
        let builder = reqwest::Client::builder()
            .tls_backend_preconfigured(config)
            .redirect(reqwest::redirect::Policy::none())
            .user_agent(concat!("mesolith/", env!("CARGO_PKG_VERSION")))
            .timeout(TIMEOUT);
        Ok(Self(builder.build()?))
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, TransportError> {
        let mut received = self.0.execute(request.try_into()?).await?;
        let mut response = HttpResponse::new(Vec::new());
        *response.status_mut() = received.status();
        *response.headers_mut() = received.headers().clone();
        while let Some(chunk) = received.chunk().await? {
            if response.body().len() + chunk.len() > RESPONSE_BYTES_MAX {
                return Err(TransportError::TooLarge);
            }
            response.body_mut().extend_from_slice(&chunk);
        }
        Ok(response)
    }
}

impl<'c> AsyncHttpClient<'c> for Transport {
    type Error = TransportError;
    type Future = Pin<Box<dyn Future<Output = Result<HttpResponse, TransportError>> + Send + 'c>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(self.send(request))
    }
}
