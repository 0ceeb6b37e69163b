//! Iterates over tar entries with bounds on names and metadata. Without them, a small archive could expand to
//! gigabytes.

use std::cell::Cell;
use std::io::{self, Read};
use std::rc::Rc;

/// The most that may lie between two files, in bytes.
const BETWEEN_BYTES: u64 = 1 << 20;

/// An archive of which only so much can be read.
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
                "the archive has more than {BETWEEN_BYTES} bytes of metadata between files"
            ))
        })?;
        self.left.set(left);
        Ok(count)
    }
}

/// Shows each entry of an archive, the content of which can be read.
pub fn each<R: Read, E: From<io::Error>>(
    content: R,
    mut show: impl FnMut(&mut tar::Entry<'_, BoundedReader<R>>) -> Result<(), E>,
) -> Result<(), E> {
    let left = Rc::new(Cell::new(BETWEEN_BYTES));
    let mut archive = tar::Archive::new(BoundedReader { content, left: Rc::clone(&left) });
    archive.set_preserve_permissions(true);
    archive.set_preserve_ownerships(nix::unistd::geteuid().is_root());
    let mut entries = archive.entries()?;
    loop {
        left.set(BETWEEN_BYTES);
        let Some(entry) = entries.next() else { return Ok(()) };
        let mut entry = entry?;
        if entry.path_bytes().len() > libc::PATH_MAX as usize {
            return Err(io::Error::other("an entry name exceeds the maximum path length").into());
        }
        let facts = entry.pax_extensions()?.into_iter().flatten();
        if facts.filter_map(Result::ok).any(|fact| fact.key_bytes().starts_with(b"GNU.sparse.")) {
            let why = "sparse files in pax format are not supported; create the archive with --format=gnu";
            return Err(io::Error::other(why).into());
        }
        left.set(u64::MAX);
        show(&mut entry)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An archive with a device that says it has a content, and then a file with this name.
    fn archive(device_bytes: usize, name: &str) -> Vec<u8> {
        let mut builder = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Char);
        header.set_size(device_bytes as u64);
        builder.append_data(&mut header, "device", &*vec![0; device_bytes]).expect("packed");
        let content = vec![7; 3 << 20];
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        builder.append_data(&mut header, name, &*content).expect("packed");
        builder.into_inner().expect("packed")
    }

    fn check(device_bytes: usize, name: &str, expected: Option<u64>) {
        let mut read = 0;
        let archive = archive(device_bytes, name);
        let shown = each(&archive[..], |entry| {
            if entry.header().entry_type().is_file() {
                read += io::copy(entry, &mut io::sink())?;
            }
            Ok::<_, io::Error>(())
        });
        assert_eq!(shown.ok().map(|()| read), expected);
    }

    #[test]
    fn little_is_read_beside_files() {
        check(1000, "a", Some(3 << 20));
        check(1000, &"a".repeat(2000), Some(3 << 20));
        check(1000, &"a".repeat(5000), None);
        check(2 << 20, "a", None);
        check(0, &"a".repeat(2 << 20), None);
    }
}
