//! The memory budget for request and response bodies. When it is exceeded, the connection that has held the most memory
//! for the longest time is closed.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::FutureExt;
use futures::stream::unfold;
use http::Response;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Body, Frame};
use tokio_util::sync::CancellationToken;

use super::reply::Reply;

/// The budget for all bodies in flight, in bytes.
const BUDGET_BYTES: usize = 128 << 20;
/// Responses up to this size are not counted. Larger ones are written in chunks of this size.
const CHUNK_BYTES: usize = 64 << 10;
/// The minimum age with which a body is weighted.
const MIN_AGE: Duration = Duration::from_millis(10);

static MEMORY: Mutex<Memory> = Mutex::new(Memory { parts: BTreeMap::new(), all: 0 });

struct Memory {
    parts: BTreeMap<u64, Usage>,
    all: usize,
}

/// The memory of one body.
struct Usage {
    bytes: usize,
    /// When it was last empty or released memory.
    since: Instant,
    /// Closes its connection.
    eviction: CancellationToken,
}

impl Memory {
    /// Closes connections until the remaining bodies fit the budget.
    fn evict(&self, now: Instant) {
        let mut all = self.all;
        if all <= BUDGET_BYTES {
            return;
        }
        let mut parts: Vec<_> = self.parts.values().collect();
        parts.sort_by_key(|part| {
            Reverse(part.bytes as u128 * (now.duration_since(part.since) + MIN_AGE).as_millis())
        });
        for part in parts {
            if all <= BUDGET_BYTES {
                return;
            }
            all -= part.bytes;
            part.eviction.cancel();
        }
    }
}

/// One body's share of the budget, which is released on drop.
#[derive(Debug)]
pub(super) struct BodyBudget(u64);

impl BodyBudget {
    pub(super) fn new(eviction: CancellationToken) -> Self {
        let mut memory = lock();
        let number = memory.parts.last_key_value().map_or(0, |(last, _)| last + 1);
        memory.parts.insert(number, Usage { bytes: 0, since: Instant::now(), eviction });
        Self(number)
    }

    /// Sets the body's current size.
    pub(super) fn set(&self, bytes: usize) {
        let (mut memory, now) = (lock(), Instant::now());
        let Some(own) = memory.parts.get_mut(&self.0) else { return };
        let before = std::mem::replace(&mut own.bytes, bytes);
        if before == 0 || bytes < before {
            own.since = now;
        }
        memory.all = memory.all + bytes - before;
        memory.evict(now);
    }
}

impl Drop for BodyBudget {
    fn drop(&mut self) {
        let mut memory = lock();
        let own = memory.parts.remove(&self.0);
        memory.all -= own.map_or(0, |own| own.bytes);
    }
}

fn lock() -> MutexGuard<'static, Memory> {
    MEMORY.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Charges a large response to the budget until the client has read it.
pub(super) fn count(reply: Reply, eviction: CancellationToken) -> Reply {
    let size = reply.body().size_hint().exact().unwrap_or(0) as usize;
    if size <= CHUNK_BYTES {
        return reply;
    }
    let (head, body) = reply.into_parts();
    let bytes = body.collect().now_or_never().and_then(Result::ok);
    let bytes = bytes.map(http_body_util::Collected::to_bytes).unwrap_or_default();
    let part = BodyBudget::new(eviction);
    part.set(bytes.len());
    let chunks = unfold((bytes, part), |(mut rest, part): (Bytes, BodyBudget)| async move {
        let chunk = rest.split_to(rest.len().min(CHUNK_BYTES));
        (!chunk.is_empty()).then(|| (Ok(Frame::data(chunk)), (rest, part)))
    });
    Response::from_parts(head, UnsyncBoxBody::new(StreamBody::new(chunks)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks which bodies are evicted, given their sizes in megabytes and ages in seconds.
    fn check(bodies: [(usize, u64); 3], expected: [bool; 3]) {
        let now = Instant::now() + Duration::from_secs(60);
        let usages = bodies.map(|(megabytes, seconds)| Usage {
            bytes: megabytes << 20,
            since: now.checked_sub(Duration::from_secs(seconds)).expect("an instant"),
            eviction: CancellationToken::new(),
        });
        let all = usages.iter().map(|it| it.bytes).sum();
        let memory = Memory { parts: (0..).zip(usages).collect(), all };
        memory.evict(now);
        let evicted: Vec<_> = memory.parts.values().map(|it| it.eviction.is_cancelled()).collect();
        assert_eq!(evicted, expected);
    }

    #[test]
    fn largest_and_oldest_body_is_evicted() {
        check([(16, 0), (64, 0), (32, 0)], [false, false, false]);
        check([(16, 0), (64, 0), (60, 0)], [false, true, false]);
        check([(16, 9), (64, 0), (60, 0)], [true, false, false]);
    }
}
