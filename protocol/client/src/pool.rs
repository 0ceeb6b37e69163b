//! Reuses the connections to one peer inside the cluster.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::uri::{Authority, Scheme};
use http::{Request, Response, Uri};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tower::util::BoxCloneSyncService;

use crate::{BoxError, Stream, open};

/// Firewalls forget a connection that is idle for long, and a busy peer closes it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The HTTP/1.1 connections to one peer. Their tasks run on the runtime that has opened them.
#[derive(Clone, Debug)]
pub struct Pool(Client<BoxCloneSyncService<Uri, Link, Arc<io::Error>>, Full<Bytes>>);

/// Why a request has no response.
#[derive(Debug)]
pub enum PoolError {
    /// The request was not sent.
    Connect(io::Error),
    /// The peer may have received it.
    Exchange(BoxError),
}

impl Pool {
    /// Takes the arguments of [`connect`](crate::connect). A peer counts as lost if it takes longer than `patience` to
    /// accept a connection, or to acknowledge the bytes of a request. A request must therefore fit into the peer's buffers.
    pub fn new(
        address: &str,
        hostname: Option<&str>,
        connector: Option<&TlsConnector>,
        patience: Duration,
    ) -> Self {
        let peer = Arc::new((address.to_owned(), hostname.map(str::to_owned), connector.cloned()));
        let connect = tower::service_fn(move |_: Uri| {
            let peer = peer.clone();
            async move {
                let (address, hostname, connector) = &*peer;
                let opened = open(address, hostname.as_deref(), connector.as_ref(), Some(patience));
                let stream = timeout(patience, opened).await.map_err(io::Error::from).flatten();
                stream.map(|stream| Link(TokioIo::new(stream))).map_err(Arc::new)
            }
        });
        let mut builder = Client::builder(TokioExecutor::new());
        builder.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_TIMEOUT);
        Self(builder.build(BoxCloneSyncService::new(connect)))
    }

    /// Sends a request that has a path and a `Host` header, on an idle connection if there is one.
    pub async fn send(
        &self,
        mut request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, PoolError> {
        // The client groups connections by these parts, and sends neither.
        let mut uri = request.uri().clone().into_parts();
        (uri.scheme, uri.authority) = (Some(Scheme::HTTP), Some(Authority::from_static("peer")));
        *request.uri_mut() =
            Uri::from_parts(uri).map_err(|error| PoolError::Connect(io::Error::other(error)))?;
        self.0.request(request).await.map_err(|error| {
            let source = std::error::Error::source(&error);
            match source.and_then(|cause| cause.downcast_ref::<Arc<io::Error>>()) {
                Some(cause) => PoolError::Connect(io::Error::new(cause.kind(), cause.clone())),
                None => PoolError::Exchange(error.into()),
            }
        })
    }
}

/// A connection with the traits that the client requires.
struct Link(TokioIo<Box<dyn Stream>>);

impl Connection for Link {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl Read for Link {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl Write for Link {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    async fn get(pool: &Pool) -> Result<Bytes, PoolError> {
        let request = Request::get("/a?b").header("host", "name").body(Full::default());
        let body = pool.send(request.expect("a request")).await?.into_body();
        let bytes = body.collect().await.expect("a body").to_bytes();
        // The connection's task returns it to the pool, or notices its end.
        tokio::time::sleep(Duration::from_millis(50)).await;
        Ok(bytes)
    }

    #[tokio::test]
    async fn a_connection_is_reused_until_its_peer_closes_it() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        let server = tokio::spawn(async move {
            for number in 0..2 {
                let mut stream = BufReader::new(listener.accept().await.expect("a client").0);
                for _ in 0..2 {
                    let mut head = String::new();
                    while stream.read_line(&mut head).await.expect("a line") > 2 {}
                    assert_eq!(head, "GET /a?b HTTP/1.1\r\nhost: name\r\n\r\n");
                    let response = format!("HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n{number}");
                    stream.write_all(response.as_bytes()).await.expect("a response");
                }
            }
        });
        let pool = Pool::new(&address, None, None, Duration::from_secs(30));
        for connection in ["0", "0", "1", "1"] {
            assert_eq!(get(&pool).await.expect("a response"), connection);
        }
        server.await.expect("the expected requests");
        let error = get(&pool).await.expect_err("no server");
        assert!(
            matches!(&error, PoolError::Connect(it) if it.kind() == io::ErrorKind::ConnectionRefused),
            "{error:?}"
        );
    }
}
