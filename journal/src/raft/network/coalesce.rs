//! Reduces the messages and syncs of a replication stream.
//!
//! A request that only advances the commit index waits for the next entry, which carries that index too. A follower
//! that the last commit did not need receives small entries in batches. Neither changes what a commit requires.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::{Stream, StreamExt, stream};
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;

use crate::runtime;
use crate::types::raft::{LogId, RaftEntry, TypeConfig};

/// How long a commit index waits for an entry.
const COMMIT_DELAY: Duration = Duration::from_millis(5);
/// How long it waits while entries follow each other within this time. A busy leader collects commands for less than that.
const BUSY_COMMIT_DELAY: Duration = Duration::from_millis(30);
/// Interval between the batches of a spare follower. It bounds the delay when that follower is needed again.
const BATCH_INTERVAL: Duration = Duration::from_millis(10);
/// No pause follows a request of this size, so a follower catches up at full speed.
const BULK_BYTES: usize = 256 << 10;
/// The minimum size at which an entry is counted.
const ENTRY_BYTES: usize = 512;

type Append = AppendEntriesRequest<TypeConfig>;

/// Tracks whether commits depend on one follower.
#[derive(Debug, Default)]
pub(super) struct FollowerPace {
    matched: AtomicU64,
    is_spare: AtomicBool,
}

impl FollowerPace {
    /// Records an acknowledgement, and the leader's commit index when it arrived.
    pub(super) fn acknowledged(&self, index: u64, committed: Option<u64>) {
        if self.matched.fetch_max(index, Ordering::Relaxed) < index {
            self.is_spare.store(committed >= Some(index), Ordering::Relaxed);
        }
    }

    fn may_pause_after(&self, request: &Append) -> bool {
        let size = |entry: &RaftEntry| match &entry.payload {
            EntryPayload::Normal(payload) => payload.bytes.len().max(ENTRY_BYTES),
            _ => BULK_BYTES,
        };
        self.is_spare.load(Ordering::Relaxed)
            && (1..BULK_BYTES).contains(&request.entries.iter().map(size).sum())
    }
}

/// The commit index that a follower received last, and when.
#[derive(Default)]
struct CommitIndex(Option<(Option<LogId>, Instant)>);

impl CommitIndex {
    /// Repeats the previous commit index if that is recent, so that the follower applies several entries at a time. It
    /// does so only with an uncommitted entry, whose commit causes another request.
    fn throttle(&mut self, mut request: Append, now: Instant) -> Append {
        let last = request.entries.last().map(|entry| entry.log_id);
        match self.0 {
            Some((sent, at)) if last > request.leader_commit && now < at + COMMIT_DELAY => {
                request.leader_commit = sent;
            }
            _ => self.0 = Some((request.leader_commit, now)),
        }
        request
    }
}

/// Predicts whether another entry follows soon.
#[derive(Clone, Copy, Default)]
struct EntryRate {
    last_entry: Option<Instant>,
    is_busy: bool,
}

impl EntryRate {
    fn record(&mut self, now: Instant) {
        self.is_busy = self.last_entry.replace(now).is_some_and(|at| now < at + BUSY_COMMIT_DELAY);
    }

    /// Returns how long a commit index waits for the next entry.
    fn commit_delay(self, now: Instant) -> Duration {
        let expected = self.last_entry.filter(|_| self.is_busy).map(|at| at + BUSY_COMMIT_DELAY);
        expected.map_or(COMMIT_DELAY, |at| at.saturating_duration_since(now).max(COMMIT_DELAY))
    }
}

