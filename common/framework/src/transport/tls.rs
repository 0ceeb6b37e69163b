//! Client TLS, configured by the `LIBPROCESS_SSL_*` variables or with the CA of a cluster.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use http_client::tls::{AnyServer, Policy};
use protocol::tls::{Authorities, Trust};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};

use crate::env::{self, Setting};

/// The daemons' variable. Mesos's `VERIFY_SERVER_CERT=false` is only its default, and does not turn verification off.
const SKIP_VERIFY: &str = "MESOLITH_SSL_INSECURE_SKIP_VERIFY";

#[derive(Clone)]
pub struct Tls {
    /// Called for every connection, because a CA can be rotated.
    connector: Arc<dyn Fn() -> Result<TlsConnector> + Send + Sync>,
    /// Whether a failed handshake is followed by a plaintext connection.
    pub(super) allows_downgrade: bool,
}

impl From<TlsConnector> for Tls {
    fn from(connector: TlsConnector) -> Self {
        Self { connector: Arc::new(move || Ok(connector.clone())), allows_downgrade: false }
    }
}

impl Tls {
    /// Trusts only the certificates in the PEM text `ca`, or else the public CAs. `own` is a client certificate and its key.
    pub fn trusting(ca: Option<Setting>, own: Option<(PathBuf, PathBuf)>) -> Result<Self> {
        let own =
            text("CERT_FILE").map(PathBuf::from).zip(text("KEY_FILE").map(PathBuf::from)).or(own);
        let connector = move || -> Result<TlsConnector> {
            let authorities = match &ca {
                Some(ca) => {
                    let all: Vec<_> =
                        CertificateDer::pem_slice_iter(ca.read()?.as_bytes()).flatten().collect();
                    ensure!(!all.is_empty(), "the CA has no valid certificate in PEM");
                    Authorities::from_certificates(all)
                }
                None => Authorities::load(None, None)?,
            };
            let own = own.as_ref().map(|(certificate, key)| (&**certificate, &**key));
            Ok(Trust::new(&authorities, own)?.connector)
        };
        connector()?;
        Ok(Self { connector: Arc::new(connector), allows_downgrade: false })
    }

    pub(crate) fn is_enabled() -> Result<bool> {
        flag("ENABLED")
    }

    /// Returns whether the `LIBPROCESS_SSL_*` variables decide which servers are trusted.
    pub(crate) fn has_own_trust() -> Result<bool> {
        let has_ca = text("CA_FILE").or_else(|| text("CA_DIR")).is_some();
        Ok(flag("ENABLED")? && (has_ca || env::flag(SKIP_VERIFY)?))
    }

    /// Returns `None` unless `LIBPROCESS_SSL_ENABLED` is true.
    pub fn from_env() -> Result<Option<Self>> {
        if !flag("ENABLED")? {
            return Ok(None);
        }
        let config = if env::flag(SKIP_VERIFY)? {
            tracing::warn!("server certificates are not verified, because {SKIP_VERIFY} is set");
            Policy::Unverified(AnyServer::WithItsKey).builder()
        } else {
            Policy::Roots(roots()?).builder()
        };
        let config = match (text("CERT_FILE"), text("KEY_FILE")) {
            (None, None) => config.with_no_client_auth(),
            (Some(certificate), Some(key)) => {
                let chain = CertificateDer::pem_file_iter(&certificate)
                    .and_then(Iterator::collect)
                    .with_context(|| format!("cannot read the certificate {certificate}"))?;
                let key = PrivateKeyDer::from_pem_file(&key)
                    .with_context(|| format!("cannot read the private key {key}"))?;
                config
                    .with_client_auth_cert(chain, key)
                    .with_context(|| format!("cannot use the certificate {certificate}"))?
            }
            _ => bail!("LIBPROCESS_SSL_CERT_FILE and LIBPROCESS_SSL_KEY_FILE must be set together"),
        };
        let connector = TlsConnector::from(Arc::new(config));
        Ok(Some(Self { allows_downgrade: flag("SUPPORT_DOWNGRADE")?, ..Self::from(connector) }))
    }

    pub(super) async fn connect(
        &self,
        address: &str,
        stream: TcpStream,
    ) -> Result<TlsStream<TcpStream>> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())?;
        let connector = (self.connector)()?;
        connector.connect(name, stream).await.context("TLS handshake failed")
    }
}

fn flag(name: &str) -> Result<bool> {
    env::flag(&variable(name, |it| env::text(it).is_some()))
}

fn text(name: &str) -> Option<String> {
    env::text(&variable(name, |it| env::text(it).is_some()))
}

/// Returns a setting's variable. The deprecated `SSL_` prefix applies only with `SSL_ENABLED`, because OpenSSL uses
/// `SSL_CERT_FILE` for the host's CA bundle.
fn variable(name: &str, is_set: impl Fn(&str) -> bool) -> String {
    let current = format!("LIBPROCESS_SSL_{name}");
    if !is_set(&current) && is_set("SSL_ENABLED") { format!("SSL_{name}") } else { current }
}

fn roots() -> Result<Vec<CertificateDer<'static>>> {
    let found = match (text("CA_FILE"), text("CA_DIR")) {
        (None, None) => rustls_native_certs::load_native_certs(),
        (file, directory) => rustls_native_certs::load_certs_from_paths(
            file.as_deref().map(Path::new),
            directory.as_deref().map(Path::new),
        ),
    };
    let cause = found.errors.first().map_or("none found".to_owned(), ToString::to_string);
    ensure!(
        !found.certs.is_empty(),
        "cannot load CA certificates: {cause}; check LIBPROCESS_SSL_CA_FILE"
    );
    Ok(found.certs)
}

#[cfg(test)]
mod tests {
    use super::variable;

    #[test]
    fn the_deprecated_prefix_is_a_fallback() {
        assert_eq!(variable("CERT_FILE", |it| it.starts_with("SSL_")), "SSL_CERT_FILE");
        assert_eq!(variable("CERT_FILE", |_| true), "LIBPROCESS_SSL_CERT_FILE");
        assert_eq!(variable("CERT_FILE", |it| it == "SSL_CERT_FILE"), "LIBPROCESS_SSL_CERT_FILE");
    }
}
