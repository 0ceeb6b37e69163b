//! The body of a response, which is streamed, and holds what it depends on until it ends.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};
use hyper::body::{Body, Frame, SizeHint};

use super::budget::{BACKLOG_BYTES, Charge};
use super::client::Active;
use super::compress::Gzip;
use super::upstream::Lease;

/// What a queue needs for a [`Chunk`] besides its data.
const CHUNK_OVERHEAD_BYTES: usize = 256;
/// The number of buffers that keep the size of a response's largest part.
const GROWN_BUFFERS: usize = 4;

/// The origin of a response's body.
pub(super) enum Source {
    Proxy(Option<Bytes>),
    Instance(Lease, Option<Box<Gzip>>),
}

/// The body that a client receives.
pub(super) struct ResponseBody {
    source: Source,
    active: Active,
    charge: Charge,
    /// The charge of the exchange without the body.
    base: usize,
    /// How much the instance can send while the client accepts nothing.
    backlog: usize,
    largest: usize,
}

impl ResponseBody {
    pub(super) fn new(source: Source, active: Active, charge: Charge, base: usize) -> Self {
        let length = match &source {
            Source::Proxy(_) => Some(0),
            Source::Instance(lease, _) => lease.body.size_hint().exact(),
        };
        let backlog = length.map_or(BACKLOG_BYTES, |it| it.min(BACKLOG_BYTES as u64) as usize);
        Self { source, active, charge, base, backlog, largest: 0 }
    }

    pub(super) fn chunk(&mut self, bytes: Bytes) -> Chunk {
        let client = &self.active.0;
        self.largest = self.largest.max(bytes.len());
        client.undelivered.update(|it| it + 1);
        let charge = client.account.charge_stalled(bytes.len() + CHUNK_OVERHEAD_BYTES);
        Chunk { bytes, active: Active::new(client), _charge: charge }
    }
}

impl Body for ResponseBody {
    type Data = Chunk;
    type Error = hyper::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Chunk>, Self::Error>>> {
        let this = self.get_mut();
        let polled = match &mut this.source {
            Source::Proxy(text) => Poll::Ready(text.take().map(|it| Ok(Frame::data(it)))),
            Source::Instance(lease, None) => Pin::new(&mut lease.body).poll_frame(cx),
            Source::Instance(lease, Some(gzip)) => gzip.poll_frame(&mut lease.body, cx),
        };
        // After a frame, the next poll waits for the client.
        let held = if polled.is_ready() { BACKLOG_BYTES } else { this.largest * GROWN_BUFFERS };
        this.charge.set(this.base + held.min(this.backlog), polled.is_ready());
        polled.map_ok(|frame| frame.map_data(|it| this.chunk(it)))
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            Source::Proxy(text) => text.is_none(),
            Source::Instance(lease, None) => lease.body.is_end_stream(),
            Source::Instance(_, Some(gzip)) => gzip.is_finished(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Proxy(text) => SizeHint::with_exact(text.as_ref().map_or(0, Bytes::len) as u64),
            Source::Instance(lease, None) => lease.body.size_hint(),
            Source::Instance(_, Some(_)) => SizeHint::default(),
        }
    }
}

/// A part of a response on its way to the client. It can wait in a queue long after its body has ended.
pub(super) struct Chunk {
    bytes: Bytes,
    active: Active,
    _charge: Charge,
}

impl Buf for Chunk {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
        self.active.0.note_progress();
    }
}

impl Drop for Chunk {
    fn drop(&mut self) {
        self.active.0.undelivered.update(|it| it - 1);
    }
}
