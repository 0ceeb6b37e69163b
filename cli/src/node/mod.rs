//! Sets up a host as a node of a managed cluster, and runs its daemons.

pub(crate) mod change;
pub(crate) mod cleanup;
pub(crate) mod daemons;
mod foreground;
pub(crate) mod host;
pub(crate) mod login;
mod machine;
pub(crate) mod packages;
pub(crate) mod setup;
pub(crate) mod start;
mod units;
