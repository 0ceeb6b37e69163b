//! Replaces corrupt or missing entries with committed, chain-verified entries from peers. Works before the journal is
//! open.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::raft::network::{Connection, Network, PeerRequest, PeerResponse};
use crate::runtime;

use crate::storage::history::{self, Segment};
use crate::storage::snapshot;
use crate::storage::store::{Disk, SegmentRepair, Tail, TailState, copy_tail};
use crate::types::chain::Hash;
use crate::types::entry::{Entry, Kind};
use crate::types::error::{OpenError, ReadError, Report};
use crate::types::member::Member;
use crate::types::raft::RaftMembership;
use crate::types::subject::Subjects;
use crate::types::transport::{BoxFuture, TransportError};

/// How long a starting member retries its peers, which may be starting too.
pub(crate) const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay between two rounds of requests.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of missing entries that are fetched at a time.
const MAX_MISSING: u64 = 10_000;
/// The maximum number of corrupt tail entries that are repaired individually.
const MAX_TAIL_ENTRIES: usize = 1000;

/// Repairs the files of one journal.
#[derive(Clone)]
pub(crate) struct Repairer {
    pub(crate) dir: PathBuf,
    pub(crate) node: u64,
    pub(crate) network: Network,
    pub(crate) subjects: Subjects,
    /// How long requests to peers are retried.
    pub(crate) retry_timeout: Duration,
}

impl SegmentRepair for Repairer {
    fn subjects(&self) -> Subjects {
        self.subjects
    }

    fn rebuild<'a>(&'a self, path: &'a Path) -> BoxFuture<'a, Result<Segment, OpenError>> {
        Box::pin(self.segment(path))
    }
}

impl Repairer {
    /// Rebuilds the segment at `path`.
    pub(crate) async fn segment(&self, path: &Path) -> Result<Segment, OpenError> {
        let (first, last) = history::range_in_name(path)
            .ok_or_else(|| OpenError::damaged(path, "the file name has no index range"))?;
        self.rebuild_range(path, first, last).await
    }

    /// Rebuilds the start of a missing range. `path` names the whole range, which may be large.
    pub(crate) async fn missing(&self, path: &Path) -> Result<(), OpenError> {
        let (first, last) = history::range_in_name(path).unwrap_or_default();
        let rebuild_range =
            self.rebuild_range(path, first, last.min(first + MAX_MISSING - 1)).await;
        rebuild_range.map(drop).map_err(|error| {
            let why = match error {
                OpenError::Damaged { what, .. } => what,
                error => Report(&error).to_string(),
            };
            OpenError::Irreplaceable { path: path.to_path_buf(), why }
        })
    }

    async fn rebuild_range(
        &self,
        path: &Path,
        first: u64,
        last: u64,
    ) -> Result<Segment, OpenError> {
        let (tail, state) = copy_tail(&self.dir)?;
        let base = self.base(path, first, &state)?;
        let mut entries = self.local_entries(&tail, base, first..last + 1)?;
        let (next, hash) = entries.last().map_or((first, base), |it| (it.index + 1, it.hash));
        if next <= last {
            let peers = self.peers(&tail, &state)?;
            entries.extend(self.fetch(&peers, path, hash, next..=last).await?);
        }
        let segment = Segment::create(&self.dir, base, &entries, self.subjects)?;
        tracing::warn!(path = %path.display(), "rebuilt a segment");
        Ok(segment)
    }

    /// Repairs the corrupt entries of the tail.
    pub(crate) async fn tail(&self, disk: &dyn Disk) -> Result<(), OpenError> {
        let (tail, state) = Tail::open(&self.dir, disk)?;
        let peers = self.peers(&tail, &state)?;
        for _ in 0..MAX_TAIL_ENTRIES {
            let Some((index, base)) = first_corrupt(&tail, &state)? else { return Ok(()) };
            let path = tail.path();
            let base = match base {
                Some(base) => base,
                None => self.base(path, index, &state)?,
            };
            for entry in self.fetch(&peers, path, base, index..=index).await? {
                tail.replace(&entry)?;
            }
            tracing::warn!(index, path = %path.display(), "repaired an entry from a peer");
        }
        Err(OpenError::damaged(tail.path(), "too many entries are corrupt"))
    }

    /// Returns the hash that entry `first`, the first in a file, is chained to.
    fn base(&self, path: &Path, first: u64, state: &TailState) -> Result<Hash, OpenError> {
        let Some(before) = first.checked_sub(1) else { return Ok(Hash::START) };
        let mut marks = [state.purged, state.closed].into_iter().flatten();
        if let Some(mark) = marks.find(|mark| mark.index == before) {
            return Ok(mark.hash);
        }
        let what = || format!("the entries before index {first} are unreadable as well");
        history::hash_at(&self.dir, before)?.ok_or_else(|| OpenError::damaged(path, what()))
    }

    /// Reads the longest prefix of a range that is intact elsewhere in the directory and chained to `hash`. Fetched
    /// segments can overlap restored files, and the last closed entries may still be in the tail.
    fn local_entries(
        &self,
        tail: &Tail,
        mut hash: Hash,
        range: Range<u64>,
    ) -> Result<Vec<Entry>, OpenError> {
        let (mut held, mut next) = (Vec::new(), range.start);
        while next < range.end {
            let mut more = history::read_unlisted(&self.dir, next..range.end)?;
            if more.is_empty() {
                let left = tail.read(next..range.end).unwrap_or_default();
                // A tail that ends earlier may hold uncommitted entries.
                let is_rest = left.last().is_some_and(|last| last.index + 1 == range.end);
                more = if is_rest { left } else { Vec::new() };
            }
            let fits = more.first().is_some_and(|it| it.index == next && it.check(&hash).is_ok());
            let Some(last) = more.last().filter(|_| fits) else { break };
            (next, hash) = (last.index + 1, last.hash);
            held.extend(more);
        }
        Ok(held)
    }

