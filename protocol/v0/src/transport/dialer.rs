//! Opens links to addresses that clients claim, and bounds how many each client can cause.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use protocol::tls::Tls;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_util::either::Either;

use super::Link;
use crate::Pid;
use crate::messages::Encoded;

/// Covers name resolution, the TCP connection and the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Name lookups block a thread and cannot be cancelled, so few run at a time.
static LOOKUPS: Semaphore = Semaphore::const_new(16);

/// The inbound connection on whose behalf a link is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The client's end of the connection.
    pub peer: SocketAddr,
    /// Whether the connection uses TLS. The link then does too.
    pub is_tls: bool,
}

/// A group of links with a common limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Scope {
    Connection(SocketAddr),
    Host(IpAddr),
    Daemon,
}

impl Scope {
    fn of(origin: Origin) -> [Self; 3] {
        [Self::Connection(origin.peer), Self::Host(origin.peer.ip()), Self::Daemon]
    }

    fn limit(self, total: usize) -> (usize, &'static str) {
        match self {
            Self::Connection(_) => ((total / 4).min(256), "per client connection"),
            Self::Host(_) => ((total / 2).min(2048), "per client IP address"),
            Self::Daemon => (total, "in total"),
        }
    }
}

/// Opens links. Clones share the limits.
#[derive(Clone, Debug)]
pub struct Dialer {
    tls: Option<Tls>,
    require_peer_match: bool,
    links_max: usize,
    open: Arc<Mutex<HashMap<Scope, usize>>>,
}

impl Dialer {
    /// Creates a dialer that may use `descriptors` sockets. With `require_peer_match` it connects
    /// only to a client's own IP address.
    pub fn new(tls: Option<Tls>, require_peer_match: bool, descriptors: usize) -> Self {
        let links_max = descriptors.clamp(4, 16_384);
        Self { tls, require_peer_match, links_max, open: Arc::default() }
    }

    /// Reserves capacity for one link, or fails at once if a limit is reached.
    pub fn reserve(&self, origin: Origin) -> io::Result<LinkPermit> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        for scope in Scope::of(origin) {
            let (limit, name) = scope.limit(self.links_max);
            if open.get(&scope).is_some_and(|count| *count >= limit) {
                return Err(io::Error::other(format!(
                    "the limit of {limit} links {name} is reached"
                )));
            }
        }
        for scope in Scope::of(origin) {
            *open.entry(scope).or_default() += 1;
        }
        Ok(LinkPermit { dialer: self.clone(), origin })
    }

    /// Sends one message over a temporary link, in the background and without retries.
    pub fn notify(&self, origin: Origin, from: &Pid, to: &Pid, message: impl Into<Encoded>) {
        let Ok(permit) = self.reserve(origin) else { return };
        let (from, to, message) = (from.clone(), to.clone(), message.into());
        tokio::spawn(async move {
            if let Ok(mut link) = permit.connect(&from, &to).await {
                link.queue(message);
                link.close().await;
            }
        });
    }

    /// Checks whether a client at `peer` may have a link opened to `target`.
    pub(super) fn allows(&self, peer: IpAddr, target: IpAddr) -> bool {
        let (peer, target) = (peer.to_canonical(), target.to_canonical());
        let is_link_local = match target {
            IpAddr::V4(ip) => ip.is_link_local(),
            IpAddr::V6(ip) => ip.is_unicast_link_local(),
        };
        peer == target || !(self.require_peer_match || is_link_local || target.is_multicast())
    }
}

/// Capacity for one link, released on drop.
#[derive(Debug)]
pub struct LinkPermit {
    dialer: Dialer,
    origin: Origin,
}

impl LinkPermit {
    /// Opens a link that carries messages from `from` to `to`.
    pub async fn connect(self, from: &Pid, to: &Pid) -> io::Result<Link> {
        self.connect_with(from, to, |_| ()).await
    }

    /// Like [`connect`](Self::connect), and lets `configure` set socket options.
    pub async fn connect_with(
        self,
        from: &Pid,
        to: &Pid,
        configure: impl FnOnce(&TcpStream),
    ) -> io::Result<Link> {
        let connect = Box::pin(async {
            let stream = self.connect_tcp(to).await?;
            stream.set_nodelay(true)?;
            configure(&stream);
            let Some(tls) = self.dialer.tls.as_ref().filter(|_| self.origin.is_tls) else {
                return Ok(Either::Left(stream));
            };
            let name = ServerName::try_from(to.host().to_owned()).map_err(io::Error::other)?;
            tls.trust().connector.connect(name, stream).await.map(Either::Right)
        });
        let stream = timeout(CONNECT_TIMEOUT, connect).await??;
        Ok(Link::new(stream, from.clone(), to.clone(), self))
    }

    async fn connect_tcp(&self, to: &Pid) -> io::Result<TcpStream> {
        let peer = self.origin.peer.ip();
        let mut failure =
            io::Error::other(format!("a client at {peer} may not claim this address"));
        for address in resolve(to).await? {
            if !self.dialer.allows(peer, address.ip()) {
                continue;
            }
            let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
            // v0 has no heartbeats.
            socket.set_keepalive(true)?;
            match socket.connect(address).await {
                Ok(stream) => return Ok(stream),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
}

impl Drop for LinkPermit {
    fn drop(&mut self) {
        let mut open = self.dialer.open.lock().unwrap_or_else(PoisonError::into_inner);
        for scope in Scope::of(self.origin) {
            if let Some(count @ 2..) = open.remove(&scope) {
                open.insert(scope, count - 1);
            }
        }
    }
}

/// Resolves a pid, IPv4 addresses first: drivers listen only on those.
async fn resolve(pid: &Pid) -> io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = pid.host().parse() {
        return Ok(vec![SocketAddr::new(ip, pid.port())]);
    }
    let (permit, address) = (LOOKUPS.acquire().await, pid.address());
    let lookup = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        address.to_socket_addrs()
    });
    let mut addresses: Vec<_> = lookup.await??.collect();
    addresses.sort_by_key(SocketAddr::is_ipv6);
    Ok(addresses)
}
