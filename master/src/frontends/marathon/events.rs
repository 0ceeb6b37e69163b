//! `/v2/events`: server-sent events, derived from the entries that this master applies.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use http::request::Parts;
use http::{HeaderValue, Response, header};
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Frame;
use protocol::access::Action;
use scheduler::stored;
use scheduler_api::Request;
use serde_json::{Value, json};
use statemachine::Principal;
use tokio::sync::{OwnedSemaphorePermit, broadcast};

use crate::frontends::http::body::{ApiError, Body, boxed};
use crate::frontends::http::caller;
use crate::quorum::replica::Applied;
use crate::service::builtin::Snapshot;
use crate::service::master::Master;

pub(super) const MEDIA_TYPE: &str = "text/event-stream";
/// The interval of the blank lines that keep an idle connection open.
const KEEPALIVE: Duration = Duration::from_secs(10);

struct Subscription {
    master: Arc<Master>,
    principal: Option<Principal>,
    /// The requested event types; all if empty.
    types: Vec<String>,
    applied: broadcast::Receiver<Applied>,
    conflicts: broadcast::Receiver<Value>,
    /// A state before the entries that are still to be sent, and its successor with its index.
    earlier: scheduler_core::State,
    later: (u64, scheduler_core::State),
    _slot: OwnedSemaphorePermit,
}

pub(super) fn subscribe(
    master: &Arc<Master>,
    parts: &Parts,
    request: &Request,
) -> Result<Response<Body>, ApiError> {
    let slot = master.listeners.clone().try_acquire_owned().map_err(|_| {
        ApiError::TooMany(
            KEEPALIVE,
            "Too many subscribers (--max-operator-event-stream-subscribers)".into(),
        )
    })?;
    let (applied, machines) = (master.committed.listen(), master.committed.machines());
    let subscription = Subscription {
        master: master.clone(),
        principal: caller::authenticated(parts).cloned(),
        types: request.parameters("event_type").map(str::to_owned).collect(),
        applied,
        conflicts: master.builtin.conflicts.subscribe(),
        earlier: machines.scheduler.clone(),
        later: (machines.cluster.index, machines.scheduler.clone()),
        _slot: slot,
    };
    let fields = json!({"remoteAddress": caller::operator(parts).origin.as_deref()});
    let attached = subscription.encode(&[marathon::events::event(
        "event_stream_attached",
        master.now(),
        fields,
    )]);
    let first = futures::stream::iter([attached.unwrap_or(Bytes::from_static(b"\r\n"))]);
    let rest =
        futures::stream::unfold(subscription, |mut it| async { Some((it.next().await?, it)) });
    let body = boxed(StreamBody::new(
        first.chain(rest).map(|chunk| Ok::<_, Infallible>(Frame::data(chunk))),
    ));
    let mut response = Response::new(until_leader_changes(master, body));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    Ok(response)
}

/// Ends a stream when leadership changes, so that its client reconnects and lists the apps again.
pub(super) fn until_leader_changes(master: &Master, body: Body) -> Body {
    let mut leadership = master.leadership.subscribe();
    let current = leadership.borrow_and_update().clone();
    let changed = async move { drop(leadership.wait_for(|it| *it != current).await) };
    boxed(StreamBody::new(BodyStream::new(body).take_until(changed)))
}

impl Subscription {
    /// Returns the next chunk. A client that is too slow for the buffer of entries is disconnected.
    async fn next(&mut self) -> Option<Bytes> {
        let deadline = tokio::time::Instant::now() + KEEPALIVE;
        loop {
            let applied = tokio::select! {
                applied = self.applied.recv() => applied,
                Ok(event) = self.conflicts.recv() => {
                    // The reason can name any service.
                    let permissions = self.master.access.permissions(self.principal.as_ref());
                    let may_view = permissions.may_all(Action::ViewFrameworks)
                        && permissions.may_all(Action::ViewTasks);
                    match self.encode(&[event]).filter(|_| may_view) {
                        Some(chunk) => return Some(chunk),
                        None => continue,
                    }
                }
                () = tokio::time::sleep_until(deadline) => return Some(Bytes::from_static(b"\r\n")),
            };
            let Applied::Entry(committed) = applied.ok()? else { return None };
            let snapshot = Snapshot::latest(&self.master);
            let machines = &snapshot.machines;
            if committed.index > self.later.0 {
                self.earlier = std::mem::replace(
                    &mut self.later,
                    (machines.cluster.index, machines.scheduler.clone()),
                )
                .1;
            }
            if machines.scheduler.is_unused() {
                continue;
            }
            let entry = stored::entry(&committed.payload).ok()?;
            let permissions = self.master.access.permissions(self.principal.as_ref());
            let context = snapshot.context(&self.master, &permissions);
            if let Some(chunk) =
                self.encode(&marathon::events::of_entry(context, &self.earlier, &entry))
            {
                return Some(chunk);
            }
        }
    }

    fn encode(&self, events: &[Value]) -> Option<Bytes> {
        let named = events.iter().filter_map(|event| Some((event["eventType"].as_str()?, event)));
        let selected = named
            .filter(|(name, _)| self.types.is_empty() || self.types.iter().any(|it| it == name));
        let records: Vec<String> = selected
            .map(|(name, event)| format!("event: {name}\r\ndata: {event}\r\n\r\n"))
            .collect();
        (!records.is_empty()).then(|| records.concat().into())
    }
}
