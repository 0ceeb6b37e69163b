//! File listing and reading for `/files`, `LIST_FILES` and `READ_FILE`. Each daemon decides which
//! files it exposes.

use std::fs::{self, File, Metadata};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::v1;

/// Maximum bytes that one call reads: 16 pages.
pub const PART_BYTES: u64 = 16 * 4096;
/// The file type bits of a mode (inode(7)).
const S_IFMT: u32 = 0o170_000;
/// Maximum number of entries in a listing.
const LIST_LIMIT: usize = 100_000;
/// Maximum total size of the paths in a listing.
const LIST_BYTES_MAX: usize = 16 << 20;

/// The response header in which an agent's `READ_FILE` identifies the file. It changes when another file takes the same
/// name.
pub const FILE: &str = "mesolith-file";

/// An error from listing or reading a file.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The client is not authorized.
    #[error("{0}")]
    Forbidden(String),
    /// The file does not exist or is not exposed.
    #[error("no such file")]
    NotFound,
    /// The path is a directory.
    #[error("Cannot read a directory.")]
    Directory,
    /// An I/O error.
    #[error("cannot read the file: {0}")]
    Io(io::Error),
}

impl From<io::Error> for FileError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => Self::NotFound,
            _ => Self::Io(error),
        }
    }
}

/// A chunk of a file.
#[derive(Debug, PartialEq, Eq)]
pub struct Part {
    /// The size of the whole file, in bytes.
    pub size: u64,
    /// The requested bytes, up to the end of the file.
    pub data: Vec<u8>,
    /// See [`FILE`].
    pub file: String,
}

/// Lists the directory `real`, sorted by name, with paths under `shown`. `owner` returns a file's user and group.
pub fn list(
    real: &Path,
    shown: &str,
    owner: impl Fn(&Metadata) -> (String, String),
) -> Result<Vec<v1::FileInfo>, FileError> {
    let (mut files, mut left) = (Vec::new(), LIST_BYTES_MAX);
    for entry in fs::read_dir(real)?.take(LIST_LIMIT) {
        let entry = entry?;
        let path = format!("{shown}/{}", entry.file_name().to_string_lossy());
        let Some(rest) = left.checked_sub(path.len()) else { break };
        left = rest;
        // Skip files that were deleted meanwhile.
        if let Ok(metadata) = fs::symlink_metadata(entry.path()) {
            files.push(describe(path, &metadata, owner(&metadata)));
        }
    }
    files.sort_by(|one, other| one.path.cmp(&other.path));
    Ok(files)
}

/// Returns a file's numeric user and group.
pub fn numbers(metadata: &Metadata) -> (String, String) {
    (metadata.uid().to_string(), metadata.gid().to_string())
}

/// Builds the listing entry of a file.
pub fn describe(
    path: String,
    metadata: &Metadata,
    (user, group): (String, String),
) -> v1::FileInfo {
    let modified = metadata.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    v1::FileInfo {
        path,
        nlink: i32::try_from(metadata.nlink()).ok(),
        size: Some(metadata.size()),
        mtime: modified.map(|time| v1::TimeInfo { nanoseconds: time.as_nanos() as i64 }),
        mode: Some(metadata.mode()),
        uid: Some(user),
        gid: Some(group),
    }
}

/// Reads at most `length` bytes, capped at [`PART_BYTES`], from `offset`. An offset beyond the end yields no data.
pub fn read(path: &Path, offset: u64, length: Option<u64>) -> Result<Part, FileError> {
    let (mut file, size) = open(path)?;
    let identity = identity(&file.metadata()?);
    let mut data = Vec::new();
    if offset < size {
        file.seek(SeekFrom::Start(offset))?;
        file.take(length.unwrap_or(PART_BYTES).min(PART_BYTES)).read_to_end(&mut data)?;
    }
    Ok(Part { size, data, file: identity })
}

/// Combines inode number and creation time, because inode numbers are reused.
fn identity(metadata: &Metadata) -> String {
    let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    identity_of(metadata.ino(), created.unwrap_or_default())
}

/// Returns the value of [`FILE`] for a file that was `created` this long after 1970.
pub fn identity_of(inode: u64, created: Duration) -> String {
    format!("{inode:x}-{:x}", created.as_nanos())
}

/// Opens a regular file and returns its size. Other types are rejected, because a FIFO would block.
pub fn open(path: &Path) -> Result<(File, u64), FileError> {
    let metadata = fs::metadata(path)?;
    if metadata.is_dir() {
        return Err(FileError::Directory);
    }
    if !metadata.is_file() {
        return Err(FileError::Io(io::Error::new(
            io::ErrorKind::InvalidInput,
            "not a regular file",
        )));
    }
    // The owner may have replaced the file with a FIFO by now, or hold a lease (`F_SETLEASE`) that blocks `open`.
    let file = File::options().read(true).custom_flags(libc::O_NONBLOCK).open(path)?;
    Ok((file, metadata.size()))
}

