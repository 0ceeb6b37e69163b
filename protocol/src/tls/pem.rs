//! Reads certificates and private keys from PEM files.

use std::path::Path;

use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::{self, PemObject};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::{CertificateInfo, TlsError};
use crate::text_file;

/// Reads a certificate chain and its key, and explains how to replace unsupported ones.
pub(super) fn identity(
    path: &Path,
    key_path: &Path,
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), TlsError> {
    let key = text_file::read_bytes(key_path).map_err(pem::Error::Io);
    let key = key.and_then(|text| PrivateKeyDer::from_pem_slice(&text)).map_err(|source| {
        TlsError::Read { what: "a private key", path: key_path.to_owned(), source }
    })?;
    let chain = certificates(path)?;
    if CertificateInfo::parse(&chain[0]).is_some_and(|info| info.is_version_1) {
        let reason = "X.509 v1 is not supported; reissue it with a subjectAltName extension";
        return Err(TlsError::unusable(path, reason));
    }
    if ring::sign::any_supported_type(&key).is_err() {
        let reason = "unsupported key type; reissue it with an RSA (2048 to 4096 bits), \
                      ECDSA P-256, ECDSA P-384 or Ed25519 key";
        return Err(TlsError::unusable(path, reason));
    }
    Ok((chain, key))
}

pub(super) fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    text_file::read_bytes(path).map_err(|error| read_error(path, pem::Error::Io(error)))
}

/// Reads all certificates in a file, which must contain at least one.
pub(super) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let failed = |source| read_error(path, source);
    let text = read(path)?;
    let found = CertificateDer::pem_slice_iter(&text);
    let found: Vec<_> = found.collect::<Result<_, _>>().map_err(failed)?;
    if found.is_empty() { Err(failed(pem::Error::NoItemsFound)) } else { Ok(found) }
}

pub(super) fn read_error(path: &Path, source: pem::Error) -> TlsError {
    TlsError::Read { what: "a certificate", path: path.to_owned(), source }
}
