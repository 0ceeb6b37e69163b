//! TLS for outgoing connections.

use std::io;
use std::path::Path;
use std::sync::Arc;

use http_client::tls::AnyServer;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tonic::transport::{self, ClientTlsConfig, Endpoint, Identity};

use super::{Authorities, Policy, TlsError, pem};

/// A client's TLS configuration: trusted CAs and an optional client certificate.
#[derive(Clone)]
pub struct Trust {
    /// Connector for HTTP/1.1.
    pub connector: TlsConnector,
    http2: TlsConnector,
    verifier: Arc<dyn ServerCertVerifier>,
    grpc: ClientTlsConfig,
}

impl std::fmt::Debug for Trust {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Trust").finish_non_exhaustive()
    }
}

impl Trust {
    /// Trusts the CAs in `ca_file`, or the default CAs. `own` is a client certificate and its key.
    pub fn load(ca_file: Option<&Path>, own: Option<(&Path, &Path)>) -> Result<Self, TlsError> {
        Self::new(&Authorities::load(ca_file, None)?, own)
    }

    /// Trusts `authorities`. `own` is a client certificate and its key.
    pub fn new(authorities: &Authorities, own: Option<(&Path, &Path)>) -> Result<Self, TlsError> {
        Self::with_policy(authorities, own, &Policy::default())
    }

    pub(super) fn with_policy(
        authorities: &Authorities,
        own: Option<(&Path, &Path)>,
        policy: &Policy,
    ) -> Result<Self, TlsError> {
        let path = own.map_or(Path::new(""), |(path, _)| path);
        let unusable = |source| TlsError::Certificate { path: path.to_owned(), source };
        let mut verifier = authorities.server_verifier()?;
        if policy.skips_server_verification {
            verifier = Arc::new(AnyServer::WithItsKey);
        }
        let builder = ClientConfig::builder_with_provider(policy.provider())
            .with_safe_default_protocol_versions()
            .map_err(unusable)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::clone(&verifier));
        let mut grpc = ClientTlsConfig::new();
        let mut config = match own {
            None => builder.with_no_client_auth(),
            Some((path, key_path)) => {
                let (chain, key) = pem::identity(path, key_path)?;
                grpc = grpc.identity(Identity::from_pem(pem::read(path)?, pem::read(key_path)?));
                builder.with_client_auth_cert(chain, key).map_err(unusable)?
            }
        };
        let connector = Arc::new(config.clone()).into();
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Self { connector, http2: Arc::new(config).into(), verifier, grpc })
    }

    pub(crate) fn configure(
        &self,
        endpoint: Endpoint,
        host: &str,
    ) -> Result<Endpoint, transport::Error> {
        endpoint.tls_config_with_verifier(
            self.grpc.clone().domain_name(host),
            Arc::clone(&self.verifier),
        )
    }

    pub(crate) async fn connect_http2(
        &self,
        address: &str,
        host: &str,
    ) -> io::Result<TlsStream<TcpStream>> {
        http_client::connect_tls(address, Some(host), &self.http2).await
    }
}
