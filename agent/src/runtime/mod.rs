//! Runs the state machine: event loop, effects, master session and background maintenance.

mod admission;
pub(crate) mod channels;
pub(crate) mod effects;
pub(crate) mod event_loop;
pub(crate) mod gc;
pub(crate) mod info;
pub(crate) mod oversubscribe;
pub(crate) mod session;
