//! Carries a follower's audit events to the leader, on a call that is authenticated like Raft's.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use protocol::quorum::Frame;
use protocol::rpc::{self, ConnectOptions};
use tokio::sync::{mpsc, oneshot};
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};

/// Marks an `Ask` whose body is an audit event instead of a journal message.
pub(super) const HEADER: &str = "mesolith-audit";
/// The number of received events that can wait for the master.
const QUEUED_MAX: usize = 256;

/// An encoded event, and the channel that confirms its commit.
pub(crate) type Delivery = (Bytes, oneshot::Sender<()>);

/// Passes received events from the quorum service to the master, which starts later.
#[derive(Clone, Debug, Default)]
pub(crate) struct AuditReceiver(Arc<OnceLock<mpsc::Sender<Delivery>>>);

impl AuditReceiver {
    /// Starts accepting events.
    pub(crate) fn open(&self) -> mpsc::Receiver<Delivery> {
        let (sender, receiver) = mpsc::channel(QUEUED_MAX);
        let _ = self.0.set(sender);
        receiver
    }

    /// Responds once the event is committed.
    pub(super) async fn receive(&self, body: Bytes) -> Result<Frame, Status> {
        let failed = || Status::unavailable("cannot record the audit event");
        let (confirm, confirmed) = oneshot::channel();
        self.0.get().ok_or_else(failed)?.try_send((body, confirm)).map_err(|_| failed())?;
        confirmed.await.map(|()| Frame { body: Bytes::new() }).map_err(|_| failed())
    }
}

/// Sends an event to the leader, and returns whether it was committed.
pub(crate) async fn send(leader: &str, options: &ConnectOptions, body: Bytes) -> bool {
    let Ok(channel) = rpc::channel(leader, options) else { return false };
    let mut request = Request::new(Frame { body });
    request.metadata_mut().insert(HEADER, MetadataValue::from_static("1"));
    rpc::quorum_client(channel).ask(request).await.is_ok()
}
