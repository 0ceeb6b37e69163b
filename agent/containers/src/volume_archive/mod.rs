//! Copies the content of a persistent volume to and from a tar stream.

mod export;
mod import;
#[cfg(test)]
mod tests;

pub use self::export::{export, export_entry, owners};
pub use self::import::{StagedImport, move_content};
pub use crate::storage::volume_content::is_empty;
