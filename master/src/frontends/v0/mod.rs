//! The v0 (libprocess) front end of the scheduler service.
//!
//! A [`Connection`] receives messages and submits them as v1 calls. Each subscribed scheduler has a
//! [`Session`], whose task forwards its events over a link to the scheduler's pid.

mod authentication;
mod calls;
mod connection;
mod session;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use libprocess::{Dialer, Inbound, Origin, Pid, RejectionLog};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::auth::Realm;
use crate::frontends::transport::{Socket, UNAUTHENTICATED_BYTES_MAX};
use crate::service::master::Master;
use crate::sessions::budget::Class;
use authentication::Authenticator;
use connection::Connection;
use session::Session;

/// The master's process id.
const MASTER_ID: &str = "master";
/// Maximum size of a message, the same as for a v1 request.
const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// The texts of Mesos, which frameworks match on.
const DISCONNECTED: &str = "Framework disconnected";
const FAILED_OVER: &str = "Framework failed over";
const REMOVED: &str = "Framework has been removed";

/// The state that all v0 connections share.
#[derive(Debug)]
pub(crate) struct Frontend {
    master: Arc<Master>,
    dialer: Dialer,
    log: RejectionLog,
    authenticator: Authenticator,
    sessions: Mutex<HashMap<Pid, Arc<Session>>>,
}

impl Frontend {
    pub(crate) fn new(master: Arc<Master>, dialer: Dialer) -> Arc<Self> {
        let (log, authenticator) = (RejectionLog::default(), Authenticator::default());
        Arc::new(Self { master, dialer, log, authenticator, sessions: Mutex::default() })
    }

    /// Handles the messages of a connection, accepted on `local`, until it closes. Once a scheduler
    /// has a session on it, the guard from `pin` is held to prevent its eviction.
    pub(crate) async fn serve<G>(
        self: Arc<Self>,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        socket: &Socket,
        origin: Origin,
        local: SocketAddr,
        pin: impl Fn() -> G,
    ) {
        let is_receiver = |id: &str| id == MASTER_ID || id.starts_with(authentication::ID_PREFIX);
        let limit = message_bytes_max(self.master.access.requires(Realm::Scheduler));
        let mut inbound = Inbound::new(stream, origin.peer.ip(), is_receiver, limit);
        let Some(first) = inbound.next(&self.log).await else { return };
        let Some(own_pid) = self.own_pid(&first.host, local) else { return };
        let mut connection = Connection::new(self.clone(), origin, own_pid);
        let (mut next, mut guard) = (Some(first), None);
        while let Some(envelope) = next {
            connection.receive(&envelope).await;
            if guard.is_none() && connection.has_session(&envelope.from) {
                guard = Some(pin());
                socket.establish();
                socket.require_acks(self.master.options.scheduler_connection_timeout);
            }
            drop(envelope);
            socket.consume(usize::MAX);
            socket.set_class(Class::of_client(!connection.grants.is_empty()));
            inbound.set_body_bytes_max(message_bytes_max(connection.needs_authentication()));
            next = inbound.next(&self.log).await;
        }
    }

    /// Returns the pid that the client dialed. Drivers ignore messages from any other sender.
    fn own_pid(&self, host_header: &str, local: SocketAddr) -> Option<Pid> {
        let config = &self.master.config;
        let ip = config.advertise_ip.unwrap_or(local.ip().to_canonical());
        let address = SocketAddr::new(ip, config.advertise_port.unwrap_or(local.port()));
        Pid::new(MASTER_ID, host_header).or_else(|_| Pid::new(MASTER_ID, address)).ok()
    }

    fn session(&self, pid: &Pid) -> Option<Arc<Session>> {
        lock(&self.sessions).get(pid).cloned()
    }
}

fn message_bytes_max(needs_authentication: bool) -> usize {
    if needs_authentication { UNAUTHENTICATED_BYTES_MAX } else { MESSAGE_BYTES_MAX }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
