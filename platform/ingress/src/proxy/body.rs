//! The bodies of requests and responses, which are streamed, and hold what they depend on until they end.

use std::error::Error;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::time::{Sleep, sleep};

use super::client::{Active, Client};
use super::limits::BODY_PROGRESS_BYTES;

/// A client sent its body too slowly.
#[derive(Debug, thiserror::Error)]
#[error("the request's body makes no progress")]
pub(super) struct SlowBody;

/// The body that a client sends.
#[derive(Default)]
pub(super) struct RequestBody {
    /// `None` is empty.
    inner: Option<Incoming>,
    /// `None` once it is complete.
    upload: Option<Box<Upload>>,
}

struct Upload {
    active: Active,
    /// The bytes that restart the timeout. `None` if there is no timeout.
    quota: Option<usize>,
    received: usize,
    timeout: Option<Pin<Box<Sleep>>>,
    is_complete: bool,
}

impl RequestBody {
    pub(super) fn new(inner: Incoming, client: &Rc<Client>, has_timeout: bool) -> Self {
        let upload = (!inner.is_end_stream()).then(|| {
            client.uploads.update(|it| it + 1);
            let quota = if inner.size_hint().exact().is_some() { BODY_PROGRESS_BYTES } else { 1 };
            Box::new(Upload {
                active: Active::new(client),
                quota: has_timeout.then_some(quota),
                received: 0,
                timeout: None,
                is_complete: false,
            })
        });
        Self { inner: Some(inner), upload }
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        let client = &self.active.0;
        client.uploads.update(|it| it - 1);
        client.has_abandoned_body.update(|it| it || !self.is_complete);
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = Box<dyn Error + Send + Sync>;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let this = self.get_mut();
        let Some(inner) = &mut this.inner else { return Poll::Ready(None) };
        let polled = Pin::new(&mut *inner).poll_frame(cx)?;
        let Some(upload) = &mut this.upload else { return polled.map(|it| it.map(Ok)) };
        let Poll::Ready(frame) = polled else {
            if upload.quota.is_none() {
                return Poll::Pending;
            }
            let limit = upload.active.0.shared.limits.body;
            ready!(upload.timeout.get_or_insert_with(|| Box::pin(sleep(limit))).as_mut().poll(cx));
            return Poll::Ready(Some(Err(SlowBody.into())));
        };
        let length = frame.as_ref().and_then(Frame::data_ref).map(Bytes::len);
        upload.received += length.unwrap_or(0);
        if upload.quota.is_some_and(|it| upload.received >= it) {
            (upload.received, upload.timeout) = (0, None);
        }
        if length.is_none() || inner.is_end_stream() {
            upload.is_complete = true;
            this.upload = None;
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.as_ref().is_none_or(Incoming::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.as_ref().map_or_else(|| SizeHint::with_exact(0), Incoming::size_hint)
    }
}

/// The body that a client receives. `L` is held until it ends.
pub(super) struct ResponseBody<L> {
    source: Source<L>,
    active: Active,
    is_undelivered: bool,
}

/// The origin of a response's body.
pub(super) enum Source<L> {
    Proxy(Option<Bytes>),
    Instance(Incoming, L),
}

impl<L> ResponseBody<L> {
    pub(super) fn new(source: Source<L>, active: Active) -> Self {
        Self { source, active, is_undelivered: false }
    }

    fn set_undelivered(&mut self, value: bool) {
        let earlier = std::mem::replace(&mut self.is_undelivered, value);
        self.active.0.undelivered.update(|it| it + u32::from(value) - u32::from(earlier));
    }
}

impl<L> Drop for ResponseBody<L> {
    fn drop(&mut self) {
        self.set_undelivered(false);
    }
}

impl<L: Unpin> Body for ResponseBody<L> {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let polled = match &mut self.source {
            Source::Proxy(text) => Poll::Ready(text.take().map(|it| Ok(Frame::data(it)))),
            Source::Instance(body, _) => Pin::new(body).poll_frame(cx),
        };
        self.set_undelivered(polled.is_ready());
        self.active.0.progress.update(|it| it + u64::from(polled.is_ready()));
        polled
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            Source::Proxy(text) => text.is_none(),
            Source::Instance(body, _) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Proxy(text) => SizeHint::with_exact(text.as_ref().map_or(0, Bytes::len) as u64),
            Source::Instance(body, _) => body.size_hint(),
        }
    }
}
