//! Certificate verification that also accepts a directly trusted CA certificate as the leaf.
//!
//! `openssl req -x509` marks a self-signed certificate as a CA, which webpki rejects as a leaf.
//! OpenSSL accepts it if it is in the trust store. Validity period, server name and handshake
//! signature are still checked.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{WebPkiServerVerifier, verify_server_name};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
};

use super::CertificateInfo;

#[derive(Debug)]
pub(super) struct Verifier<V: ?Sized> {
    pub(super) inner: Arc<V>,
    pub(super) trusted: Vec<CertificateDer<'static>>,
}

impl<V: ?Sized> Verifier<V> {
    /// Overrides `error` if its only cause is that a trusted, current certificate is a CA.
    fn allow_trusted_ca(
        &self,
        error: Error,
        leaf: &CertificateDer<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        // rustls has no variant for this webpki error.
        let is_ca = matches!(&error, Error::InvalidCertificate(CertificateError::Other(cause))
            if cause.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity));
        if !is_ca {
            return Err(error);
        }
        if !self.trusted.iter().any(|trusted| trusted.as_ref() == leaf.as_ref()) {
            return Err(CertificateError::UnknownIssuer.into());
        }
        let info = CertificateInfo::parse(leaf).ok_or(CertificateError::BadEncoding)?;
        let now = UNIX_EPOCH + Duration::from_secs(now.as_secs());
        if (info.not_before..=info.not_after).contains(&now) {
            Ok(())
        } else {
            Err(CertificateError::Expired.into())
        }
    }
}

/// Delegates the methods that both verifier traits have.
macro_rules! delegate_signatures {
    ($($method:ident),*) => {
        $(fn $method(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.inner.$method(message, certificate, signature)
        })*

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.inner.supported_verify_schemes()
        }
    };
}

impl ServerCertVerifier for Verifier<WebPkiServerVerifier> {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.inner.verify_server_cert(leaf, intermediates, name, ocsp, now).or_else(|error| {
            self.allow_trusted_ca(error, leaf, now)?;
            verify_server_name(&ParsedCertificate::try_from(leaf)?, name)?;
            Ok(ServerCertVerified::assertion())
        })
    }

    delegate_signatures!(verify_tls12_signature, verify_tls13_signature);
}

impl ClientCertVerifier for Verifier<dyn ClientCertVerifier> {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.inner.verify_client_cert(leaf, intermediates, now).or_else(|error| {
            self.allow_trusted_ca(error, leaf, now).map(|()| ClientCertVerified::assertion())
        })
    }

    delegate_signatures!(verify_tls12_signature, verify_tls13_signature);
}

/// Asks for a client certificate, and completes the handshake with any certificate or none. The handshake signature is
/// still checked, so a client has the key of the certificate that it presents.
#[derive(Debug)]
pub(super) struct AnyClient {
    pub(super) inner: Arc<dyn ClientCertVerifier>,
}

impl ClientCertVerifier for AnyClient {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    delegate_signatures!(verify_tls12_signature, verify_tls13_signature);
}
