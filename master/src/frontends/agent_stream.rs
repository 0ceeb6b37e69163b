//! The response body of an agent's session. tonic's encoder would keep a buffer as large as the longest burst of
//! directives for each agent.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{Extensions, HeaderMap, HeaderValue, Response};
use hyper::body::Frame;

use crate::frontends::http::{Body, boxed};
use crate::sessions::streams::Opened;

/// Queued messages are sent together up to this size.
const FRAME_BYTES: usize = 32 << 10;

type Queue = Opened<Vec<u8>>;

/// Carries the queue through tonic, whose response extensions must be cloneable.
#[derive(Clone)]
struct Attachment(Arc<Mutex<Option<Queue>>>);

/// Marks a gRPC response as the start of this stream.
pub(super) fn attach(extensions: &mut Extensions, queue: Queue) {
    extensions.insert(Attachment(Arc::new(Mutex::new(Some(queue)))));
}

/// Replaces the body of a response that has a stream attached.
pub(crate) fn with_attached(mut response: Response<Body>) -> Response<Body> {
    let attachment = response.extensions_mut().remove::<Attachment>();
    match attachment.and_then(|it| it.0.lock().ok()?.take()) {
        Some(queue) => response.map(|_| boxed(Directives(Some(queue)))),
        None => response,
    }
}

/// The queued messages in gRPC framing. The queue is `None` after the trailers.
struct Directives(Option<Queue>);

impl hyper::body::Body for Directives {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let Some(queue) = &mut self.0 else { return Poll::Ready(None) };
        let Some(first) = ready!(queue.drain.poll_next(context)) else {
            self.0 = None;
            let mut trailers = HeaderMap::new();
            trailers.insert(tonic::Status::GRPC_STATUS, HeaderValue::from_static("0"));
            return Poll::Ready(Some(Ok(Frame::trailers(trailers))));
        };
        let mut frame = Vec::new();
        append(&mut frame, &first);
        while frame.len() < FRAME_BYTES
            && let Some(next) = queue.drain.try_next()
        {
            append(&mut frame, &next);
        }
        Poll::Ready(Some(Ok(Frame::data(frame.into()))))
    }
}

/// Appends the flag for no compression, the length and the message.
fn append(frame: &mut Vec<u8>, message: &[u8]) {
    let length = message.len();
    frame.reserve(1 + size_of::<u32>() + length);
    frame.push(0);
    frame.extend_from_slice(&(length as u32).to_be_bytes());
    frame.extend_from_slice(message);
}
