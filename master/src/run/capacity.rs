//! Divides the open-file limit between clients, other masters and the journal.
//!
//! When all client slots are busy, a new connection gets a reserved slot, which serves only the
//! quorum and health checks. An established subscription is never evicted.

use std::net::IpAddr;

use protocol_server::limits::{self, Connection, ConnectionLimiter};
use tokio::sync::Semaphore;

const RESERVED_CONNECTIONS: usize = 64;
/// Paths that a reserved connection may request, besides the quorum service.
const RESERVED_PATHS: [&str; 5] =
    ["/health", "/ready", "/metrics", "/metrics/prometheus", "/metrics/snapshot"];

#[derive(Debug)]
pub(super) struct Capacity {
    clients: ConnectionLimiter,
    reserved: ConnectionLimiter,
    is_full: bool,
}

/// The slot of one accepted connection.
#[derive(Debug)]
pub(super) struct Slot {
    pub(super) connection: Connection,
    pub(super) is_reserved: bool,
}

/// Returns the number of sockets for links to v0 schedulers: half of what clients leave.
pub(super) fn link_descriptors() -> usize {
    limits::raise_open_files();
    limits::open_files() / 8
}

impl Capacity {
    /// Raises the open-file limit, and leaves a quarter of it for files and outgoing connections.
    pub(super) fn new() -> Self {
        limits::raise_open_files();
        let open_files = limits::open_files();
        let clients = (open_files / 4 * 3)
            .saturating_sub(RESERVED_CONNECTIONS)
            .clamp(1, Semaphore::MAX_PERMITS);
        tracing::info!(open_files, clients, "connection limit set");
        let reserved = ConnectionLimiter::new(RESERVED_CONNECTIONS);
        Self { clients: ConnectionLimiter::new(clients), reserved, is_full: false }
    }

    pub(super) async fn admit(&mut self, peer: IpAddr) -> Slot {
        if let Some(connection) = self.clients.try_acquire(Some(peer)).await {
            self.is_full = false;
            return Slot { connection, is_reserved: false };
        }
        if !std::mem::replace(&mut self.is_full, true) {
            tracing::warn!(
                "connection limit reached: rejecting new clients; check the open-file limit"
            );
        }
        Slot { connection: self.reserved.acquire(Some(peer)).await, is_reserved: true }
    }
}

impl Slot {
    /// Checks whether this connection may request `path`.
    pub(super) fn allows(&self, path: &str) -> bool {
        !self.is_reserved
            || path.starts_with("/mesolith.quorum.")
            || RESERVED_PATHS.contains(&path.trim_start_matches("/master"))
    }
}
