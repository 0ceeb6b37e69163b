//! Commands from and about agents.

pub(crate) mod carry_over;
pub(crate) mod deactivate;
pub(crate) mod disconnect;
pub(crate) mod drain;
pub(crate) mod force_unreachable;
pub(crate) mod gone;
pub(crate) mod oversubscribe;
pub(crate) mod prune;
pub(crate) mod register;
pub(crate) mod removal_limits;
mod replace;
pub(crate) mod terminate_tasks;
#[cfg(test)]
mod tests;
mod unreachable;
pub(crate) mod unregister;
