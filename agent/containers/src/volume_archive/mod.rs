//! Copies the content of a persistent volume to and from a tar stream.

mod export;
mod import;
#[cfg(test)]
mod tests;

pub use self::export::{export, owners};
pub use self::import::StagedImport;
pub use crate::storage::volume_content::is_empty;
