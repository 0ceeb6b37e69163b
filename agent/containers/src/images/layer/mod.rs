//! Extracts image layers, optionally converting whiteouts to the overlayfs format.

use std::cell::Cell;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, PermissionsExt, lchown};
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;

use agent_model::error_text::error_chain;
use agent_shim::container::image_root::DEVICES;
use agent_sys::cancellable::Cancellable;
use agent_sys::disk_space;
use agent_sys::file::proc_fd_path;
use agent_sys::root::Root;
pub(crate) use images::decompress;
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, AtFlags, OFlag};
use nix::sys::stat::{Mode, SFlag, UtimensatFlags, makedev, mknodat, utimensat};
use nix::sys::time::TimeSpec;
use nix::unistd::{UnlinkatFlags, linkat, unlinkat};
use ring::digest::{Context, SHA256};
use rustix::fs::{XattrFlags, fsetxattr, getxattr};
use task_tools::attributes::Attributes;
use task_tools::pax::PaxFilter;
use task_tools::tar_entries;
use tokio_util::sync::CancellationToken;

use super::implied;
use crate::download::digest_text;

/// Prefix of a whiteout, which hides the file with the rest of the name in lower layers.
pub(super) const WHITEOUT: &[u8] = b".wh.";
/// The opaque whiteout, which hides all lower entries of its directory.
pub(super) const OPAQUE: &[u8] = b".wh..wh..opq";

/// Maximum number of parent directories without an entry. A few bytes can imply thousands.
const IMPLIED_DIRECTORIES_MAX: usize = 1_000_000;
/// The memory for directories whose modification time is still to be set.
const PENDING_BYTES_MAX: usize = 64 << 20;

/// The overlayfs attribute of an opaque directory.
const OPAQUE_XATTR: &str = "trusted.overlay.opaque";

/// Returns the directory name of a layer: half its digest, because mount options are limited in length.
pub(super) fn name(digest: &str) -> Option<String> {
    let digits = digest.strip_prefix("sha256:").filter(|digits| digits.len() == 64)?;
    digits.bytes().all(|it| it.is_ascii_hexdigit()).then(|| digits[..32].to_lowercase())
}

/// Extracts a layer into a new directory and verifies its uncompressed digest. With `is_stacked`, whiteouts are
/// converted to the overlayfs format.
pub(super) fn unpack(
    archive: impl Read,
    digest: &str,
    directory: &Path,
    is_stacked: bool,
    cancelled: &CancellationToken,
) -> io::Result<()> {
    fs::create_dir(directory)?;
    let destination = File::open(directory)?;
    let compressed = Rc::new(Cell::new(0));
    let archive = CountingReader { content: archive, count: Rc::clone(&compressed) };
    let content = Cancellable { content: decompress(archive)?, cancelled };
    let mut content =
        HashingReader { compressed, ..HashingReader::new(content, Some(destination)) };
    unpack_tar(&mut content, directory, &mut Content::Layer { is_stacked })?;
    // The digest includes the bytes after the end of the archive.
    content.check(digest)
}

/// Verifies a compressed archive against `digest`, and returns the digest of its uncompressed content.
pub(super) fn digest_of(
    archive: impl Read,
    digest: &str,
    cancelled: &CancellationToken,
) -> io::Result<String> {
    let mut archive = HashingReader::new(Cancellable { content: archive, cancelled }, None);
    let found = HashingReader::new(decompress(&mut archive)?, None).finish()?;
    archive.check(digest)?;
    Ok(found)
}

/// What an archive has.
pub(crate) enum Content {
    /// With `is_stacked`, its whiteouts are converted to the overlayfs format.
    Layer { is_stacked: bool },
    /// Its files receive exactly their ACLs and attributes. The extraction stores the entry of the volume's own directory.
    Volume { root: Option<Box<(tar::Header, Attributes)>> },
}

impl Content {
    fn note_root<R: Read>(&mut self, entry: &mut tar::Entry<'_, R>) -> io::Result<()> {
        if let Self::Volume { root } = self
            && entry.header().entry_type().is_dir()
        {
            *root = Some(Box::new((entry.header().clone(), Attributes::of(entry)?)));
        }
        Ok(())
    }
}

