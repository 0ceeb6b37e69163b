//! Measures the files that a backup is about to store.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::{fs, io};

use crate::program::Watch;

#[derive(Debug, Default)]
pub(crate) struct Measurement {
    /// Hard links count once.
    pub(crate) bytes: u64,
    /// A symbolic link whose target is not UTF-8.
    pub(crate) binary_link: Option<PathBuf>,
}

/// Measures some files and directories, without following links.
pub(crate) fn measure(mut pending: Vec<PathBuf>, watch: Watch<'_>) -> io::Result<Measurement> {
    let (mut total, mut linked) = (Measurement::default(), BTreeSet::new());
    while let Some(path) = pending.pop() {
        let metadata = match fs::symlink_metadata(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            result => result?,
        };
        if metadata.is_dir() {
            watch()?;
            // restic reports what it cannot read.
            pending.extend(fs::read_dir(&path).into_iter().flatten().flatten().map(|it| it.path()));
        } else if metadata.is_symlink() {
            if fs::read_link(&path).is_ok_and(|target| target.to_str().is_none()) {
                total.binary_link = Some(path);
            }
        } else if metadata.nlink() == 1 || linked.insert((metadata.dev(), metadata.ino())) {
            total.bytes = total.bytes.saturating_add(metadata.len());
        }
    }
    Ok(total)
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;

    use super::*;

    #[test]
    fn a_file_counts_once_and_a_binary_link_is_found() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = |name: &str| directory.path().join(name);
        fs::File::create(path("sparse")).and_then(|it| it.set_len(200 << 20)).expect("created");
        fs::write(path("one"), vec![1; 1 << 20]).expect("written");
        fs::hard_link(path("one"), path("two")).expect("linked");
        std::os::unix::fs::symlink(OsStr::from_bytes(b"\xff"), path("link")).expect("linked");
        let total = measure(vec![directory.path().into()], &mut || Ok(())).expect("measured");
        assert_eq!((total.bytes, total.binary_link), (201 << 20, Some(path("link"))));
    }
}
