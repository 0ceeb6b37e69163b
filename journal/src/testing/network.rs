//! An in-memory network that can be partitioned.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use futures::StreamExt;

use crate::types::transport::{BoxFuture, Frames, Peer, Transport, TransportError};
use crate::{Identity, Journal};

/// A network in memory; clones share it.
#[derive(Clone, Debug, Default)]
pub struct MemoryNetwork(Arc<Mutex<Links>>);

#[derive(Debug, Default)]
struct Links {
    journals: BTreeMap<u64, Journal>,
    /// The directories of nodes whose journal is not open.
    closed: BTreeMap<u64, PathBuf>,
    cut: BTreeSet<u64>,
    append_streams: u64,
}

impl MemoryNetwork {
    /// Returns the transport of `node`.
    pub fn transport(&self, node: u64) -> Arc<dyn Transport> {
        Arc::new(Link { network: self.clone(), node })
    }

    /// Routes requests for `node` to `journal`.
    pub fn connect(&self, node: u64, journal: Journal) {
        self.lock().journals.insert(node, journal);
    }

    /// Makes `node` unreachable.
    pub fn disconnect(&self, node: u64) {
        self.lock().journals.remove(&node);
    }

    /// Serves the segments in `dir` for `node` while its journal is not open.
    pub fn lend(&self, node: u64, dir: &Path) {
        self.lock().closed.insert(node, dir.to_path_buf());
    }

    /// Handles a request for a node whose journal is not open.
    fn serve_closed(&self, node: u64, request: &[u8]) -> Option<Bytes> {
        let dir = self.lock().closed.get(&node)?.clone();
        crate::serve_closed_entries(&dir, &Identity::load(&dir).ok()??, request)
    }

    /// Partitions `node` from all others.
    pub fn cut(&self, node: u64) {
        self.lock().cut.insert(node);
    }

    /// Heals all partitions.
    pub fn heal(&self) {
        self.lock().cut.clear();
    }

    /// Returns how many streams of appends were opened. Each heartbeat opens one.
    pub fn append_streams(&self) -> u64 {
        self.lock().append_streams
    }

    fn reach(&self, from: u64, to: u64) -> Result<Journal, TransportError> {
        let links = self.lock();
        let cut = links.cut.contains(&from) || links.cut.contains(&to);
        let journal = links.journals.get(&to).filter(|_| !cut).cloned();
        journal.ok_or_else(|| TransportError(format!("node {to} is unreachable")))
    }

    fn lock(&self) -> MutexGuard<'_, Links> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Link {
    network: MemoryNetwork,
    node: u64,
}

impl Transport for Link {
    fn peer(&self, node: u64, _address: &str) -> Box<dyn Peer> {
        Box::new(MemoryPeer { network: self.network.clone(), from: self.node, to: node })
    }
}

#[derive(Clone)]
struct MemoryPeer {
    network: MemoryNetwork,
    from: u64,
    to: u64,
}

impl MemoryPeer {
    fn reach(&self) -> Result<Journal, TransportError> {
        self.network.reach(self.from, self.to)
    }

    /// Forwards frames until the link is cut.
    fn carry(&self, frames: Frames) -> Frames {
        let link = self.clone();
        Box::pin(frames.map(move |frame| link.reach().and(frame)))
    }
}

impl Peer for MemoryPeer {
    fn ask(&self, request: Bytes) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        Box::pin(async move {
            let journal = match self.reach() {
                Ok(journal) => journal,
                Err(error) => return self.network.serve_closed(self.to, &request).ok_or(error),
            };
            let response = journal.handle_ask(request).await;
            self.reach().map(|_| response)
        })
    }

    fn append(&self, requests: Frames) -> BoxFuture<'_, Result<Frames, TransportError>> {
        Box::pin(async move {
            self.network.lock().append_streams += 1;
            let responses = self.reach()?.handle_append(self.carry(requests));
            Ok(self.carry(responses))
        })
    }

    fn snapshot(&self, chunks: Frames) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        Box::pin(async move {
            let response = self.reach()?.handle_snapshot(self.carry(chunks)).await;
            self.reach().map(|_| response)
        })
    }
}
