//! Streams a large response from its shared chunks, without copying them into one buffer.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::Response;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderValue};
use http::request::Parts;
use hyper::body::{Frame, SizeHint};
use protocol_server::http::gzip;
use statemachine::State;
use tokio::time::Sleep;

use super::body::{ApiError, Body, boxed};
use super::{caller, read};
use crate::auth::Permissions;
use crate::service::documents::{self, PacedRequest};
use crate::service::master::Master;
use crate::views::cache::Renderer;
use crate::views::document::Document;

/// The pacer is consulted once for about this many bytes.
const PACING_BYTES: usize = 256 << 10;

/// Responds with a view of the latest state. `subject` must identify `build` and its parameters.
pub(crate) async fn respond(
    master: &Arc<Master>,
    request: &Parts,
    subject: &str,
    content_type: &'static str,
    build: impl FnOnce(&Master, &State, &Permissions, &Renderer<'_>) -> Document + Send + 'static,
) -> Result<Response<Body>, ApiError> {
    let (permissions, accepts_gzip) =
        (caller::permissions(master, request), gzip::is_accepted(&request.headers));
    let request = PacedRequest::start(&master.documents);
    let rendered = documents::render(master, permissions, subject, accepts_gzip, build).await?;
    let remaining = rendered.chunks.iter().map(Bytes::len).sum();
    let body = ChunkedBody {
        chunks: rendered.chunks,
        position: 0,
        remaining,
        allowance: 0,
        request,
        delay: None,
    };
    let mut response = Response::new(boxed(body));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    if rendered.is_gzip {
        response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    read::mark(&mut response, rendered.index);
    Ok(response)
}

struct ChunkedBody {
    chunks: Arc<[Bytes]>,
    position: usize,
    remaining: usize,
    /// Bytes that the pacer has already granted.
    allowance: usize,
    request: PacedRequest,
    delay: Option<Pin<Box<Sleep>>>,
}

impl hyper::body::Body for ChunkedBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let Some(chunk) = self.chunks.get(self.position).cloned() else { return Poll::Ready(None) };
        if self.allowance < chunk.len() {
            let bytes = PACING_BYTES.max(chunk.len()).min(self.remaining - self.allowance);
            let delay = self.request.delay(bytes);
            self.allowance += bytes;
            self.delay = (!delay.is_zero()).then(|| Box::pin(tokio::time::sleep(delay)));
        }
        if let Some(delay) = &mut self.delay {
            ready!(delay.as_mut().poll(context));
            self.delay = None;
        }
        self.position += 1;
        self.remaining -= chunk.len();
        self.allowance -= chunk.len();
        Poll::Ready(Some(Ok(Frame::data(chunk))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.remaining as u64)
    }
}
