//! Forwards queries to other name servers, with failover and a fair share of concurrent queries for each client.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use hickory_proto::op::ResponseCode;
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use crate::query::{Query, Response, Transport};
use crate::tcp;

const DEFAULT_PORT: u16 = 53;
/// Each pending query holds a socket for each server that it has tried.
pub(crate) const PENDING_MAX: usize = 256;
/// A late response is accepted for this multiple of the timeout.
const LATE_FACTOR: u32 = 4;
/// How long a server that did not respond is tried last.
const DEMOTION: Duration = Duration::from_secs(10);

/// Parses the address of a name server: `IP` or `IP:PORT`.
pub fn parse_server(text: &str) -> Result<SocketAddr, String> {
    let text = text.trim();
    let address =
        text.parse().or_else(|_| text.parse::<IpAddr>().map(|ip| (ip, DEFAULT_PORT).into()));
    address.ok().filter(|address: &SocketAddr| address.port() != 0).ok_or_else(|| {
        "expected an IP address and an optional port, such as 10.0.0.2:53".to_owned()
    })
}

#[derive(Clone, Copy, Debug)]
struct Upstream {
    address: SocketAddr,
    failed_at: Option<Instant>,
}

/// Name servers that are tried in order. Queries use the transport on which they arrived.
#[derive(Debug)]
pub struct Upstreams {
    servers: Mutex<Vec<Upstream>>,
    timeout: Duration,
    pending: Mutex<Pending>,
}

/// The numbers of pending queries.
#[derive(Debug, Default)]
struct Pending {
    total: usize,
    by_client: BTreeMap<IpAddr, usize>,
}

/// Capacity for one query, which is released when this is dropped.
#[derive(Debug)]
pub(crate) struct Permit {
    pub(crate) upstreams: Arc<Upstreams>,
    client: IpAddr,
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut pending = self.upstreams.pending();
        pending.total -= 1;
        if let Some(count) = pending.by_client.remove(&self.client).filter(|it| *it > 1) {
            pending.by_client.insert(self.client, count - 1);
        }
    }
}

impl Upstreams {
    /// Creates an empty list. Each server gets `timeout` to respond before the next one is tried as well.
    pub fn new(timeout: Duration) -> Arc<Self> {
        Arc::new(Self { servers: Mutex::default(), timeout, pending: Mutex::default() })
    }

    /// Replaces the servers. Those that remain keep their recent failures.
    pub fn set(&self, addresses: impl IntoIterator<Item = SocketAddr>) {
        let mut servers = self.lock();
        let upstream = |address| {
            let known = servers.iter().find(|it| it.address == address).copied();
            known.unwrap_or(Upstream { address, failed_at: None })
        };
        *servers = addresses.into_iter().map(upstream).collect();
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Upstream>> {
        self.servers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reserves capacity for one query, unless its client already holds as much as is free. Clients that flood the
    /// server therefore leave a share for the others.
    pub(crate) fn reserve(self: Arc<Self>, client: IpAddr) -> Option<Permit> {
        let mut pending = self.pending();
        let own = pending.by_client.get(&client).copied().unwrap_or(0);
        if own >= PENDING_MAX - pending.total {
            return None;
        }
        pending.total += 1;
        pending.by_client.insert(client, own + 1);
        drop(pending);
        Some(Permit { upstreams: self, client })
    }

    fn demote(&self, address: SocketAddr) {
        if let Some(server) = self.lock().iter_mut().find(|it| it.address == address) {
            server.failed_at = Some(Instant::now());
        }
    }

    /// Returns the first conclusive response, else the last error response, else SERVFAIL.
    pub(crate) async fn forward(&self, query: &Query) -> Response {
        let mut servers = self.lock().clone();
        servers.sort_by_key(|it| it.failed_at.is_some_and(|at| at.elapsed() < DEMOTION));
        let ask = |address| async move {
            let result = timeout(self.timeout * LATE_FACTOR, exchange(address, query)).await;
            (address, result.unwrap_or_else(|it| Err(it.into())))
        };
        let (mut untried, mut open, mut last) =
            (servers.into_iter(), FuturesUnordered::new(), None);
        loop {
            let newest = untried.next().map(|it| it.address);
            open.extend(newest.map(ask));
            match timeout(self.timeout, open.next()).await {
                Ok(None) => return last.map_or_else(|| query.fail(), Response).with_recursion(),
                Ok(Some((_, Ok((ResponseCode::ServFail | ResponseCode::Refused, bytes))))) => {
                    last = Some(bytes);
                }
                Ok(Some((_, Ok((_, bytes))))) => return Response(bytes).with_recursion(),
                Ok(Some((address, Err(error)))) => {
                    tracing::debug!(%address, %error, "cannot forward a DNS query");
                    self.demote(address);
                }
                Err(_) => newest.into_iter().for_each(|it| self.demote(it)),
            }
        }
    }
}

/// Sends a query with a random id from a new port, so that responses are hard to forge.
async fn exchange(server: SocketAddr, query: &Query) -> io::Result<(ResponseCode, Vec<u8>)> {
    let id: u16 = rand::random();
    let request = [&id.to_be_bytes(), &query.bytes[2..]].concat();
    let accept = |mut bytes: Vec<u8>| {
        let code = query.match_response(id, &bytes)?;
        bytes[..2].copy_from_slice(&query.bytes[..2]);
        Some((code, bytes))
    };
    if query.transport == Transport::Tcp {
        let mut stream = TcpStream::connect(server).await?;
        tcp::write(&mut stream, &request).await?;
        let response = accept(tcp::read(&mut stream).await?);
        return response.ok_or_else(|| io::Error::other("the response does not match the query"));
    }
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    socket.send(&request).await?;
    loop {
        let mut bytes = vec![0; query.client_bytes_max()];
        let length = socket.recv(&mut bytes).await?;
        bytes.truncate(length);
        if let Some(response) = accept(bytes) {
            return Ok(response);
        }
    }
}
