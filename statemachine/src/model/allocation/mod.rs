//! The allocator's persistent state: allocations, offer filters and offer rotations.

pub(crate) mod allocations;
mod bloom;
pub(crate) mod cursor;
pub(crate) mod filters;
pub(crate) mod hoarding;
pub(crate) mod roster;
pub(crate) mod rotation;
pub(crate) mod state;
