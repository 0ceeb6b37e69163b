//! Services and jobs in the history: their definitions, their state items, and the selection of their events.
//!
//! The types here extend [`Kind`](crate::Kind), [`Change`](crate::Change) and [`Field`](crate::Field), which cover the
//! cluster's state machine.

mod change;
mod definition;
mod items;
mod selection;
mod summary;

pub use change::{ItemChange, ItemKind, changes};
pub use definition::{
    DEFINITION, LogDefinitions, definition_of, redefinition, redefinition_for_viewer,
};
pub use items::{SchedulerKind, rows};
pub(crate) use selection::Scope;
pub use selection::Selection;
pub(crate) use summary::{resources, trigger};
