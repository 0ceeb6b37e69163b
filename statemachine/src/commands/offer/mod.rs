//! Commands that make, accept and decline offers.

pub(crate) mod accept;
pub(crate) mod allocate;
pub(crate) mod builtin;
pub(crate) mod decline;
pub(crate) mod filter;
mod launch;
mod launch_group;
