//! The body of an HTTP/1 or HTTP/2 request, while it arrives.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::Request;
use hyper::body::{Body, Incoming};
use protocol_server::limits::{ActiveRequest, PendingBody};

use super::{ChargedBuffer, Socket};
use crate::sessions::budget::Class;

/// The estimated memory of a request's task and stream.
const REQUEST_BYTES: usize = 16 << 10;
/// An upper bound of the HTTP and TLS framing around one frame.
const FRAMING_BYTES: usize = 64;

/// A request body that moves its bytes out of the connection's charge as they are read.
#[derive(Debug)]
pub(crate) struct Upload {
    incoming: Incoming,
    socket: Socket,
    pending: PendingBody,
    head_bytes: usize,
}

impl Upload {
    /// Wraps the body of a request. Until it is complete, the connection counts as idle at the connection limit.
    pub(crate) fn wrap(
        request: Request<Incoming>,
        socket: &Socket,
        active: &ActiveRequest,
    ) -> Request<Self> {
        let headers = request.headers().iter();
        let headers =
            headers.map(|(name, value)| name.as_str().len() + value.len() + FRAMING_BYTES);
        let target = request.uri().path_and_query().map_or(0, |it| it.as_str().len());
        let head_bytes = target + headers.sum::<usize>();
        socket.open_body(head_bytes + FRAMING_BYTES);
        let (socket, pending) = (socket.clone(), active.expect_body());
        request.map(|incoming| Self { incoming, socket, pending, head_bytes })
    }

    /// Returns the number of remaining bytes, if the request declares it.
    pub(crate) fn declared_bytes(&self) -> Option<u64> {
        self.incoming.size_hint().exact()
    }

    /// Returns an empty buffer for the body. From now on the connection is charged to `class` too.
    pub(crate) fn buffer(&self, class: Class) -> ChargedBuffer {
        self.socket.set_class(class);
        let overhead = REQUEST_BYTES + self.head_bytes;
        ChargedBuffer { bytes: Vec::new(), lease: self.socket.lease(), class, overhead }
    }

    /// Records that the body, or the first message of a stream, is complete. `is_admitted` means that the request
    /// belongs to an authentication realm and satisfies it.
    pub(crate) fn received(&self, is_admitted: bool) {
        self.pending.received();
        if is_admitted {
            self.socket.establish();
        }
    }

    /// Returns the next data, or `None` at the end.
    pub(crate) async fn next(&mut self) -> Option<Result<Bytes, hyper::Error>> {
        poll_fn(|context| self.poll_next(context)).await
    }

    pub(super) fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, hyper::Error>>> {
        let polled = Pin::new(&mut self.incoming).poll_frame(context);
        let polled = polled.map_ok(|frame| frame.into_data().unwrap_or_default());
        match &polled {
            Poll::Ready(Some(Ok(data))) => self.socket.consume(data.len() + FRAMING_BYTES),
            Poll::Ready(_) => {}
            Poll::Pending => self.socket.body_is_drained(),
        }
        polled
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.socket.close_body();
    }
}
