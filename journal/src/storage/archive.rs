//! Copies segments and snapshots to the archive directory before they are pruned.

use std::fs;
use std::path::{Path, PathBuf};

use crate::storage::history::{Segment, range_in_name};
use crate::types::error::{OpenError, ReadError};

/// Copies files durably into `archive`, unless they exist there. A corrupt segment is not copied, because readers would
/// trust its name. Returns the corrupt segments with their errors.
pub(crate) fn copy<'a>(
    archive: &Path,
    files: impl IntoIterator<Item = &'a Path>,
) -> Result<Vec<(PathBuf, ReadError)>, OpenError> {
    fs::create_dir_all(archive).map_err(OpenError::io(archive))?;
    let mut corrupt = Vec::new();
    for file in files {
        let Some(name) = file.file_name() else { continue };
        let path = archive.join(name);
        if path.exists() {
            continue;
        }
        match check(file) {
            Err(error) if error.path().is_some() => corrupt.push((file.to_path_buf(), error)),
            checked => {
                checked.map_err(|error| OpenError::io(file)(error.into()))?;
                durable_file::copy(file, &path).map_err(OpenError::io(&path))?;
            }
        }
    }
    Ok(corrupt)
}

/// Verifies a segment. Snapshots are verified when they are used.
fn check(file: &Path) -> Result<(), ReadError> {
    if range_in_name(file).is_none() {
        return Ok(());
    }
    Segment::open(file)?.verify()
}
