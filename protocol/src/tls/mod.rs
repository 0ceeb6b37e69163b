//! TLS for incoming and outgoing connections of masters, agents and clients.

mod authorities;
mod certificate;
mod client;
mod flags;
mod pem;
mod policy;
mod server;
mod verifier;

use std::path::PathBuf;

use tokio_rustls::rustls;

pub use authorities::{Authorities, roots};
pub use certificate::CertificateInfo;
pub use client::Trust;
pub use flags::TlsFlags;
pub use policy::{CipherList, NoSupportedCipher, Policy};
pub use server::{Accepted, ClientCertificate, Tls, accept};

/// An invalid TLS configuration.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// TLS is enabled without a certificate.
    #[error("TLS requires --ssl-cert-file and --ssl-key-file")]
    Nameless,
    /// A file is unreadable or lacks the expected PEM section.
    #[error("cannot read {what} in {path}")]
    Read {
        /// The expected content.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        source: rustls::pki_types::pem::Error,
    },
    /// The certificate is unsupported or does not match its key.
    #[error("cannot use the certificate in {path}")]
    Certificate {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: rustls::Error,
    },
}

impl TlsError {
    fn unusable(path: &std::path::Path, reason: &str) -> Self {
        let reason = std::sync::Arc::new(std::io::Error::other(reason));
        Self::Certificate { path: path.to_owned(), source: rustls::OtherError(reason).into() }
    }
}
