//! A daemon's reloadable TLS configuration, and the handshake on incoming connections.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::UnixTime;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

use super::verifier::AnyClient;
use super::{Authorities, CertificateInfo, Policy, TlsError, TlsFlags, Trust, pem};
use crate::reloadable::Reloadable;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first byte of every TLS connection: the handshake record type (RFC 8446, 5.1).
const HANDSHAKE: u8 = 22;

/// An accepted connection, plaintext or TLS.
pub type Accepted<S = TcpStream> = Either<S, TlsStream<S>>;

/// The server and client TLS configuration of a daemon. Clones share reloads.
#[derive(Clone, Debug)]
pub struct Tls(Reloadable<Configuration>);

#[derive(Debug)]
struct Configuration {
    server: Arc<ServerConfig>,
    /// The same, except that it selects HTTP/1.1 for a client that also offers HTTP/2.
    http1_server: Arc<ServerConfig>,
    client: Trust,
    certificate: Option<CertificateInfo>,
    allows_plaintext: bool,
    /// Verifies optional client certificates, after the handshake.
    clients: Option<Arc<dyn ClientCertVerifier>>,
}

/// The certificate of a client that has proven that it has the key.
#[derive(Clone, Debug)]
pub struct ClientCertificate {
    /// The certificate in DER.
    pub der: Vec<u8>,
    /// Whether it is valid now, and a trusted CA has issued it. Otherwise the client has chosen its whole content.
    pub is_trusted: bool,
}

impl Tls {
    /// Reads the files that the flags name. Returns `None` if TLS is disabled.
    pub fn load(flags: &TlsFlags) -> Result<Option<Self>, TlsError> {
        Self::read(flags, false)
    }

    /// Like [`load`](Self::load), but asks clients for an optional certificate, which
    /// [`client_certificate`](Self::client_certificate) verifies.
    pub fn load_requesting_certificates(flags: &TlsFlags) -> Result<Option<Self>, TlsError> {
        Self::read(flags, true)
    }

    fn read(flags: &TlsFlags, requests_certificates: bool) -> Result<Option<Self>, TlsError> {
        let Some((path, key_path)) = flags.own()? else { return Ok(None) };
        let unusable = |source| TlsError::Certificate { path: path.to_owned(), source };
        let (chain, key) = pem::identity(path, key_path)?;
        let certificate = chain.first().and_then(|leaf| CertificateInfo::parse(leaf));
        let authorities =
            Authorities::load(flags.ssl_ca_file.as_deref(), flags.ssl_ca_dir.as_deref())?;
        let policy = Policy::installed();
        let builder = ServerConfig::builder_with_provider(policy.provider())
            .with_safe_default_protocol_versions()
            .map_err(unusable)?;
        let clients = requests_certificates.then(|| authorities.client_verifier()).transpose()?;
        let builder = if flags.requires_client_cert() {
            builder.with_client_cert_verifier(authorities.client_verifier()?)
        } else if let Some(inner) = clients.clone() {
            builder.with_client_cert_verifier(Arc::new(AnyClient { inner }))
        } else {
            builder.with_no_client_auth()
        };
        let mut server = builder.with_single_cert(chain, key).map_err(unusable)?;
        server.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        let mut http1_server = server.clone();
        http1_server.alpn_protocols.reverse();
        Ok(Some(Self(Reloadable::new(Configuration {
            http1_server: Arc::new(http1_server),
            server: Arc::new(server),
            client: Trust::with_policy(&authorities, Some((path, key_path)), &policy)?,
            certificate,
            allows_plaintext: flags.ssl_support_downgrade,
            clients,
        }))))
    }

    /// Uses the configuration of `next` for all new connections.
    pub fn replace(&self, next: &Self) {
        self.0.set(next.0.get());
    }

    /// Returns the current configuration for outgoing connections.
    pub fn trust(&self) -> Trust {
        self.0.get().client.clone()
    }

    /// Describes the certificate in use.
    pub fn certificate(&self) -> Option<CertificateInfo> {
        self.0.get().certificate
    }

    /// Verifies the certificate that a connection's client has presented. Returns `None` if there is none, or if this
    /// configuration does not [request](Self::load_requesting_certificates) any.
    pub fn client_certificate<S>(&self, connection: &Accepted<S>) -> Option<ClientCertificate> {
        let (Either::Right(stream), current) = (connection, self.0.get()) else { return None };
        let (leaf, chain) = stream.get_ref().1.peer_certificates()?.split_first()?;
        let verified = current.clients.as_ref()?.verify_client_cert(leaf, chain, UnixTime::now());
        Some(ClientCertificate { der: leaf.to_vec(), is_trusted: verified.is_ok() })
    }

    /// Performs the handshake, or passes a plaintext connection through if that is allowed.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<Accepted> {
        self.accept_wrapped(stream, |stream| stream).await
    }

    /// Like [`accept`](Self::accept), for a server without HTTP/2.
    pub async fn accept_http1(&self, stream: TcpStream) -> io::Result<Accepted> {
        self.handshake(stream, |stream| stream, true).await
    }

    /// Like [`accept`](Self::accept), but runs TLS over the transport that `wrap` returns.
    pub async fn accept_wrapped<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: TcpStream,
        wrap: impl FnOnce(TcpStream) -> S,
    ) -> io::Result<Accepted<S>> {
        self.handshake(stream, wrap, false).await
    }

    async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: TcpStream,
        wrap: impl FnOnce(TcpStream) -> S,
        is_http1: bool,
    ) -> io::Result<Accepted<S>> {
        let current = self.0.get();
        let server = if is_http1 { &current.http1_server } else { &current.server };
        let accepted = async {
            let mut first = [0];
            let is_tls = stream.peek(&mut first).await? == 0 || first == [HANDSHAKE];
            let stream = wrap(stream);
            if is_tls {
                let acceptor = TlsAcceptor::from(Arc::clone(server));
                acceptor.accept(stream).await.map(Either::Right)
            } else if current.allows_plaintext {
                Ok(Either::Left(stream))
            } else {
                Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    "plaintext connection on a TLS port",
                ))
            }
        };
        timeout(HANDSHAKE_TIMEOUT, accepted).await.map_err(|_| io::ErrorKind::TimedOut)?
    }
}

/// Accepts a connection, with a TLS handshake if TLS is enabled.
pub async fn accept(tls: Option<&Tls>, stream: TcpStream) -> io::Result<Accepted> {
    match tls {
        Some(tls) => tls.accept(stream).await,
        None => Ok(Either::Left(stream)),
    }
}
