//! The output of the indexes that have succeeded and left no file, which replaces their sandboxes.
//!
//! All slots of a run on one agent share an archive. It lies where a sandbox of the run would, so it is measured, retained
//! and deleted like one. Like a sandbox, it is not synced.
//!
//! | file | content |
//! |---|---|
//! | `records` | for each index a [`Header`] in `MessagePack`, and then its `stdout` and `stderr` |
//! | `offsets` | at 8 times an index, the offset of its record plus one; the rest is sparse |

use std::fs::{DirBuilder, File};
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, symlink};
use std::path::{Path, PathBuf};

use agent_model::sandbox_layout::{ARCHIVE, ARCHIVE_RECORDS, LATEST};
use agent_sys::file::optional;
use serde::{Deserialize, Serialize};

/// The names of the output files, in the order of a record.
pub const OUTPUTS: [&str; 2] = ["stdout", "stderr"];
/// A larger output file stays in its sandbox, whose inodes then weigh little beside its bytes.
pub(crate) const OUTPUT_BYTES_MAX: u64 = 64 << 10;
const OFFSETS: &str = "offsets";
const OFFSET_BYTES: u64 = 8;

/// What an archive knows about one sandbox.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    pub index: u32,
    pub user: u32,
    pub group: u32,
    /// When the index ended, in seconds since 1970.
    pub ended_at: u64,
    pub files: [ArchivedFile; 2],
}

/// An output file. A client that follows it recognizes it by its inode and creation time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchivedFile {
    pub size: u64,
    pub inode: u64,
    /// Nanoseconds since 1970.
    pub created_at: u64,
}

/// The header of a sandbox, and the content of its [`OUTPUTS`].
pub type Record = (Header, [Vec<u8>; 2]);

/// Returns the archive of a task's run among its framework's `executors`, and the task's index.
pub fn locate(executors: &Path, task: &str) -> Option<(PathBuf, u32)> {
    let (run, index) = task.rsplit_once('.')?;
    let index = index.parse().ok()?;
    Some((executors.join(format!("{run}.output")).join("runs").join(ARCHIVE), index))
}

/// Reads the record of an index, if the archive has one.
pub fn read(archive: &Path, index: u32) -> io::Result<Option<Record>> {
    let Some(offsets) = optional(File::open(archive.join(OFFSETS)))? else { return Ok(None) };
    let mut word = [0; 8];
    offsets.read_at(&mut word, u64::from(index) * OFFSET_BYTES).and_then(|count| {
        let offset = u64::from_le_bytes(word).checked_sub(1).filter(|_| count == word.len());
        offset.map(|offset| read_record(archive, offset, index)).transpose()
    })
}

fn read_record(archive: &Path, offset: u64, index: u32) -> io::Result<Record> {
    let corrupt = || io::Error::other("the archived output is corrupt");
    let mut records = BufReader::new(File::open(archive.join(ARCHIVE_RECORDS))?);
    records.seek(SeekFrom::Start(offset))?;
    let header: Header = rmp_serde::from_read(&mut records).map_err(|_| corrupt())?;
    if header.index != index || header.files.iter().any(|file| file.size > OUTPUT_BYTES_MAX) {
        return Err(corrupt());
    }
    let mut contents = header.files.map(|file| vec![0; file.size as usize]);
    for content in &mut contents {
        records.read_exact(content)?;
    }
    Ok((header, contents))
}

/// Appends to an archive, which it creates with the first record.
pub(crate) struct Writer {
    directory: PathBuf,
    /// The records and the offsets.
    open: Option<(File, File)>,
}

impl Writer {
    pub(crate) fn new(directory: PathBuf) -> Self {
        Self { directory, open: None }
    }

    /// Adds a record, or replaces that of the same index. Readers find only complete ones.
    pub(crate) fn add(&mut self, (header, contents): &Record) -> io::Result<()> {
        // The garbage collector may have deleted the archive.
        let exists = |files: &(File, File)| files.0.metadata().is_ok_and(|it| it.nlink() > 0);
        let files = self.open.take().filter(exists).map_or_else(|| self.create(), Ok)?;
        let (records, offsets) = self.open.insert(files);
        let mut bytes = rmp_serde::to_vec(header).map_err(io::Error::other)?;
        for content in contents {
            bytes.extend_from_slice(content);
        }
        // Another slot could append before a second write.
        if records.write(&bytes)? < bytes.len() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let word = records.stream_position()?.saturating_sub(bytes.len() as u64) + 1;
        offsets.write_all_at(&word.to_le_bytes(), u64::from(header.index) * OFFSET_BYTES)
    }

    fn create(&self) -> io::Result<(File, File)> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        // Another slot may have been first. The garbage collector expects this link.
        let _ = symlink(ARCHIVE, self.directory.with_file_name(LATEST));
        let open = |name: &str, appends: bool| {
            let mut options = File::options();
            options.write(true).append(appends).create(true).truncate(false).mode(0o600);
            options.open(self.directory.join(name))
        };
        Ok((open(ARCHIVE_RECORDS, true)?, open(OFFSETS, false)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(index: u32, outputs: [&[u8]; 2]) -> Record {
        let files = outputs.map(|content| ArchivedFile {
            size: content.len() as u64,
            inode: 5,
            created_at: 6,
        });
        (Header { index, files, ..Header::default() }, outputs.map(<[u8]>::to_vec))
    }

    #[test]
    fn slots_share_an_archive_that_keeps_exact_bytes() {
        let executors = tempfile::tempdir().expect("a temporary directory");
        let (archive, _) = locate(executors.path(), "ct~1~0~a~1.7").expect("an index");
        assert_eq!(read(&archive, 0).expect("read"), None);
        let mut writers = [Writer::new(archive.clone()), Writer::new(archive.clone())];
        let records =
            [record(900, [b"a\xff", b""]), record(0, [b"", b""]), record(3, [b"b\n", b"c"])];
        for (number, record) in records.iter().enumerate() {
            writers[number % 2].add(record).expect("added");
        }
        for record in &records {
            assert_eq!(read(&archive, record.0.index).expect("read").as_ref(), Some(record));
        }
        assert!([1, 901].iter().all(|index| read(&archive, *index).expect("read").is_none()));

        std::fs::write(archive.join(ARCHIVE_RECORDS), [0; 100]).expect("written");
        read(&archive, 3).expect_err("it is corrupt");
        std::fs::remove_dir_all(&archive).expect("removed");
        writers[0].add(&records[2]).expect("added");
        assert_eq!(read(&archive, 3).expect("read").as_ref(), Some(&records[2]));
    }
}
