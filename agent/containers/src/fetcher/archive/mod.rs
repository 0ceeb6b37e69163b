//! Extracts archives without writing outside the sandbox.
//!
//! Every entry name is validated, and a symlink is followed only to a directory inside the sandbox.

mod zip_file;

use std::borrow::Cow;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Read};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, symlink};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime};

use agent_sys::cancellable::{self, Cancellable};
use agent_sys::disk_space::{self, BLOCK_BYTES, SpaceCheckedWriter};
use agent_sys::file::proc_fd_path;
use agent_sys::impersonate::{Credentials, as_user};
use agent_sys::resolve;
use bzip2::read::MultiBzDecoder;
use flate2::read::MultiGzDecoder;
use liblzma::read::XzDecoder;
use liblzma::stream::{CONCATENATED, Stream};
use nix::fcntl::{OFlag, ResolveFlag};
use task_tools::tar_entries;
use tokio_util::sync::CancellationToken;

use self::zip_file::{CENTRAL_DIRECTORY_BYTES_MAX, unpack_zip};

/// Maximum number of entries in an archive, including implied parent directories.
const ENTRY_LIMIT: usize = 1_000_000;
/// Memory limit of the xz decoder, which an archive could otherwise choose: twice what the highest level needs.
const XZ_MEMORY_BYTES: u64 = 128 << 20;

/// Why an archive could not be extracted.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error("cannot read the archive")]
    Read(#[from] io::Error),
    #[error("cannot read the zip archive")]
    Zip(#[from] zip::result::ZipError),
    #[error("archive entry '{0}' escapes the sandbox")]
    Escapes(String),
    #[error("the archive has more than {ENTRY_LIMIT} entries")]
    TooMany,
    #[error("the extracted archive exceeds {0} bytes")]
    TooLarge(u64),
    #[error("the zip central directory exceeds {CENTRAL_DIRECTORY_BYTES_MAX} bytes")]
    CentralDirectoryTooLarge,
    #[error("cannot extract entry '{name}'")]
    Entry { name: String, source: io::Error },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Tar,
    Zip,
    /// A single compressed file.
    File,
}

/// The extraction directory and the remaining limits.
struct Target<'a> {
    sandbox: PathBuf,
    entries_left: usize,
    bytes_left: u64,
    bytes_max: u64,
    /// A directory on the same filesystem.
    disk: File,
    cancelled: &'a CancellationToken,
}

/// Returns whether a file name has an archive extension.
pub(super) fn has_archive_extension(name: &Path) -> bool {
    format(name).is_some()
}

/// Extracts a file into `sandbox` with the permissions of `owner`. Its name determines the format.
pub(super) fn unpack(
    name: &Path,
    file: File,
    sandbox: &Path,
    owner: Option<&Credentials>,
    cancelled: &CancellationToken,
) -> Result<(), ArchiveError> {
    // A sandbox with a project quota would report the quota instead of the free space.
    let disk = File::open(sandbox.parent().unwrap_or(sandbox))?;
    // The owner may lack permission to traverse the sandbox's parents.
    let open = OwnedFd::from(File::open(sandbox)?);
    let sandbox = proc_fd_path(&open).join(".");
    let bytes_max = disk_space::extracted_max(file.metadata()?.len());
    let (entries_left, bytes_left) = (ENTRY_LIMIT, bytes_max);
    let mut target = Target { sandbox, entries_left, bytes_left, bytes_max, disk, cancelled };
    as_user(owner, || Ok(unpack_into(&mut target, name, file)))?
}

