//! Deprecated names of public items.

/// Former name of [`AllocatorState`](crate::allocator::AllocatorState).
#[deprecated(note = "renamed to `AllocatorState`")]
pub type Book = crate::model::allocation::state::AllocatorState;
