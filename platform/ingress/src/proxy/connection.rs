//! Serves one client connection, and enforces its timeouts.
//!
//! Between requests, an HTTP/1 connection is taken back from hyper, whose buffers would be most of its memory.

use std::convert::Infallible;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use http::{Request, Response, Version};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{self, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::body::ResponseBody;
use super::budget::{Account, SESSION_BYTES};
use super::client::{Client, Shared, Standstill, Tunnel};
use super::forward::Routed;
use super::gate::{self, Permit};
use super::limits::{HEAD_BYTES_MAX, STREAM_BUFFER_BYTES};
use super::presence::ClientSocket;
use super::upload::Inbound;
use super::websocket::Frames;
use super::wire::{Stream, Wire};
use super::{hints, http2, origin, proxy_protocol};

/// The start of an HTTP/2 connection.
const PREFACE: &[u8] = b"PRI * HTTP/2.0";
const REQUEST_TIMEOUT: &[u8] =
    b"HTTP/1.1 408 Request Timeout\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
/// The time until the first check of an HTTP/1 connection, and between checks while requests arrive.
const CHECKS: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(100)];
/// How long a closing connection is still read. Unread data would reset it, and destroy the last response.
const LINGER: Duration = Duration::from_secs(2);
/// The buffer for what an instance sends after a switch of protocols.
const TUNNEL_BUFFER_BYTES: usize = 8 << 10;

/// Serves the result of [`open`].
pub(super) async fn serve(opening: impl Future<Output = Option<Wire>>) {
    let Some(mut wire) = opening.await else { return };
    if !wire.is_http1 {
        return Box::pin(http2::serve(wire)).await;
    }
    while let Some(idle) = Box::pin(serve_http1(wire)).await {
        wire = idle;
        let limit = wire.client.limits().idle;
        if wire.pending.is_empty() && timeout(limit, wire.read_ahead()).await != Ok(true) {
            return Box::pin(close(wire, b"")).await;
        }
    }
}

/// Reads a load balancer's header, completes the TLS handshake, and finds the version of HTTP.
pub(super) async fn open(
    mut socket: TcpStream,
    shared: Rc<Shared>,
    account: Rc<Account>,
    mut permit: Permit,
    is_tls: bool,
) -> Option<Wire> {
    let (limit, _charge) = (shared.limits.get().head, account.charge_stalled(SESSION_BYTES));
    let opening = async move {
        if origin::contains(&shared.table.borrow().settings.proxy_protocol, permit.address) {
            let address = proxy_protocol::read(&mut socket, permit.address).await?;
            permit = permit.transfer(address)?;
            account.source.set(gate::source(address));
        }
        let (socket, presence) = ClientSocket::new(socket);
        let (client, mut is_http1) = (Client::new(shared, account, permit, presence, is_tls), true);
        let stream: Box<dyn Stream> = if is_tls {
            let mut stream = Box::pin(client.shared.acceptor.accept(socket)).await.ok()?;
            stream.get_mut().1.set_buffer_limit(Some(STREAM_BUFFER_BYTES));
            is_http1 = stream.get_ref().1.alpn_protocol() != Some(b"h2");
            Box::new(stream)
        } else {
            Box::new(socket)
        };
        let mut wire = Wire::new(stream, client, is_http1);
        while wire.is_http1 && PREFACE.starts_with(&wire.pending) {
            wire.read_ahead().await.then_some(())?;
            wire.is_http1 = !wire.pending.starts_with(PREFACE);
        }
        (!wire.is_http1 || may_be_http1(&wire.pending)).then_some(wire)
    };
    timeout(limit, opening).await.ok()?
}

/// Returns `false` if the first line is complete and names no version of HTTP. Such a client could not read a response.
fn may_be_http1(start: &[u8]) -> bool {
    const VERSION: &[u8] = b" HTTP/";
    let text = start.trim_ascii_start();
    let end = text.iter().position(|it| *it == b'\n');
    end.is_none_or(|end| text[..end].windows(VERSION.len()).any(|it| it == VERSION))
}

/// Why hyper no longer serves an HTTP/1 connection.
enum Pause {
    Idle,
    SlowHead,
    Ended,
}

