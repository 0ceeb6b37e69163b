//! Extracts zip archives. The central directory is loaded whole, so its size is validated first.

use std::cell::Cell;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use agent_sys::cancellable;
use tokio_util::sync::CancellationToken;

use super::{ArchiveError, Target};

/// Maximum size of the central directory.
pub(super) const CENTRAL_DIRECTORY_BYTES_MAX: u64 = 16 << 20;
/// Minimum size of a central directory entry.
const ZIP_ENTRY_BYTES: u64 = 46;
/// Number of bytes that may be read to find the central directory.
const ZIP_SEARCH_BYTES: u64 = 1 << 20;

/// Returns the size of the central directory from the end record `PK\x05\x06`, or from the ZIP64 record that the
/// locator `PK\x06\x07` points to (PKWARE's APPNOTE, 4.3.14 to 4.3.16).
fn central_directory_bytes(file: &mut (impl Read + Seek)) -> io::Result<u64> {
    const END_BYTES_MAX: u64 = 22 + u16::MAX as u64 + 20;
    let size = file.seek(SeekFrom::End(0))?;
    file.seek(SeekFrom::Start(size.saturating_sub(END_BYTES_MAX)))?;
    let mut end = Vec::new();
    file.take(END_BYTES_MAX).read_to_end(&mut end)?;
    let find = |mark: &[u8]| end.windows(4).rposition(|bytes| bytes == mark);
    let number = |bytes: &[u8], at: usize| -> Option<u64> {
        Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
    };
    let Some(position) = find(b"PK\x05\x06") else { return Ok(0) };
    // The declared size may be too small for the declared number of entries.
    let listed = |count: u64, bytes: u64| bytes.max(count.saturating_mul(ZIP_ENTRY_BYTES));
    let count = number(&end, position + 10).unwrap_or(0) & u64::from(u16::MAX);
    let small = listed(count, number(&end, position + 12).unwrap_or(0) & u64::from(u32::MAX));
    let Some(large) = find(b"PK\x06\x07").and_then(|position| number(&end, position + 8)) else {
        return Ok(small);
    };
    let mut record = Vec::new();
    file.seek(SeekFrom::Start(large))?;
    file.take(56).read_to_end(&mut record)?;
    Ok(number(&record, 40)
        .map_or(u64::MAX, |bytes| listed(number(&record, 32).unwrap_or(0), bytes)))
}

/// Limits the bytes read while a zip is opened: the library searches repeatedly for an invalid central directory.
struct BoundedReader<'a, R> {
    file: R,
    bytes_left: &'a Cell<u64>,
    cancelled: &'a CancellationToken,
}

impl<R: Read> Read for BoundedReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        cancellable::check(self.cancelled)?;
        let left = usize::try_from(self.bytes_left.get()).unwrap_or(usize::MAX);
        if left == 0 {
            return Err(io::Error::other("the zip central directory is missing"));
        }
        let max = buffer.len().min(left);
        let count = self.file.read(&mut buffer[..max])?;
        self.bytes_left.set(self.bytes_left.get() - count as u64);
        Ok(count)
    }
}

impl<R: Seek> Seek for BoundedReader<'_, R> {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.file.seek(position)
    }
}

pub(super) fn unpack_zip(
    mut file: impl Read + Seek,
    target: &mut Target<'_>,
) -> Result<(), ArchiveError> {
    let central_directory_bytes = central_directory_bytes(&mut file)?;
    if central_directory_bytes > CENTRAL_DIRECTORY_BYTES_MAX {
        return Err(ArchiveError::CentralDirectoryTooLarge);
    }
    file.rewind()?;
    let bytes_left = Cell::new(2 * central_directory_bytes + ZIP_SEARCH_BYTES);
    let cancelled = target.cancelled;
    let mut archive =
        zip::ZipArchive::new(BoundedReader { file, bytes_left: &bytes_left, cancelled })?;
    bytes_left.set(u64::MAX);
    for index in 0..archive.len() {
        let mut entry = archive.by_index(index)?;
        let path = PathBuf::from(&*entry.name()?);
        let mode = entry.unix_mode();
        let mode = mode.unwrap_or(if entry.is_dir() { 0o755 } else { 0o644 });
        if entry.is_dir() {
            target.extract_directory(&path, mode)?;
        } else if entry.is_symlink() {
            let mut to = String::new();
            entry.by_ref().take(libc::PATH_MAX as u64).read_to_string(&mut to)?;
            target.link(&path, Path::new(&to))?;
        } else {
            let modified = entry.last_modified().and_then(to_system_time);
            target.write_file(&path, entry, mode, modified)?;
        }
    }
    Ok(())
}

/// Converts a zip timestamp, which has no time zone, as UTC.
fn to_system_time(time: zip::DateTime) -> Option<SystemTime> {
    let day = format!("{}-{:02}-{:02}", time.year(), time.month(), time.day());
    let text = format!("{day}T{:02}:{:02}:{:02}Z", time.hour(), time.minute(), time.second());
    humantime::parse_rfc3339(&text).ok()
}