fn unpack_into(target: &mut Target<'_>, name: &Path, file: File) -> Result<(), ArchiveError> {
    let Some(kind) = format(name) else { return Ok(()) };
    let mut file = BufReader::new(file);
    if kind == Kind::Zip {
        return unpack_zip(file, target);
    }
    // The extension may be wrong, and some servers decompress the response.
    let content: Box<dyn Read> = match file.fill_buf()? {
        [] => return Err(io::Error::other("the archive is empty").into()),
        start if kind == Kind::File || start.starts_with(b"\x1f\x8b") => {
            Box::new(MultiGzDecoder::new(file))
        }
        [b'B', b'Z', b'h', _, b'1', b'A', b'Y', ..] => Box::new(MultiBzDecoder::new(file)),
        [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => {
            let stream = Stream::new_stream_decoder(XZ_MEMORY_BYTES, CONCATENATED);
            Box::new(XzDecoder::new_stream(file, stream.map_err(io::Error::from)?))
        }
        _ => Box::new(file),
    };
    if kind == Kind::Tar {
        return unpack_tar(Cancellable { content, cancelled: target.cancelled }, target);
    }
    let inner = Path::new(name.file_name().unwrap_or_default()).with_extension("");
    target.write_file(&inner, content, 0o644, None)
}

fn format(name: &Path) -> Option<Kind> {
    let tars = [".tar", ".tar.gz", ".tgz", ".tar.bz2", ".tbz2", ".tar.xz", ".txz"]
        .map(|it| (it, Kind::Tar));
    let mut endings = tars.into_iter().chain([(".zip", Kind::Zip), (".gz", Kind::File)]);
    let name = name.to_str()?;
    endings.find_map(|(ending, kind)| name.ends_with(ending).then_some(kind))
}

fn unpack_tar(content: impl Read, target: &mut Target<'_>) -> Result<(), ArchiveError> {
    tar_entries::each(content, |entry| {
        let path = entry.path()?.into_owned();
        let mode = entry.header().mode().unwrap_or(0o644);
        let seconds = entry.header().mtime().ok().map(Duration::from_secs);
        let modified = seconds.and_then(|seconds| SystemTime::UNIX_EPOCH.checked_add(seconds));
        let link = || entry.link_name().map(|to| to.map_or_default(Cow::into_owned));
        match entry.header().entry_type() {
            tar::EntryType::Directory => target.extract_directory(&path, mode),
            tar::EntryType::Symlink => target.link(&path, &link()?),
            tar::EntryType::Link => target.copy_entry(&path, &link()?, mode, modified),
            tar::EntryType::Regular | tar::EntryType::Continuous | tar::EntryType::GNUSparse => {
                target.write_file(&path, entry, mode, modified)
            }
            // Skips devices, FIFOs and headers that describe other entries.
            _ => Ok(()),
        }
    })
}

impl Target<'_> {
    /// Returns an entry's path and creates its parents. Fails if a parent is not a directory inside the sandbox.
    fn entry_path(&mut self, entry: &Path) -> Result<PathBuf, ArchiveError> {
        self.count(entry)?;
        let escapes = || ArchiveError::Escapes(entry.display().to_string());
        let mut parts = Vec::new();
        for part in entry.components() {
            match part {
                Component::Normal(name) => parts.push(name),
                Component::CurDir => {}
                _ => return Err(escapes()),
            }
        }
        let Some((name, directories)) = parts.split_last() else {
            return Ok(self.sandbox.clone());
        };
        let mut entry_path = self.sandbox.clone();
        for directory in directories {
            entry_path.push(directory);
            match entry_path.symlink_metadata() {
                Ok(metadata) if metadata.is_dir() => {}
                Ok(_) => entry_path = self.resolve(&entry_path).ok_or_else(escapes)?,
                Err(_) => {
                    self.count(entry)?;
                    create_directory(&entry_path, entry)?;
                }
            }
        }
        entry_path.push(name);
        Ok(entry_path)
    }

    /// Resolves a symlink to a directory, unless any step leaves the sandbox.
    fn resolve(&self, link: &Path) -> Option<PathBuf> {
        let (sandbox, link) =
            (File::open(&self.sandbox).ok()?, link.strip_prefix(&self.sandbox).ok()?);
        let (flags, rules) = (OFlag::O_PATH | OFlag::O_DIRECTORY, ResolveFlag::RESOLVE_BENEATH);
        // The kernel requests a retry if a mount or rename races with a `..` step.
        let mut attempts = (0..100).map(|_| resolve::open(&sandbox, link, flags, rules));
        let target = attempts.find(|it| !matches!(it, Err(nix::errno::Errno::EAGAIN)))?.ok()?;
        let (target, top) =
            (proc_fd_path(&target).read_link().ok()?, proc_fd_path(&sandbox).read_link().ok()?);
        Some(self.sandbox.join(target.strip_prefix(top).ok()?))
    }

    /// Counts one inode against the entry limit and the free disk space.
    fn count(&mut self, entry: &Path) -> Result<(), ArchiveError> {
        self.entries_left = self.entries_left.checked_sub(1).ok_or(ArchiveError::TooMany)?;
        let not_cancelled = cancellable::check(self.cancelled);
        let reserved = not_cancelled.and_then(|()| disk_space::check(BLOCK_BYTES, &self.disk));
        reserved.map_err(|error| failed(entry, error))
    }

    fn extract_directory(&mut self, entry: &Path, mode: u32) -> Result<(), ArchiveError> {
        let entry_path = self.entry_path(entry)?;
        match entry_path.symlink_metadata() {
            // The sandbox itself, or a directory that an earlier entry created.
            Ok(metadata) if metadata.is_dir() => Ok(()),
            Ok(_) if self.resolve(&entry_path).is_some() => Ok(()),
            Ok(_) => Err(ArchiveError::Escapes(entry.display().to_string())),
            Err(_) => {
                create_directory(&entry_path, entry)?;
                // Stays writable for later entries.
                let mode = fs::Permissions::from_mode(mode & 0o777 | 0o700);
                fs::set_permissions(&entry_path, mode).map_err(|error| failed(entry, error))
            }
        }
    }

    fn link(&mut self, entry: &Path, to: &Path) -> Result<(), ArchiveError> {
        // A symlink may point anywhere, as if the task had created it. The agent only must not follow it.
        let entry_path = self.cleared_path(entry)?;
        symlink(to, entry_path).map_err(|error| failed(entry, error))
    }

    /// Extracts a hard link as a copy: a link could give the container's user another user's file.
    fn copy_entry(
        &mut self,
        entry: &Path,
        to: &Path,
        mode: u32,
        modified: Option<SystemTime>,
    ) -> Result<(), ArchiveError> {
        let original = self.entry_path(to)?;
        if let Ok(to) = original.read_link() {
            return self.link(entry, &to);
        }
        let source = OpenOptions::new()
            .read(true)
            // Does not block if the file was replaced by a FIFO.
            .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
            .open(original)
            .map_err(|error| failed(entry, error))?;
        self.write_file(entry, source, mode, modified)
    }

    fn write_file(
        &mut self,
        entry: &Path,
        content: impl Read,
        mode: u32,
        modified: Option<SystemTime>,
    ) -> Result<(), ArchiveError> {
        let entry_path = self.cleared_path(entry)?;
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .open(entry_path)
            .map_err(|error| failed(entry, error))?;
        let limit = self.bytes_left.saturating_add(1);
        let mut content = Cancellable { content: content.take(limit), cancelled: self.cancelled };
        let written = io::copy(&mut content, &mut SpaceCheckedWriter(&file))
            .map_err(|error| failed(entry, error))?;
        self.bytes_left =
            self.bytes_left.checked_sub(written).ok_or(ArchiveError::TooLarge(self.bytes_max))?;
        // Tools such as `make` rely on mtimes. Some filesystems reject some times.
        let _ = modified.map(|modified| file.set_modified(modified));
        // Clears the setuid and setgid bits.
        file.set_permissions(fs::Permissions::from_mode(mode & 0o777))
            .map_err(|error| failed(entry, error))
    }

    /// Returns an entry's path after removing any file or symlink there.
    fn cleared_path(&mut self, entry: &Path) -> Result<PathBuf, ArchiveError> {
        let entry_path = self.entry_path(entry)?;
        match fs::remove_file(&entry_path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(entry, error)),
            _ => Ok(entry_path),
        }
    }
}

