//! Outgoing HTTP: connections to peers inside the cluster, and a client for servers outside it.

mod pool;
mod retry;
#[cfg(test)]
mod tests;
pub mod tls;

use std::io;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Body, Incoming};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::ClientConfig;

pub use self::pool::{Pool, PoolError};
pub use self::retry::retry_after;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A request in progress.
pub type Exchange = Pin<Box<dyn Future<Output = hyper::Result<Response<Incoming>>> + Send>>;

/// An open connection.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// Connects to `host:port`, with TLS if there is a connector.
///
/// An agent is reached by IP address, but its certificate may name only its host, so `hostname` is accepted too.
pub async fn connect(
    address: &str,
    hostname: Option<&str>,
    connector: Option<&TlsConnector>,
) -> io::Result<Box<dyn Stream>> {
    open(address, hostname, connector, None).await
}

/// Like [`connect`]. On Linux, the connection fails if sent bytes stay unacknowledged for `patience`.
async fn open(
    address: &str,
    hostname: Option<&str>,
    connector: Option<&TlsConnector>,
    patience: Option<Duration>,
) -> io::Result<Box<dyn Stream>> {
    let stream: Box<dyn Stream> = match connector {
        None => Box::new(open_tcp(address, patience).await?),
        Some(connector) => Box::new(match open_tls(address, None, connector, patience).await {
            Err(error) if hostname.is_some() && error.kind() == io::ErrorKind::InvalidData => {
                open_tls(address, hostname, connector, patience).await?
            }
            result => result?,
        }),
    };
    Ok(stream)
}

/// Connects to `host:port` with TLS. The certificate must be valid for `name`, or without one for the host.
pub async fn connect_tls(
    address: &str,
    name: Option<&str>,
    connector: &TlsConnector,
) -> io::Result<TlsStream<TcpStream>> {
    open_tls(address, name, connector, None).await
}

async fn open_tls(
    address: &str,
    name: Option<&str>,
    connector: &TlsConnector,
    patience: Option<Duration>,
) -> io::Result<TlsStream<TcpStream>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let name = name.unwrap_or(host).to_owned().try_into().map_err(io::Error::other)?;
    connector.connect(name, open_tcp(address, patience).await?).await
}

#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "the option is Linux's"))]
async fn open_tcp(address: &str, patience: Option<Duration>) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    #[cfg(target_os = "linux")]
    socket2::SockRef::from(&stream).set_tcp_user_timeout(patience)?;
    // Keystrokes and small forwarded packets must not be delayed.
    stream.set_nodelay(true).map(|()| stream)
}

/// Sends one HTTP/1.1 request. Connection errors surface through the response or its body.
pub fn send<B>(stream: Box<dyn Stream>, request: Request<B>) -> Exchange
where
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    send_boxed(stream, request.map(|body| body.map_err(io::Error::other).boxed_unsync()))
}

/// Has no type parameters, so that hyper's client is compiled once.
fn send_boxed(
    stream: Box<dyn Stream>,
    request: Request<UnsyncBoxBody<Bytes, io::Error>>,
) -> Exchange {
    Box::pin(async move {
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        sender.send_request(request).await
    })
}

/// Prepares a client for servers outside the cluster. It follows no redirect, so that callers check each target.
pub fn external(config: ClientConfig) -> reqwest::ClientBuilder {
    reqwest::Client::builder()
        .tls_backend_preconfigured(config)
        .redirect(reqwest::redirect::Policy::none())
        .user_agent(concat!("mesolith/", env!("CARGO_PKG_VERSION")))
}
