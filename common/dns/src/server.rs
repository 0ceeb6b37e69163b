//! Accepts queries over UDP and TCP, and dispatches them to a handler.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use protocol_server::limits::{Connection, ConnectionLimiter};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::oneshot;
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

use crate::forward::{Permit, Upstreams};
use crate::query::{QUERY_BYTES_MAX, Query, Response, Transport};
use crate::{tcp, udp};

/// Beyond this many TCP connections, a new one evicts an idle one.
pub(crate) const CONNECTIONS_MAX: usize = 128;
/// Time for a TCP client to send its next query, or to read a response.
const TCP_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause after a socket error, such as running out of file descriptors.
const ERROR_PAUSE: Duration = Duration::from_millis(50);
/// Datagrams that are handled before TCP clients and forwarded queries get their turn.
const UDP_BURST: usize = 32;

/// What to do with a query.
#[derive(Debug)]
pub enum Action {
    /// Sends this response.
    Respond(Response),
    /// Relays the response of one of these servers.
    Forward(Arc<Upstreams>),
}

/// Decides how each valid query is served.
pub trait Handler: Send + Sync + 'static {
    /// Handles a query. No other query is served meanwhile, so this must not wait.
    fn handle(&self, query: &Query, client: IpAddr) -> Action;
}

/// A UDP and a TCP socket on the same address.
#[derive(Debug)]
pub struct Listener {
    udp: std::net::UdpSocket,
    tcp: std::net::TcpListener,
}

impl Listener {
    /// Opens both sockets.
    pub fn bind(address: SocketAddr) -> io::Result<Self> {
        let tcp = std::net::TcpListener::bind(address)?;
        tcp.set_nonblocking(true)?;
        Ok(Self { udp: udp::bind(tcp.local_addr()?)?, tcp })
    }

    /// Returns the address of the sockets.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.tcp.local_addr()
    }

    /// Serves queries on a new thread, which also runs the handler's `background` work.
    pub fn serve(
        self,
        handler: Arc<dyn Handler>,
        background: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<Server> {
        let (stop, stopped) = oneshot::channel::<()>();
        let (report, started) = std::sync::mpsc::channel();
        // The runtime is created and dropped on its own thread, because the caller may be inside another one.
        let run = move || match self.start(handler) {
            Ok(runtime) => {
                let _ = report.send(Ok(()));
                runtime.spawn(background);
                let _ = runtime.block_on(stopped);
                // Do not wait for a host name lookup of the background work.
                runtime.shutdown_background();
            }
            Err(error) => drop(report.send(Err(error))),
        };
        let thread = thread::Builder::new().name("dns".to_owned()).spawn(run)?;
        started.recv().map_err(io::Error::other)??;
        Ok(Server(Some((stop, thread))))
    }

    fn start(self, handler: Arc<dyn Handler>) -> io::Result<tokio::runtime::Runtime> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let context = runtime.enter();
        runtime.spawn(serve_udp(Arc::new(UdpSocket::from_std(self.udp)?), Arc::clone(&handler)));
        runtime.spawn(serve_tcp(TcpListener::from_std(self.tcp)?, handler));
        drop(context);
        Ok(runtime)
    }
}

/// A running server. Dropping it closes the sockets.
#[derive(Debug)]
pub struct Server(Option<(oneshot::Sender<()>, JoinHandle<()>)>);

impl Drop for Server {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

enum Outcome {
    Ignore,
    Ready(Response),
    Forward(Box<Query>, Permit),
}

fn dispatch(handler: &dyn Handler, bytes: &[u8], transport: Transport, client: IpAddr) -> Outcome {
    let query = match Query::parse(bytes, transport) {
        Ok(query) => query,
        Err(response) => return response.map_or(Outcome::Ignore, Outcome::Ready),
    };
    match handler.handle(&query, client) {
        Action::Respond(response) => Outcome::Ready(response),
        Action::Forward(upstreams) => match upstreams.reserve(client) {
            Some(permit) => Outcome::Forward(Box::new(query), permit),
            None => Outcome::Ready(query.fail()),
        },
    }
}

/// Handles datagrams one at a time. Under overload the kernel drops those that do not fit its buffer.
async fn serve_udp(socket: Arc<UdpSocket>, handler: Arc<dyn Handler>) {
    let mut buffer = vec![0; QUERY_BYTES_MAX];
    loop {
        for _ in 0..UDP_BURST {
            let Ok((length, peer)) = udp::receive(&socket, &mut buffer).await else {
                sleep(ERROR_PAUSE).await;
                continue;
            };
            let Some(client) = peer.ip() else { continue };
            match dispatch(&*handler, &buffer[..length], Transport::Udp, client) {
                Outcome::Ignore => {}
                Outcome::Ready(response) => udp::send(&socket, &peer, &response.0),
                Outcome::Forward(query, permit) => {
                    let socket = Arc::clone(&socket);
                    tokio::spawn(async move {
                        udp::send(&socket, &peer, &permit.upstreams.forward(&query).await.0);
                        drop(permit);
                    });
                }
            }
        }
        yield_now().await;
    }
}

async fn serve_tcp(listener: TcpListener, handler: Arc<dyn Handler>) {
    let limiter = ConnectionLimiter::new(CONNECTIONS_MAX);
    loop {
        let Ok((stream, peer)) = listener.accept().await else {
            sleep(ERROR_PAUSE).await;
            continue;
        };
        let (client, handler) = (peer.ip().to_canonical(), Arc::clone(&handler));
        let connection = limiter.acquire(Some(client)).await;
        tokio::spawn(async move {
            tokio::select! {
                _ = serve_connection(stream, &connection, client, &*handler) => {}
                () = connection.evicted() => {}
            }
        });
    }
}

async fn serve_connection(
    mut stream: TcpStream,
    connection: &Connection,
    client: IpAddr,
    handler: &dyn Handler,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    loop {
        let bytes = timeout(TCP_TIMEOUT, tcp::read(&mut stream)).await??;
        let _request = connection.start_request();
        let response = match dispatch(handler, &bytes, Transport::Tcp, client) {
            Outcome::Ignore => return Ok(()),
            Outcome::Ready(response) => response,
            Outcome::Forward(query, permit) => permit.upstreams.forward(&query).await,
        };
        timeout(TCP_TIMEOUT, tcp::write(&mut stream, &response.0)).await??;
        yield_now().await;
    }
}
