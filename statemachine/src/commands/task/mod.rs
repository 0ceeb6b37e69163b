//! Commands about tasks and executors.

pub(crate) mod acknowledge;
pub(crate) mod executor;
pub(crate) mod kill;
pub(crate) mod message;
pub(crate) mod reconcile;
pub(crate) mod spec;
#[cfg(test)]
mod tests;
pub(crate) mod update;
