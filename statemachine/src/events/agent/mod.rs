//! Agent events.

pub(crate) mod consent;
pub(crate) mod drain;
pub(crate) mod registration;
pub(crate) mod removal;