/// Serves requests until the connection is idle, and then returns it.
async fn serve_http1(wire: Wire) -> Option<Wire> {
    let client = wire.client.clone();
    let (first, _charge) = (client.requests.get(), client.account.charge(SESSION_BYTES));
    let mut connection = http1::Builder::new()
        .header_read_timeout(None)
        .max_header_size(HEAD_BYTES_MAX)
        .max_buf_size(HEAD_BYTES_MAX)
        .writev(false)
        .serve_connection(TokioIo::new(wire), service_fn(|it| respond(&client, it)));
    let (mut check, mut seen) = (pin!(sleep(CHECKS[0])), first + 1);
    let (mut reading, mut head) = (Standstill::default(), Standstill::default());
    let pause = loop {
        tokio::select! {
            biased;
            _ = &mut connection => break Pause::Ended,
            () = &mut check => {}
        }
        let (requests, has_head) = (client.requests.get(), !client.head.borrow().bytes.is_empty());
        let limits = client.limits();
        let is_between = client.active.get() == 0 && !client.is_blocked.get();
        let is_quiet = requests <= std::mem::replace(&mut seen, requests);
        if is_between && is_quiet && !has_head {
            break Pause::Idle;
        } else if head.observe(is_between && has_head, requests) > limits.head {
            break Pause::SlowHead;
        } else if reading.is_not_reading(&client) {
            return None;
        }
        check
            .as_mut()
            .reset(Instant::now() + if is_quiet { limits.shortest() / 10 } else { CHECKS[1] });
    };
    let http1::Parts { io, read_buf, .. } = connection.into_parts();
    let mut wire = io.into_inner();
    wire.pending = [&read_buf[..], &wire.pending[..]].concat().into();
    client.head.borrow_mut().clear();
    match (pause, client.tunnel.take()) {
        (Pause::Ended, Some(tunnel)) => Box::pin(join(wire, *tunnel)).await,
        (Pause::Ended, None) => close(wire, b"").await,
        (Pause::SlowHead, _) => close(wire, REQUEST_TIMEOUT).await,
        (Pause::Idle, _) => return Some(wire),
    }
    None
}

fn respond(
    client: &Rc<Client>,
    request: Request<Incoming>,
) -> impl Future<Output = Result<Response<ResponseBody>, Infallible>> + use<> {
    let reads_hints = request.version() == Version::HTTP_11;
    let (routed, client) = (Routed::new(client, request.map(Inbound::Http1)), client.clone());
    let inform = move |hint| {
        // It must not overtake the end of an earlier response.
        if reads_hints && !client.is_blocked.get() {
            hints::encode(&hint, &mut client.interim.borrow_mut());
        }
    };
    async move { Ok(routed.respond(inform).await) }
}

/// Sends the last bytes, and waits for the client to close its side.
async fn close(mut wire: Wire, last: &[u8]) {
    let stream = &mut wire.stream;
    let closing = async {
        stream.write_all(last).await?;
        // hyper may have done so already.
        let _ = stream.shutdown().await;
        io::copy(stream, &mut io::sink()).await
    };
    let _ = timeout(LINGER, closing).await;
}

/// Copies in both directions after a switch of protocols, until one side ends and the other has had time to.
async fn join(mut wire: Wire, tunnel: Tunnel) {
    let Ok(instance) = tunnel.upgrade.await else { return };
    let limit = wire.client.limits().head;
    wire.is_http1 = false;
    let (mut from_client, mut to_client) = io::split(wire);
    let (mut from_instance, mut to_instance) = io::split(TokioIo::new(instance));
    let mut upward = pin!(async {
        let _ = io::copy(&mut from_client, &mut to_instance).await;
        let _ = to_instance.shutdown().await;
        // Unread data would reset the connection, and destroy the last frames.
        io::copy(&mut from_client, &mut io::sink()).await
    });
    let mut downward = pin!(async {
        let (mut buffer, mut frames) = (vec![0; TUNNEL_BUFFER_BYTES], Frames::default());
        while let Ok(length @ 1..) = from_instance.read(&mut buffer).await {
            if tunnel.is_withdrawn.is_some() {
                frames.observe(&buffer[..length]);
            }
            to_client.write_all(&buffer[..length]).await?;
            to_client.flush().await?;
        }
        // A crash is not announced as an orderly end.
        if tunnel.is_withdrawn.as_ref().is_some_and(|it| it.get()) {
            to_client.write_all(frames.farewell()).await?;
        }
        to_client.shutdown().await
    });
    tokio::select! {
        _ = &mut upward => drop(timeout(limit, downward).await),
        _ = &mut downward => drop(timeout(LINGER, upward).await),
    }
}
