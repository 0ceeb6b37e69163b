//! The HTTP client for downloads and image pulls, with its trusted CAs and proxy settings.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::header::{HeaderValue, PROXY_AUTHORIZATION, USER_AGENT};
use http::{Request, Response, Uri};
use http_body_util::Empty;
use hyper::body::Incoming;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::client::legacy::{self, Client};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::{TokioExecutor, TokioIo};
use protocol::tls::{Authorities, TlsError, TlsFlags};
use tokio::net::TcpStream;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tower::Service;

/// Asks servers outside the cluster.
#[derive(Debug, Clone)]
pub struct HttpClient {
    client: Client<HttpsConnector<Way>, Empty<Bytes>>,
    proxies: Arc<Matcher>,
    /// How long a server may say nothing.
    pub stall_timeout: Duration,
}

impl HttpClient {
    /// Proxies are those that the environment names, as for curl.
    pub fn new(cluster: Option<&TlsFlags>, stall_timeout: Duration) -> Result<Self, TlsError> {
        Ok(Self::through(Matcher::from_env(), trusted(cluster)?, stall_timeout))
    }

    fn through(
        proxies: Matcher,
        trusted: Arc<dyn ServerCertVerifier>,
        stall_timeout: Duration,
    ) -> Self {
        let tls = ClientConfig::builder()
            .dangerous()
            .with_custom_certificate_verifier(trusted)
            .with_no_client_auth();
        let (proxies, mut direct) = (Arc::new(proxies), HttpConnector::new());
        direct.enforce_http(false);
        let way = Way { direct, proxies: Arc::clone(&proxies) };
        let connector = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http();
        let connector = connector.enable_http1().wrap_connector(way);
        let client = Client::builder(TokioExecutor::new()).build(connector);
        Self { client, proxies, stall_timeout }
    }

    pub async fn ask(
        &self,
        mut request: Request<Empty<Bytes>>,
    ) -> Result<Response<Incoming>, legacy::Error> {
        // Firewalls before some servers let nobody through who has no name.
        let name = HeaderValue::from_static(concat!("mesolith/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().insert(USER_AGENT, name);
        // In a tunnel, only who made it has to say who it is.
        if request.uri().scheme_str() == Some("http")
            && let Some(proxy) = self.proxies.intercept(request.uri())
            && let Some(login) = proxy.basic_auth()
        {
            request.headers_mut().insert(PROXY_AUTHORIZATION, login.clone());
        }
        self.client.request(request).await
    }
}

/// Trusts the host's CAs (or the public ones if it has none) and the cluster's CAs.
fn trusted(cluster: Option<&TlsFlags>) -> Result<Arc<dyn ServerCertVerifier>, TlsError> {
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
    trusted.server_verifier()
}

/// Connects to servers, or to the proxies before them.
#[derive(Debug, Clone)]
struct Way {
    direct: HttpConnector,
    proxies: Arc<Matcher>,
}

impl Service<Uri> for Way {
    type Response = Hop;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = BoxFuture<'static, Result<Hop, Self::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.direct.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, server: Uri) -> Self::Future {
        let (mut direct, proxy) = (self.direct.clone(), self.proxies.intercept(&server));
        async move {
            let is_plain = server.scheme_str() == Some("http");
            let stream = match &proxy {
                None => direct.call(server).await?,
                Some(proxy) if is_plain => direct.call(proxy.uri().clone()).await?,
                Some(proxy) => {
                    let tunnel = Tunnel::new(proxy.uri().clone(), direct);
                    let mut tunnel = match proxy.basic_auth() {
                        Some(login) => tunnel.with_auth(login.clone()),
                        None => tunnel,
                    };
                    tunnel.call(server).await?
                }
            };
            Ok(Hop { stream, is_told_all: is_plain && proxy.is_some() })
        }
        .boxed()
    }
}

/// A connection to a server, or to a proxy that is told whole addresses.
#[derive(Debug)]
struct Hop {
    stream: TokioIo<TcpStream>,
    is_told_all: bool,
}

impl Connection for Hop {
    fn connected(&self) -> Connected {
        self.stream.connected().proxy(self.is_told_all)
    }
}

impl Read for Hop {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl Write for Hop {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use protocol::tls::{self, Tls};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    const STALL_TIMEOUT: Duration = Duration::from_secs(60);

    fn get(address: &str) -> Request<Empty<Bytes>> {
        Request::get(address).body(Empty::new()).expect("a request")
    }

    #[tokio::test]
    async fn the_operators_own_authority_is_believed() {
        let files = tempfile::tempdir().expect("a temporary directory");
        let (certificate, key) = (files.path().join("certificate"), files.path().join("key"));
        let made = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]);
        let made = made.expect("a certificate");
        std::fs::write(&certificate, made.cert.pem()).expect("written");
        std::fs::write(&key, made.signing_key.serialize_pem()).expect("written");
        let flags = TlsFlags {
            ssl_cert_file: Some(certificate.clone()),
            ssl_key_file: Some(key),
            ..TlsFlags::default()
        };
        let tls = Tls::load(&flags).expect("TLS");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("an address").port();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let Ok(mut stream) = tls::accept(tls.as_ref(), stream).await else { continue };
                let _ = stream.read(&mut [0; 1024]).await;
                let _ = stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await;
            }
        });
        for (ca_file, is_believed) in [(Some(&*certificate), true), (None, false)] {
            let cluster = TlsFlags { ssl_ca_file: ca_file.map(Into::into), ..TlsFlags::default() };
            let trusted = trusted(Some(&cluster)).expect("certificates");
            let web = HttpClient::through(Matcher::builder().build(), trusted, STALL_TIMEOUT);
            let answer = web.ask(get(&format!("https://localhost:{port}/"))).await;
            assert_eq!(answer.is_ok(), is_believed, "{answer:?}");
        }
    }

    #[tokio::test]
    async fn proxies_are_told_where_it_goes_and_who_asks() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let proxy = format!("http://me:secret@{}", listener.local_addr().expect("an address"));
        let proxies = Matcher::builder().all(proxy).no("near.example").build();
        let web = HttpClient::through(proxies, trusted(None).expect("certificates"), STALL_TIMEOUT);
        for (address, expected) in [
            ("http://far.example/a", "GET http://far.example/a HTTP/1.1"),
            ("https://far.example/a", "CONNECT far.example:443 HTTP/1.1"),
        ] {
            let hear = async {
                let (mut stream, _) = listener.accept().await.expect("a connection");
                let mut heard = [0; 1024];
                let size = stream.read(&mut heard).await.expect("a request");
                String::from_utf8_lossy(&heard[..size]).to_lowercase()
            };
            let (answer, heard) = tokio::join!(web.ask(get(address)), hear);
            assert!(answer.is_err(), "nobody answered");
            assert!(heard.starts_with(&expected.to_lowercase()), "{heard}");
            assert!(heard.contains("proxy-authorization: basic "), "{heard}");
        }
        assert!(web.proxies.intercept(&Uri::from_static("http://near.example/a")).is_none());
    }
}
