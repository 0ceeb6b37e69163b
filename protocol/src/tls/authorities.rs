//! The set of trusted certificates, loaded from files, directories or the public CA list.

use std::env;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::Error as PemError;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;

use super::verifier::Verifier;
use super::{TlsError, pem};

/// Trusted CAs and directly trusted certificates.
#[derive(Clone, Debug)]
pub struct Authorities {
    roots: RootCertStore,
    certificates: Vec<CertificateDer<'static>>,
    /// The path that errors name.
    source: PathBuf,
}

impl Authorities {
    /// Loads a CA file and a CA directory. With neither, trusts the public CAs and the locations in
    /// OpenSSL's `SSL_CERT_FILE` and `SSL_CERT_DIR`.
    pub fn load(file: Option<&Path>, directory: Option<&Path>) -> Result<Self, TlsError> {
        let source = file.or(directory).map_or_default(Path::to_owned);
        let mut trusted = Self { roots: RootCertStore::empty(), certificates: Vec::new(), source };
        if let Some(file) = file {
            trusted.roots = roots(Some(file))?;
            trusted.certificates = pem::certificates(file)?;
        }
        if let Some(directory) = directory {
            trusted.add(read_directory(directory)?);
        }
        if file.or(directory).is_none() {
            trusted.add_public();
            // Like OpenSSL, skip default locations that cannot be read.
            let file = env::var_os("SSL_CERT_FILE").unwrap_or_default();
            trusted.add(pem::certificates(Path::new(&file)).unwrap_or_default());
            for directory in env::split_paths(&env::var_os("SSL_CERT_DIR").unwrap_or_default()) {
                trusted.add(read_directory(&directory).unwrap_or_default());
            }
        }
        Ok(trusted)
    }

    /// Trusts exactly these certificates.
    pub fn from_certificates(certificates: Vec<CertificateDer<'static>>) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        Self { roots, certificates, source: PathBuf::new() }
    }

    /// Also trusts everything that `other` trusts.
    pub fn merge(&mut self, other: Self) {
        self.roots.extend(other.roots.roots);
        self.certificates.extend(other.certificates);
    }

    fn add(&mut self, certificates: Vec<CertificateDer<'static>>) {
        self.merge(Self::from_certificates(certificates));
    }

    fn add_public(&mut self) {
        self.roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
    }

    /// Creates a verifier of server certificates. Fails if nothing is trusted.
    pub fn server_verifier(&self) -> Result<Arc<dyn ServerCertVerifier>, TlsError> {
        let (roots, provider) = (self.roots.clone().into(), http_client::tls::provider().into());
        let inner = WebPkiServerVerifier::builder_with_provider(roots, provider).build();
        let inner = inner.map_err(|error| TlsError::unusable(&self.source, &error.to_string()))?;
        Ok(Arc::new(Verifier { inner, trusted: self.certificates.clone() }))
    }

    pub(super) fn client_verifier(&self) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
        let (roots, provider) = (self.roots.clone().into(), http_client::tls::provider().into());
        let inner = WebPkiClientVerifier::builder_with_provider(roots, provider).build();
        let inner = inner.map_err(|error| TlsError::unusable(&self.source, &error.to_string()))?;
        Ok(Arc::new(Verifier { inner, trusted: self.certificates.clone() }))
    }
}

/// Reads the certificates in a directory, skipping other files such as CRLs.
fn read_directory(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let entries = path.read_dir().map_err(|error| pem::read_error(path, PemError::Io(error)))?;
    let files = entries.flatten().map(|entry| entry.path()).filter(|file| file.is_file());
    Ok(files.flat_map(|file| pem::certificates(&file).unwrap_or_default()).collect())
}

/// Loads the CAs in `ca_file`, or the public CAs if there is no file.
pub fn roots(ca_file: Option<&Path>) -> Result<RootCertStore, TlsError> {
    let Some(path) = ca_file else {
        return Ok(webpki_roots::TLS_SERVER_ROOTS.iter().cloned().collect());
    };
    let mut roots = RootCertStore::empty();
    for certificate in pem::certificates(path)? {
        let added = roots.add(certificate);
        added.map_err(|source| TlsError::Certificate { path: path.to_owned(), source })?;
    }
    Ok(roots)
}
