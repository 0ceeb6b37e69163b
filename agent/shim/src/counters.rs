//! Reads the kernel's counters of a container through files that stay open.

use std::fs::File;
use std::os::unix::fs::FileExt;

use crate::container::spec::Spec;

/// A buffer size that reaches each of the counters.
const FILE_BYTES: usize = 4096;

/// Opens a file in the first of the container's cgroups that has it.
pub(crate) fn open(spec: &Spec, name: &str) -> Option<File> {
    let mut directories = spec.cgroups.iter().filter_map(|entry_file| entry_file.parent());
    directories.find_map(|directory| File::open(directory.join(name)).ok())
}

/// Parses the rest of the first line that starts with `prefix`.
pub(crate) fn parse<T>(
    file: &File,
    prefix: &str,
    read: impl FnOnce(&str) -> Option<T>,
) -> Option<T> {
    let mut bytes = [0; FILE_BYTES];
    let length = file.read_at(&mut bytes, 0).ok()?;
    let mut lines = str::from_utf8(&bytes[..length]).ok()?.lines();
    read(lines.find_map(|line| line.strip_prefix(prefix))?)
}

/// Returns the number on the first line that starts with `prefix`.
pub(crate) fn number(file: &File, prefix: &str) -> Option<u64> {
    parse(file, prefix, |rest| rest.parse().ok())
}