    fn peers(&self, tail: &Tail, state: &TailState) -> Result<Vec<Connection>, OpenError> {
        let members = members(&self.dir, tail, state)?;
        let others = members.iter().filter(|(node, _)| **node != self.node);
        Ok(others.map(|(node, member)| self.network.connect(*node, member)).collect())
    }

    /// Requests entries that are chained to `base` from each peer in turn.
    async fn fetch(
        &self,
        peers: &[Connection],
        path: &Path,
        base: Hash,
        range: RangeInclusive<u64>,
    ) -> Result<Vec<Entry>, OpenError> {
        let deadline = runtime::now() + self.retry_timeout;
        loop {
            let mut last_error = "no other member is known".to_string();
            for peer in peers {
                match fetch_from(peer, base, range.clone()).await {
                    Ok(entries) => return Ok(entries),
                    Err(error) => last_error = error.to_string(),
                }
            }
            if peers.is_empty() || runtime::now() >= deadline {
                let (first, last) = range.into_inner();
                let what =
                    format!("cannot fetch entries {first} to {last} from any peer: {last_error}");
                return Err(OpenError::damaged(path, what));
            }
            runtime::sleep(RETRY_DELAY).await;
        }
    }
}

async fn fetch_from(
    peer: &Connection,
    base: Hash,
    range: RangeInclusive<u64>,
) -> Result<Vec<Entry>, TransportError> {
    let (mut next, last) = range.into_inner();
    let (mut entries, mut hash) = (Vec::new(), base);
    while next <= last {
        let ask = PeerRequest::Entries { start: next, end: last + 1 };
        let records = match peer.ask(&ask, REQUEST_TIMEOUT).await? {
            PeerResponse::Entries(records) => records,
            PeerResponse::Refused(why) => return Err(TransportError(why)),
            _ => return Err(TransportError("unexpected response type".into())),
        };
        if records.is_empty() {
            return Err(TransportError(format!("the peer has no committed entry {next}")));
        }
        for (index, record) in records {
            let entry = Entry::decode(index, &record.into_vec().into());
            let entry = entry.and_then(|entry| entry.check(&hash).map(|()| entry));
            let entry = entry.map_err(|error| TransportError(error.to_string()))?;
            if index != next || index > last {
                return Err(TransportError(format!(
                    "the peer sent entry {index} instead of entry {next}"
                )));
            }
            (hash, next) = (entry.hash, next + 1);
            entries.push(entry);
        }
    }
    Ok(entries)
}

/// Returns the first unreadable entry of the tail, and the hash of its predecessor if that is in the tail.
fn first_corrupt(tail: &Tail, state: &TailState) -> Result<Option<(u64, Option<Hash>)>, OpenError> {
    let Some((first, last)) = state.entries else { return Ok(None) };
    let mut base = None;
    for index in first..=last.index {
        match tail.read(index..index + 1).map(|entries| entries.into_iter().next()) {
            Ok(Some(entry)) => base = Some(entry.hash),
            Ok(None) | Err(ReadError::Entry { .. } | ReadError::Missing { .. }) => {
                return Ok(Some((index, base)));
            }
            Err(ReadError::File(error)) => return Err(error),
            Err(error @ (ReadError::Purged { .. } | ReadError::Gap { .. })) => {
                return Err(OpenError::damaged(tail.path(), error.to_string()));
            }
        }
    }
    Ok(None)
}

/// Returns the latest membership in the tail, or else in a snapshot, or else in the segments.
pub(crate) fn members(
    dir: &Path,
    tail: &Tail,
    state: &TailState,
) -> Result<BTreeMap<u64, Member>, OpenError> {
    if let Some((first, last)) = state.entries {
        let read = |index| tail.read(index..index + 1).unwrap_or_default();
        let newest = (first..=last.index).rev().flat_map(read).find_map(|entry| nodes(&entry));
        if let Some(members) = newest {
            return Ok(members);
        }
    }
    let newest = snapshot::newest_good(dir).map_err(OpenError::io(dir))?;
    if let Some(newest) = newest {
        let membership = newest.header.membership.membership().clone();
        return Ok(membership.nodes().map(|(node, member)| (*node, member.clone())).collect());
    }
    for path in history::paths(dir)?.iter().rev() {
        let Ok(segment) = Segment::open(path) else { continue };
        let entries = segment.read(0..u64::MAX).unwrap_or_default();
        if let Some(members) = entries.iter().rev().find_map(nodes) {
            return Ok(members);
        }
    }
    Ok(BTreeMap::new())
}

fn nodes(entry: &Entry) -> Option<BTreeMap<u64, Member>> {
    if entry.kind != Kind::Membership {
        return None;
    }
    let membership: RaftMembership = rmp_serde::from_slice(&entry.payload).ok()?;
    Some(membership.nodes().map(|(node, member)| (*node, member.clone())).collect())
}
