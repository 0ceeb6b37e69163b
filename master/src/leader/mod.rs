//! The leader decides commands in order on a working state that runs ahead of the journal, and
//! releases their effects after the commit.
//!
//! [`Core`] has no I/O; `shell` connects it to the clock, the inbox and the journal.

mod allocation;
mod allocator_module;
mod clock;
mod control;
mod core;
mod deferred;
mod discovery;
mod grace_period;
mod inbox;
mod notices;
mod pacing;
mod plan;
mod shell;
mod unhealthy;

pub(crate) use allocator_module::AllocatorModule;
pub use allocator_module::AllocatorSession;
pub(crate) use clock::calendar_time;
pub(crate) use control::{Runner, changes_of};
pub use core::{Caller, Core, Decided, Input, Proposal, Release, WINDOW_BATCHES};
pub(crate) use discovery::Discovery;
pub(crate) use inbox::{Inbox, ReplyTo, SubmitError, inbox};
pub(crate) use plan::Plan;
pub(crate) use shell::{Outgoing, Shell, lead};
pub(crate) use unhealthy::AgentFaults;
