//! A replicated, durable, hash-chained, ordered list of byte batches with snapshots, on openraft and
//! redb. It knows nothing of what the bytes mean.
//!
//! A [`Journal`] takes proposals from the leader, replicates them to the other members through a
//! [`Transport`], and hands them, once committed, to the [`Machine`] on every member, in the same
//! order. What is committed stays readable until the [`Retention`] policy lets it go. How it lies on
//! disk is in `docs/JOURNAL_FORMAT.md`.

mod raft;
mod service;
mod storage;
mod types;

mod reader;

#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

pub use raft::closed_entries::lend;
pub use raft::leader_contact::Heard;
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
pub use storage::store::{Disk, RealDisk};
pub use types::chain::Hash;
pub use types::config::{Config, Retention};
pub use types::entry::{Entry, EntryError, Kind};
pub use types::error::{OpenError, ReadError};
pub use types::format::{FORMAT, MAX_PROPOSAL_BYTES};
pub use types::lease::Lease;
pub use types::machine::{ApplyError, Committed, Machine, SnapshotSource};
pub use types::member::Member;
pub use types::subject::{Subject, Subjects};
pub use types::transport::{BoxFuture, Frames, Peer, Transport, TransportError};