/// Extracts the entries, except for devices that would give access to the host. Symlinks resolve within the layer.
pub(crate) fn unpack_tar(
    archive: &mut impl Read,
    directory: &Path,
    content: &mut Content,
) -> io::Result<()> {
    let is_stacked = matches!(content, Content::Layer { is_stacked: true });
    let root = Root::open(directory)?;
    let disk = File::open(directory)?;
    let (mut implied, mut directories, mut pending_bytes) = (0, Vec::new(), 0);
    tar_entries::each(PaxFilter::new(archive), |entry| -> io::Result<()> {
        let kind = entry.header().entry_type();
        if kind.is_character_special() && harmless_device(entry.header()).is_none()
            || kind.is_block_special()
            || kind.is_pax_global_extensions()
        {
            return Ok(());
        }
        let path = entry.path()?.into_owned();
        let failed = |error: io::Error| {
            let why = error_chain(&error);
            io::Error::new(error.kind(), format!("cannot extract '{}': {why}", path.display()))
        };
        if path.components().any(|part| part == Component::ParentDir) {
            return Err(io::Error::other(format!("'{}' escapes the layer", path.display())));
        }
        let Some(name) = path.file_name() else { return content.note_root(entry).map_err(failed) };
        let parent_path = Path::new("/").join(path.parent().unwrap_or(Path::new("")));
        let parent = if let Ok(found) = root.find(&parent_path, OFlag::O_PATH | OFlag::O_DIRECTORY)
        {
            found
        } else {
            let missing = parent_path
                .ancestors()
                .take_while(|it| root.find(it, OFlag::O_PATH).is_err())
                .count();
            disk_space::check(missing * disk_space::BLOCK_BYTES, &disk)?;
            implied += missing;
            if implied > IMPLIED_DIRECTORIES_MAX {
                return Err(io::Error::other(
                    "too many files are in directories that have no entry in the layer",
                ));
            }
            let created = make_parent(&root, &parent_path).map_err(failed)?;
            parent_path.ancestors().take(missing).for_each(|path| implied::mark(&root, path));
            created
        };
        if is_stacked && name.as_bytes().starts_with(WHITEOUT) {
            return whiteout_in(&parent, (&root, &parent_path), name.as_bytes()).map_err(failed);
        }
        let is_directory = kind.is_dir() || entry.path_bytes().ends_with(b"/");
        if is_directory && pending_bytes < PENDING_BYTES_MAX {
            pending_bytes += path.as_os_str().len() + size_of::<(PathBuf, i64)>();
            directories.push((parent_path.join(name), modified(entry.header())));
        }
        unpack_one((entry, content), &parent, (&root, &parent_path, name), is_directory)
            .map_err(failed)
    })?;
    // Creating a file changes the time of its directory, so these come last.
    for (path, seconds) in directories {
        if let Ok(found) = root.find(&path, OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW)
        {
            set_modified(&proc_fd_path(&found).join("."), seconds, 0)?;
        }
    }
    Ok(())
}

fn modified(header: &tar::Header) -> i64 {
    header.mtime().unwrap_or(0) as i64
}

/// Sets the modification time of any kind of file, without following a final symlink.
pub(super) fn set_modified(path: &Path, seconds: i64, nanoseconds: i64) -> io::Result<()> {
    let time = TimeSpec::new(seconds, nanoseconds);
    Ok(utimensat(AT_FDCWD, path, &time, &time, UtimensatFlags::NoFollowSymlink)?)
}

/// Returns the number of a character device that every container may use, if this process can create it.
fn harmless_device(header: &tar::Header) -> Option<u64> {
    let number = (header.device_major().ok()??.into(), header.device_minor().ok()??.into());
    let is_harmless = DEVICES.iter().any(|(_, harmless)| *harmless == number);
    (is_harmless && nix::unistd::geteuid().is_root()).then(|| makedev(number.0, number.1))
}

/// Creates a FIFO or a harmless device.
fn create_node(header: &tar::Header, path: &Path) -> io::Result<()> {
    match harmless_device(header).filter(|_| !header.entry_type().is_fifo()) {
        None => nix::unistd::mkfifo(path, Mode::empty())?,
        Some(number) => match nix::sys::stat::mknod(path, SFlag::S_IFCHR, Mode::empty(), number) {
            // The agent lacks `CAP_MKNOD`.
            Err(Errno::EPERM) => drop(File::create_new(path)?),
            created => created?,
        },
    }
    if nix::unistd::geteuid().is_root() {
        lchown(path, header.uid()?.try_into().ok(), header.gid()?.try_into().ok())?;
    }
    fs::set_permissions(path, PermissionsExt::from_mode(header.mode()?))
}

