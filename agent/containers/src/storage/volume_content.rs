//! Lists the files of a volume, without an import that is in progress.

use std::ffi::OsString;
use std::path::Path;
use std::{fs, io};

/// The directory in a volume that holds an import until it is complete.
pub(crate) const STAGING: &str = ".mesolith-import";

/// Returns whether a volume has no files.
pub fn is_empty(volume: &Path) -> io::Result<bool> {
    Ok(names(volume)?.is_empty())
}

/// Lists the entries of a volume's directory.
pub(crate) fn names(directory: &Path) -> io::Result<Vec<OsString>> {
    let names = fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name()));
    names.filter(|name| !matches!(name, Ok(name) if name == STAGING)).collect()
}
