//! Carries a follower's audit events to the leader, on a call that is authenticated like Raft's, and reports the
//! requests to change the quorum.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http::HeaderMap;
use protocol::quorum::change_request::Kind;
use protocol::quorum::{ChangeRequest, Frame};
use protocol::rpc::{self, ConnectOptions};
use tokio::sync::{mpsc, oneshot};
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};

/// Marks an `Ask` whose body is an audit event instead of a journal message.
pub(super) const HEADER: &str = "mesolith-audit";
/// The number of received events that can wait for the master.
const QUEUED_MAX: usize = 256;
/// A change of the quorum waits this long for its event. It then proceeds, because it may repair the journal.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(2);

/// What the quorum service has the master record.
#[derive(Debug)]
pub(crate) enum Report {
    /// A follower's encoded event.
    Event(Bytes),
    /// The headers and the description of an operator's request.
    QuorumChange(HeaderMap, String),
}

/// A report, and the channel that confirms its commit.
pub(crate) type Delivery = (Report, oneshot::Sender<()>);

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

    /// Records a request before the change, after which this master may no longer lead.
    pub(super) async fn record_change(&self, request: &Request<ChangeRequest>) {
        let ChangeRequest { node_id, address, .. } = request.get_ref();
        let change = match request.get_ref().kind() {
            Kind::Add => format!("requested to add {address}"),
            Kind::Replace => format!("requested to replace node {node_id} with {address}"),
            Kind::Remove => format!("requested to remove node {node_id}"),
            Kind::Transfer => format!("requested to transfer leadership to node {node_id}"),
        };
        let report = Report::QuorumChange(request.metadata().clone().into_headers(), change);
        let _ = tokio::time::timeout(CHANGE_TIMEOUT, self.receive(report)).await;
    }

    /// Responds once the event is committed.
    pub(super) async fn receive(&self, report: Report) -> Result<Frame, Status> {
        let failed = || Status::unavailable("cannot record the audit event");
        let (confirm, confirmed) = oneshot::channel();
        self.0.get().ok_or_else(failed)?.try_send((report, confirm)).map_err(|_| failed())?;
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
