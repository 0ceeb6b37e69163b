//! The memory budget for request and response bodies. When it is exceeded, the connection that has held the most memory
//! for the longest time is closed.

use std::sync::LazyLock;

use bytes::Bytes;
use futures::FutureExt;
use futures::stream::unfold;
use http::Response;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Body, Frame};
use protocol_server::budget::{Budget, Class, Lease};
use tokio_util::sync::CancellationToken;

use super::reply::Reply;

/// The budget for all bodies in flight, in bytes.
const BUDGET_BYTES: usize = 128 << 20;
/// Responses up to this size are not counted. Larger ones are written in chunks of this size.
const CHUNK_BYTES: usize = 64 << 10;

static BUDGET: LazyLock<Budget> = LazyLock::new(|| Budget::new("the memory limit", BUDGET_BYTES));

/// One body's share of the budget, which is released on drop.
#[derive(Debug)]
pub(super) struct BodyBudget(Lease);

impl BodyBudget {
    pub(super) fn new(eviction: CancellationToken) -> Self {
        Self(BUDGET.lease_of(eviction))
    }

    /// Sets the body's current size.
    pub(super) fn set(&mut self, bytes: usize) {
        // An eviction closes the connection, so the caller need not react.
        let _ = self.0.resize(Class::Anonymous, bytes);
    }
}

/// Charges a large response to the budget until the client has read it.
pub(super) fn count(reply: Reply, eviction: CancellationToken) -> Reply {
    let size = reply.body().size_hint().exact().unwrap_or(0) as usize;
    if size <= CHUNK_BYTES {
        return reply;
    }
    let (head, body) = reply.into_parts();
    let bytes = body.collect().now_or_never().and_then(Result::ok);
    let bytes = bytes.map_or_default(http_body_util::Collected::to_bytes);
    let mut part = BodyBudget::new(eviction);
    part.set(bytes.len());
    let chunks = unfold((bytes, part), |(mut rest, part): (Bytes, BodyBudget)| async move {
        let chunk = rest.split_to(rest.len().min(CHUNK_BYTES));
        (!chunk.is_empty()).then(|| (Ok(Frame::data(chunk)), (rest, part)))
    });
    Response::from_parts(head, UnsyncBoxBody::new(StreamBody::new(chunks)))
}
