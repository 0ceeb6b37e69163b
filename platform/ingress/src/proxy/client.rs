//! The state that the connections of a worker share, and that the requests of a connection share.

use std::cell::{Cell, RefCell};
use std::net::IpAddr;
use std::rc::Rc;

use http::HeaderValue;
use hyper::upgrade::OnUpgrade;
use tokio_rustls::TlsAcceptor;

use super::gate::Permit;
use super::limits::Limits;
use super::table::Table;

/// The state of a worker.
pub(super) struct Shared {
    pub(super) acceptor: TlsAcceptor,
    pub(super) limits: Limits,
    pub(super) table: RefCell<Table>,
    pub(super) is_retired: Cell<bool>,
}

impl Shared {
    pub(super) fn new(acceptor: TlsAcceptor, limits: Limits) -> Self {
        Self { acceptor, limits, table: RefCell::default(), is_retired: Cell::new(false) }
    }
}

/// One client connection.
pub(super) struct Client {
    pub(super) shared: Rc<Shared>,
    permit: Permit,
    /// The client's address as text.
    pub(super) address: HeaderValue,
    pub(super) is_tls: bool,
    /// The number of requests so far.
    pub(super) requests: Cell<u64>,
    /// The number of [`Active`] guards.
    pub(super) active: Cell<u32>,
    /// The number of request bodies that are incomplete.
    pub(super) uploads: Cell<u32>,
    /// The number of responses that wait for the client to accept their latest data.
    pub(super) undelivered: Cell<u32>,
    /// Whether the socket has not accepted everything that was written.
    pub(super) is_blocked: Cell<bool>,
    /// Grows whenever the client accepts part of a response.
    pub(super) progress: Cell<u64>,
    /// The bytes of the next HTTP/1 request that have arrived.
    pub(super) head: RefCell<Vec<u8>>,
    /// Whether `head` may start with the rest of an abandoned body.
    pub(super) has_abandoned_body: Cell<bool>,
    /// Set by a response that switches protocols.
    pub(super) tunnel: Cell<Option<Box<Tunnel>>>,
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
    pub(super) fn new(shared: Rc<Shared>, permit: Permit, is_tls: bool) -> Rc<Self> {
        let address = HeaderValue::try_from(permit.address.to_string());
        Rc::new(Self {
            shared,
            permit,
            address: address.unwrap_or_else(|_| HeaderValue::from_static("unknown")),
            is_tls,
            requests: Cell::new(0),
            active: Cell::new(0),
            uploads: Cell::new(0),
            undelivered: Cell::new(0),
            is_blocked: Cell::new(false),
            progress: Cell::new(0),
            head: RefCell::default(),
            has_abandoned_body: Cell::new(false),
            tunnel: Cell::new(None),
        })
    }

    pub(super) fn ip(&self) -> IpAddr {
        self.permit.address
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
