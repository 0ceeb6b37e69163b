//! The connections of one worker to one port of an instance.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};

use hyper::client::conn::{http1, http2};
use hyper_util::rt::TokioIo;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use super::body::RequestBody;
use super::limits::{AVOIDANCE, HEAD_BYTES_MAX, LOSS_INTERVAL, LOSS_TIMEOUT, POOL_IDLE};
use super::socket::Sockets;

/// Detects a peer whose host has failed, within a minute.
pub(super) const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(30))
    .with_interval(Duration::from_secs(10))
    .with_retries(3);

/// Runs hyper's tasks on the worker's thread.
#[derive(Clone, Copy)]
pub(super) struct LocalExecutor;

impl<F: Future + 'static> hyper::rt::Executor<F> for LocalExecutor {
    fn execute(&self, future: F) {
        spawn_local(future);
    }
}

/// A port of an instance. Only the routing table and running requests hold it, so it exists as long as it is in use.
pub(super) struct Upstream {
    pub(super) address: SocketAddr,
    /// Whether the instance has left the configuration.
    pub(super) is_withdrawn: Rc<Cell<bool>>,
    is_h2c: bool,
    /// The unused HTTP/1 connections with the time of their last response, oldest first.
    idle: RefCell<Vec<(http1::SendRequest<RequestBody>, Instant)>>,
    multiplexed: RefCell<Option<http2::SendRequest<RequestBody>>>,
    avoided_until: Cell<Option<Instant>>,
    sockets: Sockets,
}

/// A connection that can take a request.
pub(super) enum Sender {
    Http1(http1::SendRequest<RequestBody>),
    Http2(http2::SendRequest<RequestBody>),
}

/// The use of an instance by one response. Dropping it returns the connection to the pool.
pub(super) struct Lease {
    pub(super) upstream: Rc<Upstream>,
    pub(super) connection: Option<(http1::SendRequest<RequestBody>, Instant)>,
}

impl Upstream {
    pub(super) fn new(address: SocketAddr, is_h2c: bool) -> Self {
        let (is_withdrawn, idle, multiplexed, sockets) = Default::default();
        Self {
            address,
            is_withdrawn,
            is_h2c,
            idle,
            multiplexed,
            avoided_until: Cell::new(None),
            sockets,
        }
    }

    /// Records whether the instance has left the configuration.
    pub(super) fn set_withdrawn(self: &Rc<Self>, is_withdrawn: bool) {
        if !self.is_withdrawn.replace(is_withdrawn) && is_withdrawn {
            spawn_local(close_if_lost(Rc::downgrade(self)));
        }
    }

    /// Returns whether a connection to it has failed recently.
    pub(super) fn is_avoided(&self, now: Instant) -> bool {
        self.avoided_until.get().is_some_and(|it| now < it)
    }

    /// Takes an open connection.
    pub(super) fn reuse(&self, now: Instant) -> Option<Sender> {
        if self.is_h2c {
            return self
                .multiplexed
                .borrow()
                .clone()
                .filter(|it| !it.is_closed())
                .map(Sender::Http2);
        }
        let mut idle = self.idle.borrow_mut();
        let usable = std::iter::from_fn(|| idle.pop())
            .find(|(it, since)| it.is_ready() && now.duration_since(*since) < POOL_IDLE);
        usable.map(|(it, _)| Sender::Http1(it))
    }

    /// Opens a connection. After a failure, the instance is avoided for a while.
    pub(super) async fn connect(&self, limit: Duration) -> Option<Sender> {
        // While one request finds out whether it has recovered, the others keep avoiding it.
        self.avoided_until.update(|it| it.map(|_| Instant::now() + limit));
        let sender = timeout(limit, self.handshake()).await.ok().and_then(Result::ok);
        self.avoided_until.set(sender.is_none().then(|| Instant::now() + AVOIDANCE));
        sender
    }

    async fn handshake(&self) -> io::Result<Sender> {
        let socket = TcpStream::connect(self.address).await?;
        socket.set_nodelay(true)?;
        SockRef::from(&socket).set_tcp_keepalive(&KEEPALIVE)?;
        let socket = TokioIo::new(self.sockets.add(socket));
        if self.is_h2c {
            let mut builder = http2::Builder::new(LocalExecutor);
            let handshake = builder.max_header_list_size(HEAD_BYTES_MAX as u32).handshake(socket);
            let (sender, connection) = handshake.await.map_err(io::Error::other)?;
            spawn_local(connection);
            self.multiplexed.replace(Some(sender.clone()));
            return Ok(Sender::Http2(sender));
        }
        let mut builder = http1::Builder::new();
        let handshake = builder.max_buf_size(HEAD_BYTES_MAX).writev(false).handshake(socket);
        let (sender, connection) = handshake.await.map_err(io::Error::other)?;
        spawn_local(connection.with_upgrades());
        Ok(Sender::Http1(sender))
    }

    pub(super) fn close_idle_connections(&self, now: Instant) {
        self.idle.borrow_mut().retain(|(_, since)| now.duration_since(*since) < POOL_IDLE);
    }
}

/// Ends the connections of a withdrawn instance once its host does not respond. TCP would retransmit for minutes.
async fn close_if_lost(upstream: Weak<Upstream>) {
    let withdrawn = || upstream.upgrade().filter(|it| it.is_withdrawn.get());
    loop {
        sleep(LOSS_INTERVAL).await;
        let Some(address) = withdrawn().map(|it| it.address) else { return };
        // An instance that is shutting down refuses connections, and still finishes its requests.
        let is_lost = match timeout(LOSS_TIMEOUT, TcpStream::connect(address)).await {
            Ok(result) => result.is_err_and(|it| it.kind() == io::ErrorKind::HostUnreachable),
            Err(_) => true,
        };
        if let Some(it) = withdrawn().filter(|_| is_lost) {
            it.sockets.shut_down();
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        // A connection whose request or response is incomplete is not ready, and is closed.
        if let Some(connection) = self.connection.take().filter(|(it, _)| it.is_ready()) {
            self.upstream.idle.borrow_mut().push(connection);
        }
    }
}
