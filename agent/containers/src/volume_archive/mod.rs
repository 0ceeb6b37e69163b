//! Copies the content of a persistent volume to and from a tar stream.

mod export;
mod import;
#[cfg(test)]
mod tests;

pub use self::export::{export, owners};
pub use self::import::{StagedImport, is_empty};

/// The directory in a volume that holds an import until it is complete.
const STAGING: &str = ".mesolith-import";
