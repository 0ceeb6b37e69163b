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
    let key = read_text(key_path).map_err(pem::Error::Io);
    let key = key
        .and_then(|text| {
            PrivateKeyDer::from_pem_slice(&text).map_err(|error| explain(&text, error))
        })
        .map_err(|source| TlsError::Read {
            what: "a private key",
            path: key_path.to_owned(),
            source,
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
    read_text(path).map_err(|error| read_error(path, pem::Error::Io(error)))
}

/// Reads a PEM file. The text around its sections may have any encoding.
fn read_text(path: &Path) -> std::io::Result<Vec<u8>> {
    Ok(text_file::decode_lossy(&std::fs::read(path)?).0.into_bytes())
}

/// Reads all certificates in a file, which must contain at least one.
pub(super) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let failed = |source| read_error(path, source);
    let text = read(path)?;
    let found = CertificateDer::pem_slice_iter(&text);
    let found: Vec<_> = found.collect::<Result<_, _>>().map_err(failed)?;
    if found.is_empty() { Err(failed(explain(&text, pem::Error::NoItemsFound))) } else { Ok(found) }
}

/// Replaces a parser's error if the file is in a recognizable format that is not supported.
fn explain(text: &[u8], error: pem::Error) -> pem::Error {
    // A DER file starts with a SEQUENCE and is not text.
    let is_der = text.first() == Some(&0x30)
        && String::from_utf8_lossy(text).contains(char::REPLACEMENT_CHARACTER);
    let reason = if is_der {
        "the file is in DER or PKCS#12 format; convert it to PEM with openssl"
    } else if String::from_utf8_lossy(text).contains("ENCRYPTED") {
        "the key is encrypted; remove its passphrase with `openssl pkey`"
    } else {
        return error;
    };
    pem::Error::Io(std::io::Error::new(std::io::ErrorKind::InvalidData, reason))
}

pub(super) fn read_error(path: &Path, source: pem::Error) -> TlsError {
    TlsError::Read { what: "a certificate", path: path.to_owned(), source }
}

#[cfg(test)]
mod tests {
    use std::error::Error;

    use super::*;

    #[test]
    fn unsupported_file_formats_are_named() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        let legacy = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\
                      DEK-Info: AES-128-CBC,00\n\nAAAA\n-----END RSA PRIVATE KEY-----\n";
        for (content, expected) in [
            (&b"-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n"[..], "encrypted"),
            (legacy.as_bytes(), "encrypted"),
            (&[0x30, 0x82, 0x01, 0xff], "DER"),
        ] {
            std::fs::write(&file, content).expect("written");
            let error = identity(file.path(), file.path()).expect_err(expected);
            assert!(error.source().is_some_and(|it| it.to_string().contains(expected)), "{error:?}");
        }
        let error = certificates(file.path()).expect_err("DER");
        assert!(error.source().is_some_and(|it| it.to_string().contains("DER")), "{error:?}");
    }
}
