//! Streams a large response from its shared chunks, without copying them into one buffer.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::FutureExt;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderValue};
use http::request::Parts;
use http::{Method, Response};
use hyper::body::{Frame, SizeHint};
use protocol_server::http::gzip;
use statemachine::State;
use tokio::time::{Sleep, sleep};

use super::body::{ApiError, Body, boxed};
use super::{caller, read};
use crate::service::documents::{self, PacedRequest, RenderedDocument, Source, Variant};
use crate::service::master::Master;
use crate::service::operator::OperatorError;
use crate::sessions::render_pool::{OPENING_DELAY, Waiting};
use crate::views::document::Document;

/// The pacer is consulted once for about this many bytes.
const PACING_BYTES: usize = 256 << 10;

/// A view of the state.
pub(crate) struct View {
    /// Identifies the function that builds the view, and its parameters.
    pub(crate) subject: String,
    pub(crate) content_type: &'static str,
    /// See [`Variant::has_opening`].
    pub(crate) has_opening: bool,
}

/// Responds with a view of the latest state. If rendering is slow, the view's opening is sent first, and the response has
/// no `Content-Length`. `narrow` drops what the view does not need of the state.
pub(crate) async fn respond(
    master: &Arc<Master>,
    request: &Parts,
    View { subject, content_type, has_opening }: View,
    narrow: impl FnOnce(&State) -> State + Send + 'static,
    build: impl FnOnce(Source<'_>) -> Document + Send + 'static,
) -> Result<Response<Body>, ApiError> {
    let variant = Variant {
        subject,
        accepts_gzip: gzip::is_accepted(&request.headers),
        has_opening: has_opening && request.method != Method::HEAD,
    };
    let paced = PacedRequest::start(&master.documents);
    let job =
        documents::render(master, caller::permissions(master, request), &variant, narrow, build);
    let (rendered, rest) = tokio::select! {
        biased;
        whole = job.whole.clone() => (whole, None),
        Some(opening) = sleep(OPENING_DELAY).then(|()| job.opening) => (Some(opening), Some(job.whole)),
    };
    let rendered = rendered
        .ok_or_else(|| OperatorError::Unavailable(format!("cannot render {}", variant.subject)))?;
    let remaining = rendered.chunks.iter().map(Bytes::len).sum();
    // A slow or long response starts at once, so that its client does not time out while others are served.
    let starts_at_once = rest.is_some() || remaining > 4 * PACING_BYTES;
    let body = ChunkedBody {
        chunks: rendered.chunks,
        rest,
        position: 0,
        remaining,
        allowance: if starts_at_once { PACING_BYTES.min(remaining) } else { 0 },
        request: paced,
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
    /// The whole document, while `chunks` are only its opening.
    rest: Option<Waiting<RenderedDocument>>,
    position: usize,
    remaining: usize,
    /// Bytes that the pacer has already granted.
    allowance: usize,
    request: PacedRequest,
    delay: Option<Pin<Box<Sleep>>>,
}

impl hyper::body::Body for ChunkedBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if self.position == self.chunks.len()
            && let Some(rest) = &mut self.rest
        {
            let whole = ready!(rest.poll_unpin(context));
            self.rest = None;
            self.chunks = whole.ok_or_else(|| io::Error::other("rendering failed"))?.chunks;
            self.remaining = self.chunks.iter().skip(self.position).map(Bytes::len).sum();
        }
        let Some(chunk) = self.chunks.get(self.position).cloned() else { return Poll::Ready(None) };
        if self.allowance < chunk.len() {
            let bytes = PACING_BYTES.max(chunk.len()).min(self.remaining - self.allowance);
            let delay = self.request.delay(bytes);
            self.allowance += bytes;
            self.delay = (!delay.is_zero()).then(|| Box::pin(sleep(delay)));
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
        match self.rest {
            Some(_) => SizeHint::new(),
            None => SizeHint::with_exact(self.remaining as u64),
        }
    }
}
