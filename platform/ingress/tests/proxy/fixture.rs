//! A proxy, instances that describe the requests that they receive, and clients.

use std::convert::Infallible;
use std::fmt::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use h2::RecvStream;
use h2::client::{ResponseFuture, SendRequest};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use ingress::certificates::{self, Pair};
use ingress::config::{Certificate, Config, Endpoint, Entry, Route, Service, Settings};
use ingress::proxy::{Limits, Proxy, listen};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

pub(crate) const HOST: &str = "shop.test";
/// Bounds every wait.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

pub(crate) struct Fixture {
    pub(crate) proxy: Proxy,
    pub(crate) http: SocketAddr,
    pub(crate) https: SocketAddr,
    authority: Pair,
    pub(crate) config: Config,
}

/// Returns a route of [`HOST`] that allows plain HTTP.
pub(crate) fn route(endpoints: &[&Endpoint]) -> Route {
    let endpoints = endpoints.iter().copied().cloned().collect();
    Route { host: HOST.into(), allows_http: true, endpoints, ..Route::default() }
}

impl Fixture {
    pub(crate) async fn new(routes: Vec<Route>, limits: Limits) -> Self {
        let listeners = [(); 2].map(|()| listen((Ipv4Addr::LOCALHOST, 0).into()).expect("a port"));
        let [http, https] = listeners.each_ref().map(|it| it.local_addr().expect("an address"));
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_secs();
        let authority = certificates::create_authority("test", now).expect("a CA");
        let Pair { chain, key } = certificates::sign(&authority, HOST, now).expect("a certificate");
        let certificate = Entry::Certificate(Certificate { host: HOST.into(), chain, key });
        let settings = Settings { http_port: 80, https_port: 443, ..Settings::default() };
        let entries = [("certificate", certificate), ("settings", Entry::Settings(settings))];
        let config = entries.map(|(key, it)| (key.to_owned(), Arc::new(it))).into();
        let proxy = Proxy::start(listeners.map(Some), 1, limits).expect("a proxy");
        let mut fixture = Self { proxy, http, https, authority, config };
        fixture.set_routes(routes).await;
        fixture
    }

    pub(crate) async fn set_routes(&mut self, routes: Vec<Route>) {
        let service = Entry::Service(Service::new("/shop".into(), routes));
        self.config.insert("service".into(), service.into());
        self.proxy.configure(&Arc::new(self.config.clone()));
        self.proxy.activity().await.expect("a worker");
    }

    pub(crate) async fn set_settings(&mut self, settings: Settings) {
        self.config.insert("settings".into(), Entry::Settings(settings).into());
        self.proxy.configure(&Arc::new(self.config.clone()));
        self.proxy.activity().await.expect("a worker");
    }

    /// Opens a plain connection, and sends bytes.
    pub(crate) async fn send(&self, text: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.http).await.expect("a connection");
        stream.write_all(text.as_bytes()).await.expect("sent");
        stream
    }

    /// Returns the whole response to a GET with further header lines.
    pub(crate) async fn get(&self, path: &str, headers: &str) -> String {
        let head =
            format!("GET {path} HTTP/1.1\r\nhost: {HOST}\r\nconnection: close\r\n{headers}\r\n");
        rest(&mut self.send(&head).await).await
    }

    /// Connects with TLS, and verifies the certificate.
    pub(crate) async fn tls(&self, protocol: &str) -> TlsStream<TcpStream> {
        self.secure(TcpStream::connect(self.https).await.expect("a connection"), protocol).await
    }

    pub(crate) async fn secure(&self, socket: TcpStream, protocol: &str) -> TlsStream<TcpStream> {
        let mut roots = RootCertStore::empty();
        let root = CertificateDer::from_pem_slice(self.authority.chain.as_bytes()).expect("PEM");
        roots.add(root).expect("a root");
        let config = ClientConfig::builder_with_provider(http_client::tls::provider().into());
        let config = config.with_safe_default_protocol_versions().expect("versions");
        let mut config = config.with_root_certificates(roots).with_no_client_auth();
        config.alpn_protocols = vec![protocol.into()];
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
        connector.connect(HOST.try_into().expect("a name"), socket).await.expect("a handshake")
    }
}

/// Opens the port of an instance that the test plays by hand.
pub(crate) async fn raw_instance(name: &str) -> (Endpoint, TcpListener) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a port");
    let address = listener.local_addr().expect("an address");
    (Endpoint { instance: name.into(), address, is_canary: false }, listener)
}

