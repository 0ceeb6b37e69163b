//! TLS settings for servers outside the cluster.

use std::error::Error as StdError;
use std::fs;
use std::path::Path;

use http_client::tls::{AnyServer, Policy};
use protocol::tls::{Authorities, TlsError, TlsFlags};
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

pub(super) fn standard(cluster: Option<&TlsFlags>) -> Result<ClientConfig, TlsError> {
    Ok(Policy::Verifier(trusted(cluster)?.server_verifier()?).config())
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
    let policy = if is_insecure {
        Policy::Unverified(AnyServer::Unchecked)
    } else {
        let mut authorities = trusted(cluster)?;
        for file in ending("crt") {
            authorities.merge(Authorities::load(Some(file.as_path()), None)?);
        }
        Policy::Verifier(authorities.server_verifier()?)
    };
    let builder = policy.builder();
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
