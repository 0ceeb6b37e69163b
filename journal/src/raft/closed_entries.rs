//! Serves entries from segments before the journal is open, so that members that each lack a segment can repair one
//! another at startup.

use std::path::Path;

use bytes::Bytes;
use serde_bytes::ByteBuf;

use crate::raft::network::{MAX_FRAME_BYTES, PeerRequest, PeerResponse, opened, to_bytes};
use crate::storage::history;
use crate::storage::identity::Identity;
use crate::types::entry::Entry;
use crate::types::error::Report;

/// Entries sent for a repair fill at most half a frame.
const BYTES_MAX: usize = MAX_FRAME_BYTES / 2;

/// Handles a [`Peer::ask`](crate::Peer::ask) request for committed entries from the segments in `dir` while the journal
/// is not open. Returns `None` for any other request. Blocks on file reads.
pub fn serve_closed_entries(dir: &Path, identity: &Identity, request: &[u8]) -> Option<Bytes> {
    let Ok(PeerRequest::Entries { start, end }) = opened(identity, request) else { return None };
    Some(to_bytes(&match history::read_batch(dir, start..end) {
        Ok(entries) => answer(entries),
        Err(error) => PeerResponse::Refused(Report(&error).to_string()),
    }))
}

/// Builds a response with as many entries as fit into a frame, and at least one.
pub(crate) fn answer(entries: Vec<Entry>) -> PeerResponse {
    let mut bytes = 0;
    let fit = entries.into_iter().take_while(|entry| {
        let first = bytes == 0;
        bytes += entry.payload.len();
        first || bytes <= BYTES_MAX
    });
    PeerResponse::Entries(fit.map(|entry| (entry.index, ByteBuf::from(entry.encode()))).collect())
}
