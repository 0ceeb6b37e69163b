//! Agent events.

pub(crate) mod drain;
pub(crate) mod registration;
pub(crate) mod removal;
