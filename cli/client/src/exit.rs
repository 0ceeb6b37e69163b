//! Process exit codes.

/// A failure, explained on stderr.
pub const FAILED: u8 = 1;
/// A usage error that clap does not detect.
pub const USAGE: u8 = 2;
/// A change may or may not have been applied.
pub(crate) const UNDECIDED: u8 = 3;
/// `execute`: the task did not run to completion (no offer, rejected, lost or killed), or its output is incomplete.
pub(crate) const NOT_RUN: u8 = 125;
/// Added to the number of the signal that terminated a task or this process, as shells do.
pub const SIGNALLED: u8 = 128;
/// The reader of stdout has left.
pub(crate) const CLOSED_PIPE: u8 = SIGNALLED + libc::SIGPIPE as u8;

/// `replay`: the journal is corrupt.
pub const CORRUPT: u8 = 1;
/// `replay`: the directory cannot be read as a journal.
pub const UNREADABLE: u8 = 2;
