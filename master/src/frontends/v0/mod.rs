//! The v0 (libprocess) front end of the scheduler service.
//!
//! A [`Connection`] receives messages and submits them as v1 calls. Each subscribed scheduler has a
//! [`Session`], whose task forwards its events over a link to the scheduler's pid. Apache Mesos agents use the same
//! transport and authentication, and their messages are passed on to [`mesos_agents`].

mod agents;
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
use crate::frontends::mesos_agents::{self, MESSAGE_BYTES_MAX};
use crate::frontends::transport::{Socket, UNAUTHENTICATED_BYTES_MAX};
use crate::service::master::Master;
use crate::sessions::budget::Class;
use authentication::Authenticator;
use connection::Connection;
use session::Session;

/// The master's process id.
const MASTER_ID: &str = "master";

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
    mesos_agents: mesos_agents::Frontend,
    sessions: Mutex<HashMap<Pid, Arc<Session>>>,
}

impl Frontend {
    pub(crate) fn new(master: Arc<Master>, dialer: Dialer) -> Arc<Self> {
        let (log, authenticator) = (RejectionLog::default(), Authenticator::default());
        let mesos_agents = mesos_agents::Frontend::new(master.clone(), dialer.clone());
        Arc::new(Self {
            master,
            dialer,
            log,
            authenticator,
            mesos_agents,
            sessions: Mutex::default(),
        })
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
        let is_receiver = |id: &str| {
            id == MASTER_ID
                || id.starts_with(authentication::ID_PREFIX)
                || id.starts_with(mesos_agents::OBSERVER_PREFIX)
        };
        let limit = self.read_bytes_max(false);
        let mut inbound = Inbound::new(stream, origin.peer.ip(), is_receiver, limit);
        let release = |bytes: usize| socket.consume(bytes);
        let Some(first) = inbound.next_with(&self.log, &release).await else { return };
        let Some(own_pid) = self.own_pid(&first.host, local) else { return };
        let mut connection = Connection::new(self.clone(), origin, own_pid);
        let (mut next, mut guard) = (Some(first), None);
        while let Some(envelope) = next {
            connection.receive(&envelope).await;
            if guard.is_none()
                && (connection.has_session(&envelope.from) || connection.agent.has_session())
            {
                guard = Some(pin());
                socket.establish();
                socket.require_acks(self.master.config.scheduler_connection_timeout);
            }
            drop(envelope);
            socket.consume(usize::MAX);
            socket.set_class(Class::of_client(!connection.grants.is_empty()));
            inbound.set_body_bytes_max(self.read_bytes_max(!connection.grants.is_empty()));
            next = inbound.next_with(&self.log, &release).await;
        }
    }

    /// Returns the size of the largest message that any kind of client may send on a connection.
    fn read_bytes_max(&self, is_authenticated: bool) -> usize {
        let access = &self.master.access;
        let is_open_to_agents =
            self.master.config.migration.accepts_mesos_agents() && !access.requires(Realm::Agents);
        message_bytes_max(
            !is_authenticated && !is_open_to_agents && access.requires(Realm::Scheduler),
        )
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
