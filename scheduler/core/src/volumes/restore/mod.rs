//! Merges what the agents have with a journal that was restored from a backup, and decides what must wait for that.
//!
//! No other module reads the state's record of a restore. They ask the questions below instead.

mod copies;
mod former;
mod found;
mod history;
mod holds;
mod lost_transfers;
mod reconciliation;
mod runs;

pub(crate) use copies::{Doubt, backup_doubt, start_doubt};
pub(crate) use former::{former_frameworks, former_tasks, lost_writer, resembles};
pub(crate) use found::{completed, destroyed_namesake, found_on, is_importable, unclaimed_data};
pub use history::{
    Succession, lost_after, may_have_changed, may_lack_events, may_lack_hosts, succession,
};
pub(crate) use history::{
    confirmation, detection, follows_restore, has_lost_hosts, is_absent, is_inferred,
    lost_history_end, timeline,
};
pub(crate) use holds::{CreationHold, UNCONFIRMED, creation_hold, unreported_copy};
pub(crate) use lost_transfers::{is_doubtful, may_be_newer, newer_copies};
pub(crate) use reconciliation::doubtful_until;
pub(crate) use runs::{
    blocking_stray, early_runs, has_started_early, lost_end, lost_slots, may_have_continued,
    stray_attempts,
};
