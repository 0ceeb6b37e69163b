//! Tokio channels behind the state machine's outlets.

use std::fmt::Debug;
use std::sync::Arc;

use agent_core::outlet::Outlet;
use tokio::sync::mpsc;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The receiving end of an outlet.
#[derive(Debug)]
pub(crate) struct OutletReceiver<T> {
    pub(crate) messages: mpsc::Receiver<T>,
    /// Cancelled when the outlet is dropped. Unread messages remain.
    pub(crate) closed: CancellationToken,
    /// Cancelled when a newer stream replaces this one.
    pub(crate) replaced: CancellationToken,
}

#[derive(Debug)]
struct ChannelOutlet<T> {
    sender: mpsc::Sender<T>,
    replaced: CancellationToken,
    _open: DropGuard,
}

/// Creates an outlet that queues at most `capacity` messages.
pub(crate) fn outlet<T: Debug + Send + 'static>(
    capacity: usize,
) -> (Arc<dyn Outlet<T>>, OutletReceiver<T>) {
    let (sender, messages) = mpsc::channel(capacity);
    let (closed, replaced) = (CancellationToken::new(), CancellationToken::new());
    let outlet =
        ChannelOutlet { sender, replaced: replaced.clone(), _open: closed.clone().drop_guard() };
    (Arc::new(outlet), OutletReceiver { messages, closed, replaced })
}

impl<T: Debug + Send> Outlet<T> for ChannelOutlet<T> {
    fn try_send(&self, message: T) -> bool {
        self.sender.try_send(message).is_ok()
    }

    fn queued(&self) -> usize {
        self.sender.max_capacity() - self.sender.capacity()
    }

    fn supersede(&self) {
        self.replaced.cancel();
    }
}
