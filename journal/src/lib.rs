//! A replicated, durable, hash-chained log of opaque byte batches with snapshots, built on openraft and redb.
//!
//! A [`Journal`] replicates the leader's proposals through a [`Transport`] and applies them, once committed, to the
//! [`Machine`] of every member in the same order. Entries stay readable until they are pruned.
//!
//! The layers, lowest first, are `runtime`, `types`, `storage`, `reader`, `raft` and `service`. The files are described in
//! `docs/internals/journal-format.md`.

mod raft;
mod reader;
pub mod runtime;
mod service;
mod storage;
mod types;

#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

pub use raft::closed_entries::serve_closed_entries;
pub use raft::cluster_clock::ClusterClock;
pub use raft::lag::{LagCause, LaggingVoter};
pub use raft::leader_contact::LeaderContact;
pub use raft::leadership::Leadership;
pub use raft::membership::ChangeError;
pub use raft::network::{Invitation, MAX_FRAME_BYTES, invitation};
pub use raft::propose::{MAX_PROPOSALS_WAITING, Outcome};
pub use raft::status::{MemberStatus, Status};
pub use reader::{Bounds, Entries, Reader, Snapshot, Verified};
pub use service::backup::{
    BackupError, BackupScope, BackupSource, Recovery, recover, restore, save_backup,
};
pub use service::journal::Journal;
pub use storage::identity::Identity;
pub use storage::snapshot::SnapshotReader;
pub use storage::store::{Disk, RealDisk, preallocate};
pub use types::chain::Hash;
pub use types::config::{Config, Retention};
pub use types::entry::{Entry, EntryError, Kind};
pub use types::error::{OpenError, ReadError};
pub use types::format::{FORMAT, LATEST_FORMAT, MAX_PROPOSAL_BYTES};
pub use types::lease::Lease;
pub use types::machine::{ApplyError, Committed, Machine, SnapshotSource};
pub use types::member::Member;
pub use types::subject::{Subject, Subjects};
pub use types::transport::{BoxFuture, Frames, Peer, Transport, TransportError};
