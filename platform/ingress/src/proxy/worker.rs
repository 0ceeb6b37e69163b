//! A thread that serves its share of the connections.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::TcpStream;
use std::rc::Rc;
use std::sync::Arc;

use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_local;
use tokio_rustls::TlsAcceptor;

use super::budget::{Account, Budget, Ledger};
use super::client::Shared;
use super::connection;
use super::gate::{self, Permit};
use super::hold::HeldRequests;
use super::limits::{Limits, POOL_IDLE};
use super::table::Table;
use crate::config::Config;
use crate::report::Activity;

/// A worker's queue. The connection limit bounds it.
pub(super) type Mailbox = mpsc::UnboundedSender<Message>;

/// A request to a worker. It handles them in order.
#[derive(Debug)]
pub(super) enum Message {
    Serve { socket: TcpStream, is_tls: bool, permit: Permit },
    Configure(Arc<Config>),
    Report(oneshot::Sender<Activity>),
    Retire,
}

/// Starts a worker, which runs until its mailbox is dropped.
pub(super) fn spawn(
    index: usize,
    acceptor: TlsAcceptor,
    limits: Limits,
    budget: Arc<Budget>,
) -> io::Result<Mailbox> {
    let (mailbox, messages) = mpsc::unbounded_channel();
    std::thread::Builder::new().name("proxy".into()).spawn(move || {
        let mut builder = Builder::new_current_thread();
        // `Proxy::activity` reports a worker that has exited.
        let runtime =
            builder.enable_io().enable_time().build_local(LocalOptions::default()).ok()?;
        let shared = Rc::new(Shared {
            acceptor,
            limits: Cell::new(limits),
            ledger: Rc::new(Ledger::new(budget)),
            table: RefCell::new(Table::new(index)),
            guesses: RefCell::default(),
            held: HeldRequests::default(),
            is_retired: Cell::new(false),
        });
        runtime.spawn_local(close_idle_connections(shared.clone()));
        runtime.spawn_local(shared.ledger.clone().watch());
        // As a task, it is polled only when a message arrives.
        runtime.block_on(runtime.spawn_local(run(shared, messages))).ok()
    })?;
    Ok(mailbox)
}

async fn run(shared: Rc<Shared>, mut messages: mpsc::UnboundedReceiver<Message>) {
    let defaults = shared.limits.get();
    while let Some(message) = messages.recv().await {
        match message {
            Message::Serve { socket, is_tls, permit } => {
                if let Ok(socket) = tokio::net::TcpStream::from_std(socket) {
                    let account = Account::open(&shared.ledger, gate::source(permit.address));
                    let opening =
                        connection::open(socket, shared.clone(), account.clone(), permit, is_tls);
                    let task = spawn_local(connection::serve(Box::pin(opening)));
                    account.task.get_or_init(|| task.abort_handle());
                }
            }
            Message::Configure(config) => {
                let mut table = shared.table.borrow_mut();
                table.update(&config);
                shared.limits.set(defaults.with(&table.settings.timeouts));
            }
            Message::Report(reply) => {
                let activity = shared.table.borrow_mut().activity();
                let (shed, requests) =
                    (shared.ledger.shed.take(), shared.table.borrow().requests.take());
                let _ = reply.send(Activity { shed, requests, ..activity });
            }
            Message::Retire => shared.is_retired.set(true),
        }
    }
}

async fn close_idle_connections(shared: Rc<Shared>) {
    loop {
        tokio::time::sleep(POOL_IDLE).await;
        shared.table.borrow().close_idle_connections();
    }
}
