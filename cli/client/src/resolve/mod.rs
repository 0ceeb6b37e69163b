//! Resolves the names and ids that users type. Every command uses these rules, so a name that one prints works in the others.

mod filter;
pub(crate) mod framework;
pub(crate) mod host;
pub(crate) mod slot;
pub(crate) mod task;
pub(crate) mod unlisted;
pub(crate) mod workload;

pub use self::filter::{can_appear, sendable};
