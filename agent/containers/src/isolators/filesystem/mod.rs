//! The `filesystem/*` isolators.

mod hidden;
pub(crate) mod image_changes;
pub(crate) mod linux;
pub(crate) mod posix;
pub(crate) mod strict;
