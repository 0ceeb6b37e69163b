//! Merges the volumes on the agents with a journal that was restored from a backup, and decides what must wait for that.

mod former;
mod found;
mod holds;
mod lost_transfers;

pub(crate) use former::{former_frameworks, former_tasks, lost_writer, resembles};
pub(crate) use found::{completed, destroyed_namesake, found_on};
pub(crate) use holds::{CreationHold, UNCONFIRMED, absent, creation_hold, unreported_copy};
pub(crate) use lost_transfers::{is_doubtful, is_used_on, may_be_newer, newer_copies};
