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

/// What all of them may take together, in bytes.
const ALL_BYTES_MAX: usize = 128 << 20;
/// Answers up to this size are not counted, and larger ones are written in pieces of it.
const PIECE_BYTES: usize = 64 << 10;
/// What has just come counts as if it had been there for so long.
const MOMENT: Duration = Duration::from_millis(10);

static MEMORY: Mutex<Memory> = Mutex::new(Memory { parts: BTreeMap::new(), all: 0 });

struct Memory {
    parts: BTreeMap<u64, Taken>,
    all: usize,
}

/// What one body takes.
struct Taken {
    bytes: usize,
    /// When it had nothing, or gave some back, for the last time.
    since: Instant,
    /// Closes its connection.
    leave: CancellationToken,
}

impl Memory {
    /// Has connections closed until the rest fits.
    fn make_room(&self, now: Instant) {
        let mut all = self.all;
        if all <= ALL_BYTES_MAX {
            return;
        }
        let mut parts: Vec<_> = self.parts.values().collect();
        parts.sort_by_key(|part| {
            Reverse(part.bytes as u128 * (now.duration_since(part.since) + MOMENT).as_millis())
        });
        for part in parts {
            if all <= ALL_BYTES_MAX {
                return;
            }
            all -= part.bytes;
            part.leave.cancel();
        }
    }
}

/// The part of one body, until it is dropped.
#[derive(Debug)]
pub(super) struct Part(u64);

impl Part {
    pub(super) fn new(leave: CancellationToken) -> Self {
        let mut memory = lock();
        let number = memory.parts.last_key_value().map_or(0, |(last, _)| last + 1);
        memory.parts.insert(number, Taken { bytes: 0, since: Instant::now(), leave });
        Self(number)
    }

    /// It takes so many bytes now.
    pub(super) fn set(&self, bytes: usize) {
        let (mut memory, now) = (lock(), Instant::now());
        let Some(own) = memory.parts.get_mut(&self.0) else { return };
        let before = std::mem::replace(&mut own.bytes, bytes);
        if before == 0 || bytes < before {
            own.since = now;
        }
        memory.all = memory.all + bytes - before;
        memory.make_room(now);
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        let mut memory = lock();
        let own = memory.parts.remove(&self.0);
        memory.all -= own.map_or(0, |own| own.bytes);
    }
}

fn lock() -> MutexGuard<'static, Memory> {
    MEMORY.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Counts a large answer for as long as its client has not read it.
pub(super) fn count(reply: Reply, leave: CancellationToken) -> Reply {
    let size = reply.body().size_hint().exact().unwrap_or(0) as usize;
    if size <= PIECE_BYTES {
        return reply;
    }
    let (head, body) = reply.into_parts();
    let whole = body.collect().now_or_never().and_then(Result::ok);
    let whole = whole.map(http_body_util::Collected::to_bytes).unwrap_or_default();
    let part = Part::new(leave);
    part.set(whole.len());
    let pieces = unfold((whole, part), |(mut rest, part): (Bytes, Part)| async move {
        let piece = rest.split_to(rest.len().min(PIECE_BYTES));
        (!piece.is_empty()).then(|| (Ok(Frame::data(piece)), (rest, part)))
    });
    Response::from_parts(head, UnsyncBoxBody::new(StreamBody::new(pieces)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Bodies have so many megabytes since so many seconds.
    fn check(bodies: [(usize, u64); 3], expected: [bool; 3]) {
        let now = Instant::now() + Duration::from_secs(60);
        let taken = bodies.map(|(megabytes, seconds)| Taken {
            bytes: megabytes << 20,
            since: now.checked_sub(Duration::from_secs(seconds)).expect("a moment"),
            leave: CancellationToken::new(),
        });
        let all = taken.iter().map(|it| it.bytes).sum();
        let memory = Memory { parts: (0..).zip(taken).collect(), all };
        memory.make_room(now);
        let gone: Vec<_> = memory.parts.values().map(|it| it.leave.is_cancelled()).collect();
        assert_eq!(gone, expected);
    }

    #[test]
    fn who_has_taken_most_for_longest_gives_way() {
        check([(16, 0), (64, 0), (32, 0)], [false, false, false]);
        check([(16, 0), (64, 0), (60, 0)], [false, true, false]);
        check([(16, 9), (64, 0), (60, 0)], [true, false, false]);
    }
}
