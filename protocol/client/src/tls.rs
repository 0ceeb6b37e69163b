//! The policies by which a TLS client accepts a server.

use std::sync::Arc;

use tokio_rustls::rustls::client::WantsClientCert;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms, ring};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::{
    ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

/// Returns the cryptography of all TLS connections.
#[expect(deprecated, reason = "a post-quantum key exchange needs a second cryptography stack")]
pub fn provider() -> CryptoProvider {
    ring::default_provider()
}

/// The servers that a client accepts.
#[derive(Debug)]
pub enum Policy {
    /// Servers with a certificate from a public CA or a CA of this host. Applying it reads files.
    Public,
    /// Servers with a certificate from one of these CAs.
    Roots(Vec<CertificateDer<'static>>),
    /// Servers that this verifier accepts.
    Verifier(Arc<dyn ServerCertVerifier>),
    /// All servers.
    Unverified(AnyServer),
}

impl Policy {
    /// Starts a configuration, to which the caller adds its own certificate or none.
    #[expect(clippy::missing_panics_doc, reason = "it does not depend on the input")]
    pub fn builder(self) -> ConfigBuilder<ClientConfig, WantsClientCert> {
        let builder = ClientConfig::builder_with_provider(provider().into())
            .with_safe_default_protocol_versions()
            .expect("ring has cipher suites for the default versions");
        let mut roots = RootCertStore::empty();
        let certificates = match self {
            Self::Public => {
                roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
                rustls_native_certs::load_native_certs().certs
            }
            Self::Roots(certificates) => certificates,
            Self::Verifier(verifier) => {
                return builder.dangerous().with_custom_certificate_verifier(verifier);
            }
            Self::Unverified(any) => return Self::Verifier(Arc::new(any)).builder(),
        };
        roots.add_parsable_certificates(certificates);
        builder.with_root_certificates(roots)
    }

    /// Returns the configuration of a client without a certificate.
    pub fn config(self) -> ClientConfig {
        self.builder().with_no_client_auth()
    }
}

/// A verifier that accepts every certificate.
#[derive(Clone, Copy, Debug)]
pub enum AnyServer {
    /// The server must hold the certificate's private key.
    WithItsKey,
    /// The certificate is not parsed, so that X.509 v1 and short keys pass too.
    Unchecked,
}

fn algorithms() -> WebPkiSupportedAlgorithms {
    provider().signature_verification_algorithms
}

macro_rules! verify_signatures {
    ($($method:ident),*) => {
        $(fn $method(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            match self {
                Self::WithItsKey => crypto::$method(message, certificate, signature, &algorithms()),
                Self::Unchecked => Ok(HandshakeSignatureValid::assertion()),
            }
        })*
    };
}

impl ServerCertVerifier for AnyServer {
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

    verify_signatures!(verify_tls12_signature, verify_tls13_signature);

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}