/// Formats a file as `/files/browse` does.
pub fn classic(file: &v1::FileInfo) -> Value {
    json!({
        "path": file.path,
        "nlink": file.nlink(),
        "size": file.size(),
        "mtime": file.mtime.as_ref().map_or(0, |time| time.nanoseconds / 1_000_000_000),
        "mode": mode_text(file.mode()),
        "uid": file.uid(),
        "gid": file.gid(),
    })
}

/// Formats a mode as `ls` does.
fn mode_text(mode: u32) -> String {
    let kind = match mode & S_IFMT {
        0o040_000 => 'd',
        0o120_000 => 'l',
        0o010_000 => 'p',
        0o140_000 => 's',
        0o020_000 => 'c',
        0o060_000 => 'b',
        _ => '-',
    };
    let bit = |position: u32| {
        let letter = ['r', 'w', 'x'][(8 - position) as usize % 3];
        if mode & (1 << position) == 0 { '-' } else { letter }
    };
    std::iter::once(kind).chain((0..9).rev().map(bit)).collect()
}

/// The query of `/files/read`. A number may be -1 or absent, which both mean none.
#[derive(Debug, PartialEq, Eq)]
pub struct Wanted {
    path: String,
    offset: Option<u64>,
    length: Option<u64>,
}

impl Wanted {
    /// Parses the query parameters. The error messages are those of Mesos.
    pub fn parse(
        path: Option<&str>,
        offset: Option<&str>,
        length: Option<&str>,
    ) -> Result<Self, String> {
        let number = |name: &str, text: Option<&str>| match text {
            None | Some("-1") => Ok(None),
            Some(text) => {
                let number = text.parse().map(Some);
                number.map_err(|_| format!("Failed to parse {name}: '{text}' is not a number"))
            }
        };
        Ok(Self {
            path: path_of(path)?.to_owned(),
            offset: number("offset", offset)?,
            length: number("length", length)?,
        })
    }

    /// Returns the path as the client sent it.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Builds the `/files/read` response for the file at `real`. Without an offset, it reports only the file's size, as
    /// `offset`.
    pub fn read(&self, real: &Path) -> Result<Value, FileError> {
        let limit = if self.offset.is_none() { Some(0) } else { self.length };
        let part = read(real, self.offset.unwrap_or(0), limit)?;
        let data = String::from_utf8_lossy(&part.data);
        Ok(json!({ "offset": self.offset.unwrap_or(part.size), "data": data }))
    }
}

/// Returns the required `path` parameter.
pub fn path_of(query: Option<&str>) -> Result<&str, String> {
    let path = query.filter(|path| !path.is_empty());
    path.ok_or_else(|| "Expecting 'path=value' in query.".to_owned())
}

/// Returns the `Content-Disposition` header for a download.
pub fn disposition(path: &str) -> String {
    let name = path.rsplit('/').next().unwrap_or_default().replace('"', "'");
    format!("attachment; filename=\"{name}\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_are_formatted_like_ls() {
        assert_eq!(mode_text(0o100_644), "-rw-r--r--");
        assert_eq!(mode_text(0o040_755), "drwxr-xr-x");
        assert_eq!(mode_text(0o120_777), "lrwxrwxrwx");
    }

    #[test]
    fn reads_are_clamped_to_the_file() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = directory.path().join("f");
        fs::write(&file, "0123456789").expect("written");
        for (offset, length, expected) in [(0, 4, "0123"), (8, 4, "89"), (10, 4, ""), (99, 4, "")] {
            let part = read(&file, offset, Some(length)).expect("read");
            assert_eq!((part.size, part.data.as_slice()), (10, expected.as_bytes()));
        }
        let original = read(&file, 0, None).expect("read").file;
        let older = directory.path().join("f.1");
        fs::rename(&file, &older).expect("renamed");
        fs::write(&file, "0123456789").expect("written");
        assert_eq!(read(&older, 0, None).expect("read").file, original);
        assert_ne!(read(&file, 0, None).expect("read").file, original);
        fs::write(&file, vec![b'x'; PART_BYTES as usize + 2]).expect("written");
        let part = read(&file, 1, None).expect("read");
        assert_eq!((part.size, part.data.len() as u64), (PART_BYTES + 2, 65_536));
        assert!(matches!(read(directory.path(), 0, None), Err(FileError::Directory)));
        assert!(matches!(read(&file.join("x"), 0, None), Err(FileError::NotFound)));
    }

    #[test]
    fn a_read_without_an_offset_returns_the_size() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        fs::write(file.path(), "0123456789").expect("written");
        let check = |offset, length, expected| {
            let query = Wanted::parse(Some("/log"), offset, length).expect("a query");
            assert_eq!(query.read(file.path()).expect("read"), expected);
        };
        check(None, None, json!({ "offset": 10, "data": "" }));
        check(Some("-1"), Some("5"), json!({ "offset": 10, "data": "" }));
        check(Some("3"), Some("-1"), json!({ "offset": 3, "data": "3456789" }));
        for (path, offset) in [(None, None), (Some(""), None), (Some("/log"), Some("x"))] {
            assert!(Wanted::parse(path, offset, None).is_err());
        }
    }
}
