//! Framework events.

pub(crate) mod removal;
pub(crate) mod subscription;
