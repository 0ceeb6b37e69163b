//! The Raft log store: a cache, a write queue, the tail file and the history behind it.

mod cache;
mod chain_check;
mod check;
mod close;
mod copy;
mod latency;
mod log;
mod ownership;
mod preallocation;
mod queue;
mod read;
mod readers;
mod state;
mod tail;
mod write_marker;
mod writer;

pub(crate) use chain_check::{ChainCheck, WeakLog};
pub(crate) use check::{check_age, check_same, hash_in};
pub(crate) use copy::{copy_tail, copy_tail_bytes};
pub(crate) use log::{LogStore, SegmentRepair};
pub(crate) use ownership::check_member;
pub use preallocation::preallocate;
pub use tail::{Disk, RealDisk};
pub(crate) use tail::{TAIL, Tail, TailState, check_format, format_of, read_entries};
pub(crate) use write_marker::read_marker_file;
