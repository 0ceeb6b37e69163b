//! Passes bodies between a client and an agent, with backpressure and within the life of the client's token.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{Response, StatusCode};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use protocol::media::RECORDIO;

use super::limits::Slot;
use crate::frontends::http::body::{ApiError, Body, boxed};
use crate::frontends::http::{caller, token};
use crate::frontends::transport::{Socket, Upload};
use crate::frontends::ui::proxy;
use crate::service::master::Master;
use crate::sessions::budget::Class;

/// How long a client may be silent to TCP keepalives, or leave a response unread. Long enough for a paused terminal.
const ACK_TIMEOUT: Duration = Duration::from_secs(3600);
/// The media types that an agent may serve from a master's origin.
const MEDIA_TYPES: [&str; 4] =
    [proxy::JSON, "application/x-protobuf", RECORDIO, "application/x-tar"];

/// The body of a request.
#[derive(Debug)]
pub(crate) enum Payload {
    Complete(Bytes),
    Arriving(Upload),
}

/// One relayed request. It counts as open until both of its bodies have ended.
pub(crate) struct Relay<'a> {
    master: &'a Master,
    parts: &'a Parts,
    slot: Arc<Slot>,
}

impl<'a> Relay<'a> {
    pub(crate) fn open(master: &'a Master, parts: &'a Parts) -> Result<Self, ApiError> {
        let principal = caller::authenticated(parts);
        let slot = Slot::take(principal)?.into();
        if let Some(socket) = parts.extensions.get::<Socket>() {
            socket.set_class(Class::of_client(principal.is_some()));
            socket.require_acks(ACK_TIMEOUT);
        }
        Ok(Self { master, parts, slot })
    }

    /// Returns the body for the agent: `received`, and then the rest of the upload.
    pub(crate) fn upload(&self, received: Bytes, upload: Upload) -> Body {
        upload.received(true);
        let rest =
            futures::stream::unfold((upload, self.slot.clone()), |(mut upload, slot)| async move {
                upload.next().await.map(|chunk| (chunk, (upload, slot)))
            });
        let chunks = futures::stream::iter([Ok(received)]).chain(rest);
        token::limit(
            self.master,
            self.parts,
            boxed(StreamBody::new(chunks.map(|it| it.map(Frame::data)))),
        )
    }

    /// Returns the agent's response to the client.
    pub(crate) fn respond(self, upstream: Response<Incoming>) -> Response<Body> {
        let named = upstream.headers().get(CONTENT_TYPE);
        let media_type = MEDIA_TYPES.into_iter().find(|it| named.is_some_and(|named| named == it));
        let headers = [protocol::files::FILE, "message-content-type"];
        let mut response =
            proxy::relay(upstream, media_type.unwrap_or("application/octet-stream"), &headers);
        // Clients would take these as the master's own.
        if response.status().is_redirection() || matches!(response.status().as_u16(), 401 | 503) {
            *response.status_mut() = StatusCode::BAD_GATEWAY;
        }
        self.hold(response)
    }

    /// Counts the request as open until a response's body has ended.
    pub(crate) fn hold(self, response: Response<Body>) -> Response<Body> {
        let slot = self.slot;
        let hold = move |error| {
            let _slot = &slot;
            error
        };
        response.map(|body| boxed(body.map_err(hold)))
    }
}
