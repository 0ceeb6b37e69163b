//! Iterates over tar entries with bounds on names and metadata. Without them, a small archive could expand to
//! gigabytes.

use std::cell::Cell;
use std::io::{self, Read};
use std::rc::Rc;

/// Maximum size of the metadata between two files.
const METADATA_BYTES_MAX: u64 = 1 << 20;

/// A reader that fails after a number of bytes.
#[derive(Debug)]
pub struct BoundedReader<R> {
    content: R,
    left: Rc<Cell<u64>>,
}

impl<R: Read> Read for BoundedReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.content.read(buffer)?;
        let left = self.left.get().checked_sub(count as u64).ok_or_else(|| {
            io::Error::other(format!(
                "the archive has more than {METADATA_BYTES_MAX} bytes of metadata between files"
            ))
        })?;
        self.left.set(left);
        Ok(count)
    }
}

/// Calls `visit` with each entry of an archive, whose content it may read.
pub fn each<R: Read, E: From<io::Error>>(
    content: R,
    mut visit: impl FnMut(&mut tar::Entry<'_, BoundedReader<R>>) -> Result<(), E>,
) -> Result<(), E> {
    let left = Rc::new(Cell::new(METADATA_BYTES_MAX));
    let mut archive = tar::Archive::new(BoundedReader { content, left: Rc::clone(&left) });
    archive.set_preserve_permissions(true);
    archive.set_preserve_ownerships(nix::unistd::geteuid().is_root());
    let mut entries = archive.entries()?;
    loop {
        left.set(METADATA_BYTES_MAX);
        let Some(entry) = entries.next() else { return Ok(()) };
        let mut entry = entry?;
        if entry.path_bytes().len() > libc::PATH_MAX as usize {
            return Err(io::Error::other("an entry name exceeds the maximum path length").into());
        }
        let records = entry.pax_extensions()?.into_iter().flatten();
        if records
            .filter_map(Result::ok)
            .any(|record| record.key_bytes().starts_with(b"GNU.sparse."))
        {
            let why = "sparse files in pax format are not supported; create the archive with --format=gnu";
            return Err(io::Error::other(why).into());
        }
        left.set(u64::MAX);
        visit(&mut entry)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds an archive with a device that declares content, followed by a file with this name.
    fn archive(device_bytes: usize, name: &str) -> Vec<u8> {
        let mut builder = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Char);
        header.set_size(device_bytes as u64);
        builder.append_data(&mut header, "device", &*vec![0; device_bytes]).expect("archived");
        let content = vec![7; 3 << 20];
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        builder.append_data(&mut header, name, &*content).expect("archived");
        builder.into_inner().expect("archived")
    }

    fn check(device_bytes: usize, name: &str, expected: Option<u64>) {
        let mut read = 0;
        let archive = archive(device_bytes, name);
        let result = each(&archive[..], |entry| {
            if entry.header().entry_type().is_file() {
                read += io::copy(entry, &mut io::sink())?;
            }
            Ok::<_, io::Error>(())
        });
        assert_eq!(result.ok().map(|()| read), expected);
    }

    #[test]
    fn metadata_and_names_are_bounded() {
        check(1000, "a", Some(3 << 20));
        check(1000, &"a".repeat(2000), Some(3 << 20));
        check(1000, &"a".repeat(5000), None);
        check(2 << 20, "a", None);
        check(0, &"a".repeat(2 << 20), None);
    }
}