/// Starts an instance that responds with its name, an id of the connection and the request, and to gRPC with a trailer.
/// The client's port would be no id, because the kernel uses one port for several destinations, and again after a close.
pub(crate) async fn instance(name: &'static str) -> Endpoint {
    let (endpoint, listener) = raw_instance(name).await;
    tokio::spawn(async move {
        let mut accepted = 0;
        while let Ok((socket, _)) = listener.accept().await {
            accepted += 1;
            let service = service_fn(move |request: Request<Incoming>| async move {
                let (parts, body) = request.into_parts();
                let mut text = format!("instance={name}\npeer={name}/{accepted}\n");
                let _ = writeln!(text, "{} {:?}", parts.uri, parts.version);
                for (name, value) in &parts.headers {
                    let _ = writeln!(text, "{name}: {}", value.to_str().unwrap_or_default());
                }
                let body = body.collect().await.map(http_body_util::Collected::to_bytes);
                text += &String::from_utf8_lossy(&body.unwrap_or_default());
                let status = (HeaderName::from_static("grpc-status"), HeaderValue::from(0));
                let trailers =
                    parts.headers.contains_key("te").then(|| Ok(HeaderMap::from_iter([status])));
                let body = Full::new(Bytes::from(text + "\nend")).with_trailers(async { trailers });
                Ok::<_, Infallible>(Response::new(body))
            });
            tokio::spawn(async move {
                let server = auto::Builder::new(TokioExecutor::new());
                let _ = server.serve_connection(TokioIo::new(socket), service).await;
            });
        }
    });
    endpoint
}

/// Opens an HTTP/2 connection without TLS.
pub(crate) async fn http2(address: SocketAddr) -> SendRequest<Bytes> {
    let socket = TcpStream::connect(address).await.expect("a connection");
    socket.set_nodelay(true).expect("an option");
    let (sender, connection) = h2::client::handshake(socket).await.expect("a handshake");
    tokio::spawn(connection);
    sender
}

/// Sends a request over HTTP/2, which is a gRPC call if it has a body.
pub(crate) async fn call(
    sender: &SendRequest<Bytes>,
    method: &str,
    path: &str,
    body: &[u8],
) -> ResponseFuture {
    let mut request = Request::builder().method(method).uri(format!("http://{HOST}{path}"));
    if !body.is_empty() {
        request = request.header("content-type", "application/grpc");
    }
    let mut sender = soon(sender.clone().ready()).await.expect("a connection");
    let sent = sender.send_request(request.body(()).expect("a request"), body.is_empty());
    let (response, mut stream) = sent.expect("a stream");
    if !body.is_empty() {
        stream.send_data(Bytes::copy_from_slice(body), true).expect("sent");
    }
    response
}

/// Reads all data of an HTTP/2 stream.
pub(crate) async fn collect(stream: &mut RecvStream) -> Result<Vec<u8>, h2::Error> {
    let mut bytes = Vec::new();
    while let Some(data) = soon(stream.data()).await.transpose()? {
        stream.flow_control().release_capacity(data.len())?;
        bytes.extend_from_slice(&data);
    }
    Ok(bytes)
}

pub(crate) async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(DEADLINE, future).await.expect("a result")
}

/// Returns the value of a header in a response, or in an instance's description of a request.
#[track_caller]
pub(crate) fn value<'a>(text: &'a str, start: &str) -> &'a str {
    text.lines()
        .find_map(|it| it.strip_prefix(start))
        .unwrap_or_else(|| panic!("no {start:?} in {text:?}"))
}

pub(crate) fn networks(all: &[&str]) -> Vec<ipnet::IpNet> {
    all.iter().map(|it| it.parse().expect("a network")).collect()
}

/// Reads until the peer closes the connection.
pub(crate) async fn rest(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut bytes = Vec::new();
    let _ = tokio::time::timeout(DEADLINE, stream.read_to_end(&mut bytes)).await.expect("the end");
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Reads up to and including `end`.
pub(crate) async fn until(stream: &mut (impl AsyncRead + Unpin), end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end) {
        let byte = tokio::time::timeout(DEADLINE, stream.read_u8()).await.expect("more bytes");
        text.push(byte.unwrap_or_else(|error| panic!("{error} after {text:?}")).into());
    }
    text
}

/// Waits until a condition holds.
pub(crate) async fn eventually(mut condition: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(DEADLINE, waiting).await.expect("the condition holds");
}

#[track_caller]
pub(crate) fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in {text:?}");
    }
}
