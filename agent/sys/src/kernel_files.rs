//! Reads and writes procfs and cgroupfs files with fewer system calls than [`std::fs`]. Each launch touches dozens.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::path::Path;

/// A buffer size that fits most of these files.
const USUAL_BYTES: usize = 1024;

/// Reads a whole file without querying its size, which these files do not report.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    let mut text = Vec::with_capacity(USUAL_BYTES);
    File::open(path)?.take(u64::MAX).read_to_end(&mut text)?;
    // Process names can contain any bytes.
    Ok(String::from_utf8(text).unwrap_or_else(|it| String::from_utf8_lossy(it.as_bytes()).into()))
}

/// Opens a control file without truncating it, which would block all users of cgroups.
pub fn open_to_write(path: impl AsRef<Path>) -> io::Result<File> {
    OpenOptions::new().write(true).open(path)
}

pub fn write(path: impl AsRef<Path>, text: &str) -> io::Result<()> {
    open_to_write(path)?.write_all(text.as_bytes())
}
