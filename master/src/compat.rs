//! Deprecated paths of public items that have moved or been renamed.

/// The former location of the replica types.
#[deprecated(note = "use the types at the crate root")]
pub mod replica {
    pub use crate::{CommittedState as Frozen, Reader, Replica};
}
