//! The Raft log store: a cache, a write queue, the tail file and the history behind it.

mod cache;
mod check;
mod close;
mod copy;
mod follow;
mod latency;
mod log;
mod own;
mod queue;
mod read;
mod readers;
mod state;
mod tail;
mod writer;
mod written;

pub(crate) use check::{check_age, check_same, hash_in};
pub(crate) use copy::{copy_tail, copy_tail_bytes};
pub(crate) use follow::{ChainCheck, WeakLog};
pub(crate) use log::{LogStore, SegmentRepair};
pub(crate) use own::check_member;
pub use tail::{Disk, RealDisk};
pub(crate) use tail::{TAIL, Tail, TailState, check_format, format_of, read_entries};
pub(crate) use written::noted_beside;
