//! Serves HTTP and HTTPS from the instances of a [`Config`].
//!
//! The caller's runtime accepts connections and deals them out to worker threads. A worker shares only the memory
//! budget with the others: it has its own routing table, connection pools and counters.

mod accept;
mod access;
mod batch;
mod body;
mod budget;
mod client;
mod compress;
mod connection;
mod error_page;
mod exchange;
mod forward;
mod gate;
mod headers;
mod hints;
mod hold;
mod http2;
mod limits;
mod log_line;
mod long_poll;
mod memory;
mod origin;
mod presence;
mod proxy_protocol;
mod reply;
mod request_line;
mod socket;
mod sticky;
mod table;
mod tls;
mod upload;
mod upstream;
mod websocket;
mod wire;
mod worker;

use std::io;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use socket2::SockRef;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use self::accept::accept;
pub use self::accept::listen;
use self::budget::Budget;
use self::gate::Gate;
pub use self::limits::Limits;
use self::limits::STREAM_BUFFER_BYTES;
use self::memory::Allowance;
use self::tls::Certificates;
use self::worker::{Mailbox, Message};
use crate::config::{self, Config};
use crate::report::Activity;

/// How often the memory limits are read. An agent moves a proxy to its cgroup after the start.
const MEMORY_INTERVAL: Duration = Duration::from_secs(1);

/// The sockets for HTTP and for HTTPS.
pub type Listeners = [Option<TcpListener>; 2];

/// A running proxy. Dropping it closes all its connections.
#[derive(Debug)]
pub struct Proxy {
    /// Taken with the first configuration.
    listeners: Vec<(tokio::net::TcpListener, bool)>,
    acceptors: JoinSet<()>,
    _memory_watch: JoinSet<()>,
    workers: Arc<[Mailbox]>,
    certificates: Arc<Certificates>,
    gate: Arc<Gate>,
}

impl Proxy {
    /// Starts the worker threads. The proxy accepts connections once it has a configuration.
    pub fn start(listeners: Listeners, threads: usize, limits: Limits) -> io::Result<Self> {
        let certificates = Arc::new(Certificates::new()?);
        let acceptor = tls::acceptor(certificates.clone())?;
        let (budget, mut memory_watch) = (Arc::new(Budget::new(threads.max(1))), JoinSet::new());
        let allowance = move || match limits.memory {
            Some(bytes) => Allowance { bytes, includes_sockets: true },
            None => memory::allowance(Path::new("/")),
        };
        budget.allow(allowance());
        let watched = budget.clone();
        memory_watch.spawn(async move {
            loop {
                tokio::time::sleep(MEMORY_INTERVAL).await;
                watched.allow(allowance());
            }
        });
        for listener in listeners.iter().flatten() {
            // Accepted sockets inherit it. Another process may have opened the listener.
            SockRef::from(listener).set_tcp_notsent_lowat(STREAM_BUFFER_BYTES as u32)?;
        }
        let workers = (0..threads.max(1))
            .map(|index| worker::spawn(index, acceptor.clone(), limits, budget.clone()));
        let watched = listeners.into_iter().zip([false, true]).filter_map(|(listener, is_tls)| {
            Some(tokio::net::TcpListener::from_std(listener?).map(|it| (it, is_tls)))
        });
        Ok(Self {
            listeners: watched.collect::<io::Result<_>>()?,
            acceptors: JoinSet::new(),
            _memory_watch: memory_watch,
            workers: workers.collect::<io::Result<_>>()?,
            certificates,
            gate: Arc::new(Gate::new(limits.connections)),
        })
    }

    /// Replaces the configuration. Open connections and running requests continue.
    pub fn configure(&mut self, config: &Arc<Config>) {
        self.certificates.update(config);
        let balancers = config::settings(config)
            .map(|it| [&it.trusted_proxies[..], &it.proxy_protocol].concat());
        self.gate.trust(balancers.unwrap_or_default());
        self.send(|| Message::Configure(config.clone()));
        for (listener, is_tls) in self.listeners.drain(..) {
            self.acceptors.spawn(accept(listener, is_tls, self.gate.clone(), self.workers.clone()));
        }
    }

    /// Waits until every worker uses the latest configuration, and returns their activity. Fails if one has crashed.
    pub async fn activity(&self) -> io::Result<Activity> {
        let mut all = Activity { connections: self.connections(), ..Activity::default() };
        for worker in &*self.workers {
            let (reply, activity) = oneshot::channel();
            // The failure shows when the reply is awaited.
            let _ = worker.send(Message::Report(reply));
            all.merge(activity.await.map_err(|_| io::Error::other("a worker thread has exited"))?);
        }
        Ok(all)
    }

    /// Stops accepting, and asks each client to reconnect after its next response. No connection is closed early.
    pub async fn retire(&mut self) {
        self.listeners.clear();
        self.acceptors.shutdown().await;
        self.send(|| Message::Retire);
    }

    /// Returns the number of open client connections.
    pub fn connections(&self) -> usize {
        self.gate.open()
    }

    fn send(&self, message: impl Fn() -> Message) {
        for worker in &*self.workers {
            // `activity` reports a worker that has exited.
            let _ = worker.send(message());
        }
    }
}
