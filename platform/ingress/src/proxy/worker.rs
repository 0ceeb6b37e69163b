//! A thread that serves its share of the connections.

use std::io;
use std::net::TcpStream;
use std::rc::Rc;
use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};
use tokio::task::{LocalSet, spawn_local};
use tokio_rustls::TlsAcceptor;

use super::client::{Client, Shared};
use super::connection;
use super::gate::Permit;
use super::limits::{Limits, POOL_IDLE};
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
pub(super) fn spawn(acceptor: TlsAcceptor, limits: Limits) -> io::Result<Mailbox> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build()?;
    let (mailbox, messages) = mpsc::unbounded_channel();
    std::thread::Builder::new().name("proxy".into()).spawn(move || {
        let (tasks, shared) = (LocalSet::new(), Rc::new(Shared::new(acceptor, limits)));
        tasks.spawn_local(close_idle_connections(shared.clone()));
        // As a task, it is polled only when a message arrives.
        let _ = tasks.block_on(&runtime, tasks.spawn_local(run(shared, messages)));
    })?;
    Ok(mailbox)
}

async fn run(shared: Rc<Shared>, mut messages: mpsc::UnboundedReceiver<Message>) {
    while let Some(message) = messages.recv().await {
        match message {
            Message::Serve { socket, is_tls, permit } => {
                if let Ok(socket) = tokio::net::TcpStream::from_std(socket) {
                    let client = Client::new(shared.clone(), permit, is_tls);
                    spawn_local(connection::serve(socket, client));
                }
            }
            Message::Configure(config) => shared.table.borrow_mut().update(&config),
            Message::Report(reply) => drop(reply.send(shared.table.borrow_mut().activity())),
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
