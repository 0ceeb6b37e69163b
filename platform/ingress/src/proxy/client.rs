//! The state that the connections of a worker share, and that the requests of a connection share.

use std::cell::{Cell, RefCell};
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use http::HeaderValue;
use hyper::upgrade::OnUpgrade;
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;

use super::access::Guesses;
use super::budget::{Account, CONNECTION_BYTES, Charge, HEAD_COPIES, Ledger, TLS_BYTES};
use super::gate::Permit;
use super::hold::HeldRequests;
use super::limits::Limits;
use super::presence::Presence;
use super::table::Table;
use super::upstream::Login;

/// The state of a worker.
pub(super) struct Shared {
    pub(super) acceptor: TlsAcceptor,
    /// With the timeouts of the configuration.
    pub(super) limits: Cell<Limits>,
    pub(super) ledger: Rc<Ledger>,
    pub(super) table: RefCell<Table>,
    pub(super) guesses: RefCell<Guesses>,
    pub(super) held: HeldRequests,
    pub(super) is_retired: Cell<bool>,
}

/// One client connection.
pub(super) struct Client {
    pub(super) shared: Rc<Shared>,
    pub(super) account: Rc<Account>,
    _charge: Charge,
    permit: Permit,
    pub(super) presence: Presence,
    /// The client's address as text.
    pub(super) address: HeaderValue,
    pub(super) is_tls: bool,
    /// The number of requests so far.
    pub(super) requests: Cell<u64>,
    /// The number of [`Active`] guards.
    pub(super) active: Cell<u32>,
    /// The number of parts of responses that are not written yet.
    pub(super) undelivered: Cell<u32>,
    /// Whether the socket has not accepted everything that was written.
    pub(super) is_blocked: Cell<bool>,
    /// Grows whenever the client accepts part of a response.
    progress: Cell<u64>,
    pub(super) head: RefCell<Head>,
    /// Whether `head` may start with the rest of an abandoned body.
    pub(super) has_abandoned_body: Cell<bool>,
    /// The informational HTTP/1 responses that precede the next write.
    pub(super) interim: RefCell<Vec<u8>>,
    pub(super) login: RefCell<Option<Box<Login>>>,
    /// Set by a response that switches protocols.
    pub(super) tunnel: Cell<Option<Box<Tunnel>>>,
}

/// The bytes of the next HTTP/1 request that have arrived.
pub(super) struct Head {
    pub(super) bytes: Vec<u8>,
    charge: Charge,
}

/// The instance's side of a connection that has switched protocols.
pub(super) struct Tunnel {
    pub(super) upgrade: OnUpgrade,
    /// Whether the instance has left the configuration. `None` unless the protocol is WebSocket.
    pub(super) is_withdrawn: Option<Rc<Cell<bool>>>,
    /// Keeps the instance busy.
    pub(super) _lease: Rc<dyn std::any::Any>,
}

/// Marks a connection as busy with a request.
pub(super) struct Active(pub(super) Rc<Client>);

impl Client {
    pub(super) fn new(
        shared: Rc<Shared>,
        account: Rc<Account>,
        permit: Permit,
        presence: Presence,
        is_tls: bool,
    ) -> Rc<Self> {
        let address = HeaderValue::try_from(permit.address.to_string());
        Rc::new(Self {
            shared,
            _charge: account.charge(CONNECTION_BYTES + usize::from(is_tls) * TLS_BYTES),
            head: RefCell::new(Head { bytes: Vec::new(), charge: account.charge(0) }),
            account,
            permit,
            presence,
            address: address.unwrap_or_else(|_| HeaderValue::from_static("unknown")),
            is_tls,
            requests: Cell::new(0),
            active: Cell::new(0),
            undelivered: Cell::new(0),
            is_blocked: Cell::new(false),
            progress: Cell::new(0),
            has_abandoned_body: Cell::new(false),
            interim: RefCell::default(),
            login: RefCell::default(),
            tunnel: Cell::new(None),
        })
    }

    pub(super) fn ip(&self) -> IpAddr {
        self.permit.address
    }

    pub(super) fn limits(&self) -> Limits {
        self.shared.limits.get()
    }

    /// Records that the client has accepted part of a response.
    pub(super) fn note_progress(&self) {
        self.progress.update(|it| it + 1);
        self.account.note_progress();
    }
}

impl Head {
    pub(super) fn extend(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
        self.charge.set(self.bytes.len() * HEAD_COPIES, true);
    }

    pub(super) fn clear(&mut self) {
        self.bytes = Vec::new();
        self.charge.set(0, false);
    }
}

impl Active {
    pub(super) fn new(client: &Rc<Client>) -> Self {
        client.active.update(|it| it + 1);
        Self(client.clone())
    }
}

impl Drop for Active {
    fn drop(&mut self) {
        self.0.active.update(|it| it - 1);
    }
}

/// Measures for how long a condition has held while a counter stood still.
#[derive(Default)]
pub(super) struct Standstill(Option<(u64, Instant)>);

impl Standstill {
    pub(super) fn observe(&mut self, holds: bool, counter: u64) -> Duration {
        let same = self.0.filter(|(seen, _)| *seen == counter);
        self.0 = holds.then(|| same.unwrap_or_else(|| (counter, Instant::now())));
        self.0.map_or(Duration::ZERO, |(_, since)| since.elapsed())
    }

    /// Returns whether the client has accepted nothing for too long.
    pub(super) fn is_not_reading(&mut self, client: &Client) -> bool {
        let is_waiting = client.is_blocked.get() || client.undelivered.get() > 0;
        self.observe(is_waiting, client.progress.get()) > client.limits().send
    }
}