/// Coalesces requests. The first one is never delayed: it may be a heartbeat or a probe.
pub(super) fn coalesce(
    requests: impl Stream<Item = Append> + Unpin,
    pace: Arc<FollowerPace>,
) -> impl Stream<Item = Append> {
    let mut commits = CommitIndex::default();
    stream::unfold(
        (requests.fuse(), pace, EntryRate::default(), true, None::<Instant>),
        |(mut requests, pace, mut rate, is_first, resume_at)| async move {
            if let Some(at) = resume_at {
                // openraft builds a request when it is polled, from all entries that have accumulated.
                runtime::sleep(at.saturating_duration_since(runtime::now())).await;
            }
            let mut request = requests.next().await?;
            if !is_first && request.entries.is_empty() {
                let supersede = async {
                    while request.entries.is_empty()
                        && let Some(next) = requests.next().await
                    {
                        request = next;
                    }
                };
                let _ = runtime::timeout(rate.commit_delay(runtime::now()), supersede).await;
            }
            if !request.entries.is_empty() {
                rate.record(runtime::now());
            }
            let resume_at = pace.may_pause_after(&request).then(|| runtime::now() + BATCH_INTERVAL);
            Some((request, (requests, pace, rate, false, resume_at)))
        },
    )
    .map(move |request| commits.throttle(request, runtime::now()))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::types::raft::{Vote, log_id};

    fn request(committed: u64, entries: u64) -> Append {
        let entry = |index| RaftEntry {
            log_id: log_id(1, index),
            payload: EntryPayload::Normal(Bytes::new().into()),
        };
        Append {
            vote: Vote::new_committed(1, 1),
            prev_log_id: None,
            leader_commit: Some(log_id(1, committed)),
            entries: (0..entries).map(entry).collect(),
        }
    }

    #[tokio::test]
    async fn a_commit_index_joins_the_next_entry_or_is_sent_alone() {
        let requests = [(1, 0), (2, 0), (3, 1), (4, 1), (5, 0), (6, 0)]
            .map(|(committed, entries)| request(committed, entries));
        let sent = coalesce(stream::iter(requests).chain(stream::pending()), Arc::default());
        let sent: Vec<_> =
            sent.take(4).map(|it| it.leader_commit.map(|id| id.index)).collect().await;
        assert_eq!(sent, [1, 3, 4, 6].map(Some));
    }

    #[test]
    fn a_new_commit_index_is_withheld_only_briefly_and_only_with_an_uncommitted_entry() {
        let (mut commits, start) = (CommitIndex::default(), Instant::now());
        let mut sent = |committed, entries, after| {
            let request = commits.throttle(request(committed, entries), start + after);
            request.leader_commit.map(|id| id.index)
        };
        assert_eq!(sent(1, 3, Duration::ZERO), Some(1));
        assert_eq!(sent(2, 4, COMMIT_DELAY / 2), Some(1));
        assert_eq!(sent(3, 5, COMMIT_DELAY), Some(3));
        assert_eq!(sent(4, 5, COMMIT_DELAY), Some(4), "its entries are committed");
        assert_eq!(sent(5, 0, COMMIT_DELAY), Some(5), "it has no entries");
    }

    #[test]
    fn a_commit_index_waits_longer_only_while_entries_keep_coming() {
        let (mut rate, start) = (EntryRate::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        rate.record(at(0));
        assert_eq!(rate.commit_delay(at(1)), COMMIT_DELAY, "a lone entry");
        rate.record(at(25));
        assert_eq!(rate.commit_delay(at(25)), BUSY_COMMIT_DELAY);
        assert_eq!(rate.commit_delay(at(40)), BUSY_COMMIT_DELAY / 2);
        assert_eq!(rate.commit_delay(at(100)), COMMIT_DELAY);
        rate.record(at(100));
        assert_eq!(rate.commit_delay(at(101)), COMMIT_DELAY, "an entry after a pause");
    }

    #[test]
    fn only_a_spare_follower_that_has_caught_up_is_paused() {
        let pace = FollowerPace::default();
        pace.acknowledged(5, Some(5));
        assert_eq!(
            [0, 1, 1024].map(|entries| pace.may_pause_after(&request(5, entries))),
            [false, true, false]
        );
        pace.acknowledged(6, Some(5));
        pace.acknowledged(6, Some(6));
        assert!(!pace.may_pause_after(&request(6, 1)), "the commit of entry 6 needed it");
    }
}
