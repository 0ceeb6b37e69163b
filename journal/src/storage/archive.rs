//! Copies segments and snapshots to the archive directory before they are pruned.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use crate::storage::history::{Segment, range_in_name};
use crate::storage::identity::rename_durably;
use crate::types::error::{OpenError, ReadError};

/// Copies closed files into `archive`, durably, unless they are there already. A segment that is damaged is not copied:
/// whoever finds it there would take it for what its name says. Gives those that are, and what is wrong with them.
pub(crate) fn copy<'a>(
    archive: &Path,
    files: impl IntoIterator<Item = &'a Path>,
) -> Result<Vec<(PathBuf, ReadError)>, OpenError> {
    fs::create_dir_all(archive).map_err(OpenError::io(archive))?;
    let mut damaged = Vec::new();
    for file in files {
        let Some(name) = file.file_name() else { continue };
        let path = archive.join(name);
        if path.exists() {
            continue;
        }
        match check(file) {
            Err(error) if error.path().is_some() => damaged.push((file.to_path_buf(), error)),
            checked => {
                checked.map_err(|error| OpenError::io(file)(error.into()))?;
                copy_one(file, &path).map_err(OpenError::io(&path))?;
            }
        }
    }
    Ok(damaged)
}

/// Reads a segment once; snapshots are checked by whoever uses them.
fn check(file: &Path) -> Result<(), ReadError> {
    if range_in_name(file).is_none() {
        return Ok(());
    }
    Segment::open(file)?.verify()
}

fn copy_one(from: &Path, to: &Path) -> io::Result<()> {
    let temporary = to.with_extension("tmp");
    fs::copy(from, &temporary)?;
    File::open(&temporary)?.sync_all()?;
    rename_durably(&temporary, to)
}
