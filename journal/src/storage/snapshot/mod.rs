//! Snapshot files, written concurrently with the log.

mod directory;
mod file;
mod header;
mod thinning;

pub(crate) use directory::{Named, Snapshots, named, newest_good};
pub(crate) use file::SnapshotFile;
pub use file::SnapshotReader;
pub(crate) use header::Header;
