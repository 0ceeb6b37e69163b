//! Opens an operator's SUBSCRIBE stream on the leader.

use bytes::Bytes;
use protocol::media::ContentType;
use protocol::v1::master::event;
use statemachine::cluster::Tick;
use tokio::sync::oneshot;

use super::OperatorError;
use crate::auth::Permissions;
use crate::leader::{Caller, ReplyTo};
use crate::service::effects::{HEARTBEAT_SECONDS, record};
use crate::service::master::Master;
use crate::service::render;
use crate::sessions::streams::Opened;
use crate::views::encoded::ResponseEncoder;
use crate::views::operator;

/// An open event stream with its encoded fixed records.
pub(crate) struct Subscription {
    pub(crate) events: Opened<Bytes>,
    pub(crate) subscribed: Bytes,
    pub(crate) heartbeat: Bytes,
}

/// Subscribes to events. The initial state is taken in the leader's command order, so that no
/// event is missed or duplicated.
pub(crate) async fn subscribe(
    master: &Master,
    term: u64,
    content_type: ContentType,
    permissions: Permissions,
) -> Result<Subscription, OperatorError> {
    let max = master.config.max_operator_event_stream_subscribers as usize;
    let opened = master.streams.open_operator(term, content_type, permissions.clone(), max);
    let (sender, receiver) = oneshot::channel();
    let ticket = ReplyTo::Operator(opened.session, sender);
    let submitted = master.inbox.submit(term, (Tick.into(), 0), Caller::default(), ticket).await;
    submitted.map_err(|_| OperatorError::LeadershipLost)?;
    let state = receiver.await.map_err(|_| OperatorError::LeadershipLost)?;
    let heartbeat = record(content_type, &operator::of_type(event::Type::Heartbeat));
    // Subscribers that start at the same event share one rendering.
    let (number, name) = (state.cluster.events.0, content_type.as_str());
    let subject = format!("SUBSCRIBE at {number} as {name}{}", permissions.whose());
    let documents = master.documents.clone();
    let begin = move || {
        let (state, renderer) = (&permissions.redacted(&state), &documents.renderer(&permissions));
        let event = ResponseEncoder { state, renderer, encoding: content_type }
            .subscribed(HEARTBEAT_SECONDS);
        // Some clients require each RecordIO record to be one HTTP chunk.
        let length = format!("{}\n", event.size());
        event.enclose(length.as_bytes(), b"").into_chunks().concat()
    };
    let subscribed = render::text(master, subject, begin).await?;
    Ok(Subscription { events: opened, subscribed, heartbeat })
}
