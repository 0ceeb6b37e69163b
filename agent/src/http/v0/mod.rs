//! The v0 (libprocess) front end for executors. Messages become v1 calls and pass the same
//! validation; events return over a link to the executor's pid.

mod connection;
mod session;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_model::keys::ExecutorKey;
use libprocess::{Dialer, Inbound, Origin, Pid, RejectionLog};
use protocol::tls::Tls;
use protocol_server::limits;
use tokio::io::{AsyncRead, AsyncWrite};

use super::Api;
use super::metered::Meter;
use connection::Connection;
use session::Session;

/// The agent's process id.
const AGENT_ID: &str = "slave(1)";
/// Maximum size of a message from a registered or reconnecting executor.
const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// Maximum size of a message from any other client.
const UNREGISTERED_BYTES_MAX: usize = 64 << 10;

/// The state that all v0 connections share.
#[derive(Debug)]
pub(super) struct Frontend {
    api: Arc<Api>,
    own_pid: Pid,
    dialer: Dialer,
    log: RejectionLog,
    /// The registered executors, by container id.
    sessions: Mutex<HashMap<String, Arc<Session>>>,
}

impl Frontend {
    /// Starts the front end, and asks the v0 executors of an earlier run to reconnect. Returns
    /// `None` if the agent's address does not form a pid.
    pub(super) fn start(api: Arc<Api>, tls: Option<Tls>) -> Option<Arc<Self>> {
        let own_pid = Pid::new(AGENT_ID, api.address).ok()?;
        let (dialer, log) =
            (Dialer::new(tls, false, limits::open_files() / 4), RejectionLog::default());
        let frontend = Arc::new(Self { api, own_pid, dialer, log, sessions: Mutex::default() });
        let keys: Vec<_> = frontend.api.data.read().state.executors.keys().cloned().collect();
        for key in keys {
            Session::recover(&frontend, key);
        }
        Some(frontend)
    }

    /// Handles the messages of a connection until it closes. Calls `pin` when an executor has
    /// registered on it: from then on, closing the connection would shut that executor down.
    pub(super) async fn serve(
        self: Arc<Self>,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        origin: Origin,
        is_stranger: bool,
        mut pin: impl FnMut(),
    ) {
        let is_expected =
            lock(&self.sessions).values().any(|it| it.is_expected_from(origin.peer.ip()));
        let mut limit = if is_expected { MESSAGE_BYTES_MAX } else { UNREGISTERED_BYTES_MAX };
        let (stream, meter) = Meter::attach(stream, limit);
        let mut inbound = Inbound::new(stream, origin.peer.ip(), |id| id == AGENT_ID, limit);
        let mut connection = Connection::new(self.clone(), origin, is_stranger);
        loop {
            let envelope = tokio::select! {
                envelope = inbound.next(&self.log) => envelope,
                () = meter.evicted() => None,
            };
            let Some(envelope) = envelope else { return };
            meter.restart(0);
            if let Err(reason) = connection.receive(&envelope).await {
                self.log.warn(envelope.from, format_args!("{}: {reason}", envelope.name));
            }
            if connection.has_registered {
                limit = MESSAGE_BYTES_MAX;
                inbound.set_body_bytes_max(limit);
                pin();
            }
            meter.restart(limit);
        }
    }

    /// Returns the container of a custom executor that has not terminated.
    fn container_of(&self, key: &ExecutorKey) -> Option<String> {
        let data = self.api.data.read();
        let executor = data.state.executors.get(key)?;
        (executor.is_custom() && !executor.has_ended).then(|| executor.container_id.clone())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
