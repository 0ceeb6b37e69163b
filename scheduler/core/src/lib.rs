//! The built-in scheduler: a second pure state machine in the cluster's journal.
//!
//! It uses the cluster as a framework does. It reads the cluster's state, receives offers and makes scheduler calls,
//! and its own [`Event`]s commit in the same journal entry as the launches that they describe. Tasks are not copied
//! into its [`State`].
//!
//! The modules are layers, lowest first:
//!
//! - [`template`]: what a task runs.
//! - [`pattern`]: the regular expressions of constraints.
//! - [`model`]: the replicated state.
//! - [`stored`]: what the data of earlier releases means.
//! - `event`, `codec`: the facts that change it, and their stored form.
//! - `host`: what the scheduler requires of the master.
//! - [`members`]: the services that form one replicated store.
//! - [`placement`]: constraints and resource matching.
//! - [`volumes`]: the data of stateful instances, and the consequences of a restore of the masters.
//! - [`preemption`]: the choice of tasks to evict.
//! - [`waits`]: the reasons for which work waits.
//! - [`services`], [`jobs`]: commands, and the level-triggered plan for one service or job.
//! - [`releases`]: the stages in which a project gets its next definitions.
//! - [`queue`]: the capacity that is held for waiting work, and its expected start.
//! - [`drain`]: what a drain does to both.
//! - [`operations`]: the other changes with several stages, such as drains and requested backups.
//! - [`ingress`]: what the proxies serve.
//! - `engine`: the leader's [`Scheduler`], which tracks what changed and executes the plans.
#![forbid(unsafe_code)]

mod codec;
pub mod drain;
mod engine;
mod event;
mod host;
pub mod ingress;
pub mod jobs;
pub mod members;
pub mod model;
mod mutation;
pub mod operations;
pub mod pattern;
pub mod placement;
pub mod preemption;
pub mod queue;
pub mod releases;
pub mod services;
pub mod stored;
pub mod template;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod volumes;
pub mod waits;

pub use codec::{Entry, EntryWriter, Record};
pub use engine::{HEALTH_CAUSE, Options, SESSION, Scheduler, Switch};
pub use event::{Event, apply};
pub use host::{Host, JobLaunch, Launch, Requester, View, Wire};
pub use model::State;
#[cfg(feature = "simulation")]
pub use mutation::PLANTED;
use mutation::planted;
