//! TLS settings for servers outside the cluster.

use std::error::Error as StdError;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use protocol::tls::{Authorities, TlsError, TlsFlags};
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

pub(super) fn standard(cluster: Option<&TlsFlags>) -> Result<ClientConfig, TlsError> {
    let verifier = trusted(cluster)?.server_verifier()?;
    Ok(ClientConfig::builder()
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth())
}

/// Adds a registry's directory in Docker's layout: `*.crt` are CAs, and `*.cert` with `*.key` is a client certificate.
pub(super) fn for_registry(
    cluster: Option<&TlsFlags>,
    directory: &Path,
    is_insecure: bool,
) -> Result<ClientConfig, Box<dyn StdError>> {
    let mut files: Vec<_> =
        fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path()).collect();
    files.sort_unstable();
    let ending = |ending: &'static str| {
        files.iter().filter(move |it| it.extension().is_some_and(|it| it == ending))
    };
    let verifier: Arc<dyn ServerCertVerifier> = if is_insecure {
        Arc::new(AnyCertificate(Arc::new(ring::default_provider())))
    } else {
        let mut authorities = trusted(cluster)?;
        for file in ending("crt") {
            authorities.merge(Authorities::load(Some(file.as_path()), None)?);
        }
        authorities.server_verifier()?
    };
    let builder = ClientConfig::builder().dangerous().with_custom_certificate_verifier(verifier);
    let Some(file) = ending("cert").next() else { return Ok(builder.with_no_client_auth()) };
    let chain = CertificateDer::pem_file_iter(file)?.collect::<Result<Vec<_>, _>>()?;
    Ok(builder
        .with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(file.with_extension("key"))?)?)
}

/// Trusts the host's CAs (or the public ones if it has none) and the cluster's CAs.
fn trusted(cluster: Option<&TlsFlags>) -> Result<Authorities, TlsError> {
    let found = rustls_native_certs::load_native_certs();
    for error in found.errors {
        tracing::warn!(%error, "cannot load some of the host's trusted CA certificates");
    }
    let mut trusted = if found.certs.is_empty() {
        Authorities::load(None, None)?
    } else {
        Authorities::from_certificates(found.certs)
    };
    if let Some(flags) = cluster.filter(|it| it.ssl_ca_file.is_some() || it.ssl_ca_dir.is_some()) {
        trusted
            .merge(Authorities::load(flags.ssl_ca_file.as_deref(), flags.ssl_ca_dir.as_deref())?);
    }
    Ok(trusted)
}

/// Accepts every certificate, for health checks and insecure registries.
#[derive(Debug)]
pub(crate) struct AnyCertificate(pub(crate) Arc<CryptoProvider>);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