fn unpack_one<R: Read>(
    (entry, content): (&mut tar::Entry<'_, R>, &Content),
    parent: &OwnedFd,
    (root, parent_path, name): (&Root, &Path, &OsStr),
    is_directory: bool,
) -> io::Result<()> {
    let destination = proc_fd_path(parent).join(name);
    let existing = fs::symlink_metadata(&destination).ok().map(|existing| existing.file_type());
    if is_directory && existing.is_some_and(|existing| existing.is_symlink()) {
        // Later entries below this path are extracted to the symlink's target.
        return Ok(());
    }
    // A directory that replaces a whiteout is opaque.
    let replaces_whiteout =
        is_directory && existing.is_some_and(|existing| existing.is_char_device());
    if existing.is_some_and(|existing| !existing.is_dir()) {
        fs::remove_file(&destination)?;
    } else if existing.is_some() && !is_directory {
        agent_sys::remove::remove(&destination)?;
    }
    if entry.header().entry_type().is_hard_link() {
        let to = entry.link_name()?.unwrap_or_default();
        let to = root.find(&Path::new("/").join(to), OFlag::O_PATH | OFlag::O_NOFOLLOW)?;
        return Ok(linkat(&to, "", parent, name, AtFlags::AT_EMPTY_PATH)?);
    }
    if entry.header().entry_type().is_fifo() || entry.header().entry_type().is_character_special() {
        create_node(entry.header(), &destination)?;
    } else {
        // The `tar` crate would turn a time of 0 into 1.
        entry.set_preserve_mtime(false);
        entry.unpack(&destination)?;
    }
    set_modified(&destination, modified(entry.header()), 0)?;
    match content {
        Content::Layer { .. } => Attributes::of_layer(entry)?.set_permitted(&destination)?,
        Content::Volume { .. } if entry.header().entry_type().is_symlink() => {}
        Content::Volume { .. } => Attributes::of(entry)?.restore(&destination)?,
    }
    if is_directory && existing.is_some() {
        implied::unmark(&destination);
    }
    if replaces_whiteout { set_opaque(root, &parent_path.join(name)) } else { Ok(()) }
}

/// Creates a directory, replacing a whiteout on its path.
fn make_parent(root: &Root, path: &Path) -> io::Result<OwnedFd> {
    // Nothing exists below a whiteout, so only the deepest existing ancestor can be one.
    let find = |parent_path| {
        Some((parent_path, root.find(parent_path, OFlag::O_PATH | OFlag::O_NOFOLLOW).ok()?))
    };
    if let Some((last, found)) = path.ancestors().find_map(find)
        && File::from(found).metadata()?.file_type().is_char_device()
        && let (Some(parent_path), Some(name)) = (last.parent(), last.file_name())
    {
        unlinkat(root.find(parent_path, OFlag::O_PATH)?, name, UnlinkatFlags::NoRemoveDir)?;
        root.make_directory(last)?;
        set_opaque(root, last)?;
    }
    root.make_directory(path)
}

fn set_opaque(root: &Root, path: &Path) -> io::Result<()> {
    let directory = root.find(path, OFlag::O_RDONLY | OFlag::O_DIRECTORY)?;
    Ok(fsetxattr(directory, OPAQUE_XATTR, b"y", XattrFlags::empty())?)
}

/// Returns whether a directory is opaque. The kernel ignores the attribute on a layer's root.
pub(super) fn is_opaque(directory: &Path) -> bool {
    getxattr(directory, OPAQUE_XATTR, &mut [0; 1]).is_ok()
}

/// Creates an overlayfs whiteout or opaque directory.
pub(super) fn hide(root: &Root, parent_path: &Path, whiteout: &[u8]) -> io::Result<()> {
    whiteout_in(&make_parent(root, parent_path)?, (root, parent_path), whiteout)
}

fn whiteout_in(
    directory: &OwnedFd,
    (root, parent_path): (&Root, &Path),
    whiteout: &[u8],
) -> io::Result<()> {
    if whiteout == OPAQUE {
        return set_opaque(root, parent_path);
    }
    let hidden = whiteout.strip_prefix(WHITEOUT).unwrap_or(whiteout);
    let (kind, name) = (SFlag::S_IFCHR, OsStr::from_bytes(hidden));
    match mknodat(directory, name, kind, Mode::empty(), makedev(0, 0)) {
        // The layer has its own entry of that name. A directory becomes opaque.
        Err(Errno::EEXIST) => {
            let existing = fs::symlink_metadata(proc_fd_path(directory).join(name))?;
            if existing.is_dir() { set_opaque(root, &parent_path.join(name)) } else { Ok(()) }
        }
        created => Ok(created?),
    }
}

/// Counts the bytes read.
struct CountingReader<R> {
    content: R,
    count: Rc<Cell<u64>>,
}

impl<R: Read> Read for CountingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.content.read(buffer)?;
        self.count.set(self.count.get() + count as u64);
        Ok(count)
    }
}

struct HashingReader<R> {
    inner: R,
    context: Context,
    size: u64,
    /// Compressed bytes read so far, during extraction.
    compressed: Rc<Cell<u64>>,
    /// The extraction directory.
    destination: Option<File>,
}

impl<R: Read> HashingReader<R> {
    fn new(inner: R, destination: Option<File>) -> Self {
        let compressed = Rc::new(Cell::new(u64::MAX));
        Self { inner, context: Context::new(&SHA256), size: 0, compressed, destination }
    }

    /// Reads the remaining input and returns the digest.
    fn finish(mut self) -> io::Result<String> {
        io::copy(&mut self, &mut io::sink())?;
        Ok(digest_text(&self.context.finish()))
    }

    fn check(self, digest: &str) -> io::Result<()> {
        let found = self.finish()?;
        if digest == found {
            return Ok(());
        }
        Err(io::Error::other(format!("digest mismatch: got {found}")))
    }
}

impl<R: Read> Read for HashingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        self.context.update(&buffer[..count]);
        self.destination
            .as_ref()
            .map_or(Ok(()), |destination| disk_space::check(count, destination))?;
        self.size += count as u64;
        let max = disk_space::extracted_max(self.compressed.get());
        if self.size > max {
            return Err(io::Error::other(format!("the extracted layer exceeds {max} bytes")));
        }
        Ok(count)
    }
}

#[cfg(test)]
mod tests;