fn create_directory(entry_path: &Path, entry: &Path) -> Result<(), ArchiveError> {
    DirBuilder::new().mode(0o755).create(entry_path).map_err(|error| failed(entry, error))
}

fn failed(entry: &Path, source: io::Error) -> ArchiveError {
    ArchiveError::Entry { name: entry.display().to_string(), source }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Extracts a file into its own directory.
    fn unpack_file(file: &Path) -> Result<(), ArchiveError> {
        let name = Path::new(file.file_name().expect("a name"));
        let sandbox = file.parent().expect("a directory");
        unpack(name, File::open(file).expect("opened"), sandbox, None, &CancellationToken::new())
    }

    /// Extracts a tar of (name, type, link target or content) into a sandbox next to a file `victim`.
    fn unpack_entries(
        entries: &[(&str, tar::EntryType, &str)],
    ) -> (tempfile::TempDir, Result<(), ArchiveError>) {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let sandbox = directory.path().join("sandbox");
        fs::create_dir(&sandbox).expect("created");
        fs::write(directory.path().join("victim"), "untouched").expect("written");
        let mut builder = tar::Builder::new(Vec::new());
        for (name, kind, content) in entries {
            let mut header = tar::Header::new_old();
            header.set_entry_type(*kind);
            header.set_mode(0o4755);
            // The builder would reject some of these names.
            header.as_mut_bytes()[..name.len()].copy_from_slice(name.as_bytes());
            let body = if *kind == tar::EntryType::Regular { *content } else { "" };
            header.as_mut_bytes()[157..157 + content.len() - body.len()]
                .copy_from_slice(&content.as_bytes()[body.len()..]);
            header.set_size(body.len() as u64);
            header.set_cksum();
            builder.append(&header, body.as_bytes()).expect("appended");
        }
        let file = sandbox.join("a.tar");
        fs::write(&file, builder.into_inner().expect("finished")).expect("written");
        let result = unpack_file(&file);
        (directory, result)
    }

    #[test]
    fn files_and_directories_are_extracted() {
        let regular = tar::EntryType::Regular;
        let (directory, result) = unpack_entries(&[
            ("d/", tar::EntryType::Directory, ""),
            ("current", tar::EntryType::Symlink, "d"),
            ("current/e/f", regular, "content"),
            ("copy", tar::EntryType::Link, "d/e/f"),
            ("link", tar::EntryType::Symlink, "copy"),
            ("second", tar::EntryType::Link, "link"),
        ]);
        result.expect("extracted");
        let read = |name: &str| fs::read_to_string(directory.path().join("sandbox").join(name));
        assert_eq!(read("d/e/f").expect("read"), "content");
        assert_eq!(read("copy").expect("read"), "content");
        assert!(directory.path().join("sandbox/second").is_symlink());
        let mode =
            fs::metadata(directory.path().join("sandbox/copy")).expect("there").permissions();
        assert_eq!(mode.mode() & 0o7777, 0o755, "no set-user-id bit");
    }

    #[test]
    fn entries_cannot_escape_the_sandbox() {
        let (regular, link) = (tar::EntryType::Regular, tar::EntryType::Symlink);
        for entries in [
            vec![("../victim", regular, "x")],
            vec![("/victim", regular, "x")],
            vec![("out", link, ".."), ("out/victim", regular, "x")],
            vec![("d", link, ".."), ("d/", tar::EntryType::Directory, "")],
        ] {
            let (directory, result) = unpack_entries(&entries);
            assert!(matches!(result, Err(ArchiveError::Escapes(_))), "{entries:?}: {result:?}");
            let victim = fs::read_to_string(directory.path().join("victim")).expect("there");
            assert_eq!(victim, "untouched");
        }
    }

    #[test]
    fn extraction_can_be_cancelled() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let cancelled = CancellationToken::new();
        cancelled.cancel();
        for (name, content) in [("a.gz", &b"\x1f\x8b"[..]), ("a.tar", &[0; 1024])] {
            let file = directory.path().join(name);
            fs::write(&file, content).expect("written");
            let file = File::open(file).expect("opened");
            let unpacked = unpack(Path::new(name), file, directory.path(), None, &cancelled);
            let error = unpacked.expect_err("cancelled");
            assert!(format!("{error:?}").contains("was cancelled"), "{error:?}");
        }
    }

    #[test]
    fn a_file_replaces_a_symlink() {
        let entries =
            [("f", tar::EntryType::Symlink, "../victim"), ("f", tar::EntryType::Regular, "x")];
        let (directory, result) = unpack_entries(&entries);
        result.expect("extracted");
        let victim = fs::read_to_string(directory.path().join("victim")).expect("there");
        assert_eq!(victim, "untouched");
    }

    #[test]
    fn corrupt_archives_are_errors() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        for name in ["a.tar.gz", "a.zip", "a.gz", "a.tar.bz2", "a.txz"] {
            let file = directory.path().join(name);
            fs::write(&file, b"no archive at all").expect("written");
            assert!(unpack_file(&file).is_err(), "{name}");
            fs::write(&file, b"").expect("written");
            assert!(unpack_file(&file).is_err(), "{name} is empty");
        }
        let plain = directory.path().join("a.txt");
        fs::write(&plain, b"text").expect("written");
        unpack_file(&plain).expect("not an archive");
    }

    /// Returns the end record of a zip whose central directory has `files` entries at offset 0.
    fn zip_end(files: u16) -> Vec<u8> {
        let count = files.to_le_bytes();
        [&b"PK\x05\x06\0\0\0\0"[..], &count, &count, &[0; 10]].concat()
    }

    #[test]
    fn the_search_for_a_central_directory_is_bounded() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = directory.path().join("a.zip");
        let entry = [&b"PK\x01\x02"[..], &[0; 24], &[1, 0], &[0; 16], b"x"].concat();
        let mut content = entry.repeat(60_000);
        content.extend(b"no entry");
        content.extend(zip_end(60_001).repeat(20_000));
        fs::write(&file, content).expect("written");
        unpack_file(&file).expect_err("it is broken");
    }

    #[test]
    fn an_understated_central_directory_is_rejected() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = directory.path().join("a.zip");
        let count = 1_000_000_u64.to_le_bytes();
        let large = [&b"PK\x06\x06"[..], &[0; 20], &count, &count, &[0; 16]].concat();
        let locator = [&b"PK\x06\x07"[..], &[0; 12], &[1, 0, 0, 0]].concat();
        fs::write(&file, [large, locator, zip_end(u16::MAX)].concat()).expect("written");
        let error = unpack_file(&file).expect_err("it has many files");
        assert!(matches!(error, ArchiveError::CentralDirectoryTooLarge), "{error}");
    }

    #[test]
    fn compression_is_detected_from_the_content() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        fs::write(directory.path().join("inside"), "content").expect("written");
        for (flag, name) in [("", "a.tgz"), ("z", "a.tar"), ("j", "a.tar.bz2"), ("J", "a.tar.xz")] {
            let mut tar = std::process::Command::new("tar");
            tar.arg(format!("-c{flag}f"))
                .args([name, "--mtime=@86400", "inside"])
                .current_dir(&directory);
            if !tar.status().expect("tar").success() {
                agent_sys::testing::skip("tar cannot create the archive");
                continue;
            }
            fs::write(directory.path().join("inside"), "overwritten").expect("written");
            unpack_file(&directory.path().join(name)).expect(name);
            let content = fs::read_to_string(directory.path().join("inside"));
            assert_eq!(content.expect("extracted"), "content", "{name}");
            assert_mtime(&directory.path().join("inside"), 86_400);
        }
    }

    fn assert_mtime(file: &Path, seconds: u64) {
        let modified = fs::metadata(file).and_then(|it| it.modified()).expect("a file");
        assert_eq!(modified, SystemTime::UNIX_EPOCH + Duration::from_secs(seconds));
    }

    #[test]
    fn zip_entries_may_use_bzip2() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = directory.path().join("a.zip");
        let mut zip = zip::ZipWriter::new(File::create(&file).expect("created"));
        let options = zip::write::SimpleFileOptions::default();
        zip.start_file("inside", options.compression_method(zip::CompressionMethod::Bzip2))
            .expect("begun");
        io::Write::write_all(&mut zip, b"words").expect("written");
        zip.finish().expect("written");
        unpack_file(&file).expect("extracted");
        assert_eq!(fs::read(directory.path().join("inside")).expect("read"), b"words");
    }

    #[test]
    fn zip_entries_keep_their_mtime() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = directory.path().join("a.zip");
        let mut zip = zip::ZipWriter::new(File::create(&file).expect("created"));
        let time = zip::DateTime::from_date_and_time(2001, 9, 9, 1, 46, 40).expect("a time");
        let options = zip::write::SimpleFileOptions::default().last_modified_time(time);
        zip.start_file("inside", options).and_then(|()| zip.finish()).expect("written");
        unpack_file(&file).expect("extracted");
        assert_mtime(&directory.path().join("inside"), 1_000_000_000);
    }
}
