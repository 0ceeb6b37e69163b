//! Runs the state machine: event loop, effects, master session and background maintenance.

mod admission;
pub(crate) mod channels;
mod confirmations;
pub(crate) mod effects;
pub(crate) mod event_loop;
pub(crate) mod eviction;
mod failure_log;
mod feed;
pub(crate) mod gc;
pub(crate) mod health;
mod health_report;
pub(crate) mod history_file;
pub(crate) mod host;
pub(crate) mod info;
pub(crate) mod ingress;
pub(crate) mod logs;
pub(crate) mod modules;
pub(crate) mod oversubscribe;
mod periodic;
pub(crate) mod recovery_fence;
mod removed_jobs;
mod replicas;
pub(crate) mod sandboxes;
pub(crate) mod session;
pub(crate) mod sizes;
mod slots;
pub(crate) mod usage;
