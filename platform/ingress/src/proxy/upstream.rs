//! The connections of one worker to one port of an instance.
//!
//! A connection carries one request at a time, also with HTTP/2. Clients therefore share no flow-control window, no limit
//! on streams, and no failure of a connection.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};

use http::HeaderValue;
use hyper::body::{Body, Incoming};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::TokioIo;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use super::budget::{Charge, EXCHANGE_BYTES};
use super::client::{Client, Shared};
use super::limits::{
    AVOIDANCE, HEAD_BYTES_MAX, INSTANCE_WINDOW_BYTES, LOSS_INTERVAL, LOSS_TIMEOUT, POOL_IDLE,
    RECEIVE_BUFFER_BYTES, RESPONSE_HEADERS_MAX, STREAM_BUFFER_BYTES,
};
use super::socket::Sockets;
use super::sticky;
use super::table::Target;
use super::upload::{self, RequestBody, Upload};
use crate::config::Endpoint;

/// Detects a peer whose host has failed, within a minute.
pub(super) const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(30))
    .with_interval(Duration::from_secs(10))
    .with_retries(3);

/// Runs hyper's tasks on the worker's thread.
#[derive(Clone, Copy)]
struct LocalExecutor;

impl<F: Future + 'static> hyper::rt::Executor<F> for LocalExecutor {
    fn execute(&self, future: F) {
        spawn_local(future);
    }
}

/// A port of an instance. Only the routing table and running requests hold it, so it exists as long as it is in use.
pub(super) struct Upstream {
    pub(super) address: SocketAddr,
    pub(super) instance: Rc<str>,
    /// Names the instance in a cookie.
    pub(super) token: u64,
    /// Whether the instance has left the configuration.
    pub(super) is_withdrawn: Rc<Cell<bool>>,
    is_h2c: bool,
    /// The unused connections with the time of their last response, oldest first.
    idle: RefCell<Vec<(Sender, Instant)>>,
    avoided_until: Cell<Option<Instant>>,
    sockets: Sockets,
}

/// A connection that can take a request.
pub(super) enum Sender {
    Http1(http1::SendRequest<RequestBody>),
    Http2(http2::SendRequest<RequestBody>),
}

impl Sender {
    /// Returns whether it is open. An HTTP/1 connection must also have completed its request and response.
    fn is_ready(&self) -> bool {
        match self {
            Self::Http1(it) => it.is_ready(),
            Self::Http2(it) => it.is_ready(),
        }
    }
}

/// A connection that a client has authenticated, as NTLM does. It never enters the pool, and closes with the client's.
pub(super) struct Login {
    upstream: Weak<Upstream>,
    sender: Sender,
    /// The client's address. A trusted proxy uses one connection for many.
    address: HeaderValue,
    _charge: Charge,
}

impl Login {
    /// Returns whether it is a client's connection to one of a route's instances.
    pub(super) fn is_for(&self, address: &HeaderValue, target: &Target) -> bool {
        self.address == address
            && target.members().any(|it| Rc::as_ptr(it) == self.upstream.as_ptr())
    }

    pub(super) fn resume(self) -> Option<(Rc<Upstream>, Sender)> {
        self.upstream.upgrade().zip(Some(self.sender).filter(Sender::is_ready))
    }
}

/// The body of a response, which keeps its instance busy. Dropping it returns the connection to the pool or its owner.
pub(super) struct Lease {
    pub(super) body: Incoming,
    upstream: Rc<Upstream>,
    connection: Option<(Sender, Instant)>,
    upload: Weak<RefCell<upload::State>>,
    /// The client that has authenticated the connection, with its address.
    owner: Option<Box<(Rc<Client>, HeaderValue)>>,
}

impl Lease {
    pub(super) fn new(
        body: Incoming,
        (upstream, sender): (Rc<Upstream>, Sender),
        upload: &Upload,
        owner: Option<Box<(Rc<Client>, HeaderValue)>>,
    ) -> Self {
        let connection = Some((sender, Instant::now()));
        Self { body, upstream, connection, upload: upload.downgrade(), owner }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let has_stream = || !self.body.is_end_stream() || self.upload.strong_count() > 0;
        let Some((sender, since)) = self.connection.take() else { return };
        if !sender.is_ready() || self.upstream.is_h2c && has_stream() {
            return;
        }
        if let Some((client, address)) = self.owner.take().map(|it| *it) {
            let (upstream, charge) =
                (Rc::downgrade(&self.upstream), client.account.charge(EXCHANGE_BYTES));
            client.login.replace(Some(Box::new(Login {
                upstream,
                sender,
                address,
                _charge: charge,
            })));
        } else {
            self.upstream.idle.borrow_mut().push((sender, since));
        }
    }
}

impl Upstream {
    pub(super) fn new(endpoint: &Endpoint, is_h2c: bool) -> Self {
        let (is_withdrawn, idle, avoided_until, sockets) = Default::default();
        let (address, token) = (endpoint.address, sticky::token(endpoint.instance.as_bytes()));
        let instance = endpoint.instance.as_str().into();
        Self { address, instance, token, is_withdrawn, is_h2c, idle, avoided_until, sockets }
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
        let mut idle = self.idle.borrow_mut();
        let usable = std::iter::from_fn(|| idle.pop())
            .find(|(it, since)| it.is_ready() && now.duration_since(*since) < POOL_IDLE);
        usable.map(|(it, _)| it)
    }

    /// Opens a connection. After a failure, the instance is avoided for a while.
    pub(super) async fn connect(&self, shared: &Shared) -> Option<Sender> {
        let (limit, handshake) =
            (shared.limits.get().connect, self.handshake(shared.ledger.includes_sockets()));
        // While one request finds out whether it has recovered, the others keep avoiding it.
        self.avoided_until.update(|it| it.map(|_| Instant::now() + limit));
        let sender = timeout(limit, handshake).await.ok().and_then(Result::ok);
        self.avoided_until.set(sender.is_none().then(|| Instant::now() + AVOIDANCE));
        sender
    }

    async fn handshake(&self, has_fixed_buffer: bool) -> io::Result<Sender> {
        let socket =
            if self.address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_nodelay(true)?;
        SockRef::from(&socket).set_tcp_keepalive(&KEEPALIVE)?;
        if has_fixed_buffer {
            socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES as u32)?;
            SockRef::from(&socket).set_tcp_notsent_lowat(STREAM_BUFFER_BYTES as u32)?;
        }
        let socket = TokioIo::new(self.sockets.add(socket.connect(self.address).await?));
        if self.is_h2c {
            let handshake = http2::Builder::new(LocalExecutor)
                .max_header_list_size(HEAD_BYTES_MAX as u32)
                .max_send_buf_size(STREAM_BUFFER_BYTES)
                .initial_stream_window_size(INSTANCE_WINDOW_BYTES)
                .handshake(socket);
            let (sender, connection) = handshake.await.map_err(io::Error::other)?;
            spawn_local(connection);
            return Ok(Sender::Http2(sender));
        }
        // RFC 9112 lets a proxy repair both faults of a response, in sections 5.1 and 5.2.
        let handshake = http1::Builder::new()
            .allow_spaces_after_header_name_in_responses(true)
            .allow_obsolete_multiline_headers_in_responses(true)
            .max_headers(RESPONSE_HEADERS_MAX)
            .max_buf_size(HEAD_BYTES_MAX)
            .writev(false)
            .handshake(socket);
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
