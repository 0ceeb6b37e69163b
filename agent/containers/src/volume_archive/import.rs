//! Extracts a tar stream into a volume. The volume's files change only once the whole stream is on disk.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use agent_sys::disk_space;
use agent_sys::file::proc_fd_path;
use agent_sys::remove::remove;
use nix::unistd::{geteuid, syncfs};
use task_tools::attributes::Attributes;

use crate::images::layer::{self, Content};
use crate::storage::volume_content::{STAGING, names};

/// An extracted archive inside its volume. Dropping it removes whichever content is not the volume's.
#[derive(Debug)]
pub struct StagedImport {
    volume: PathBuf,
    new: File,
    old: File,
    /// The archive's entry for the volume's own directory.
    root: Option<Box<(tar::Header, Attributes)>>,
    /// Set while the volume has a part of each content, so that neither is deleted.
    is_mixed: bool,
}

impl StagedImport {
    /// Extracts an archive, which may be compressed, of at most `bytes_max` uncompressed bytes.
    pub fn extract(volume: &Path, archive: impl Read, bytes_max: u64) -> io::Result<Self> {
        remove(&volume.join(STAGING))?;
        let staging = create(&volume.join(STAGING))?;
        let [new, old] = ["new", "old"].map(|name| create(&proc_fd_path(&staging).join(name)));
        let mut staged =
            Self { volume: volume.to_owned(), new: new?, old: old?, root: None, is_mixed: false };
        let content = layer::decompress(archive)?;
        let mut content = Limited { content, disk: &staged.new, left: bytes_max, has_ended: false };
        let mut found = Content::Volume { root: None };
        let unpacked = layer::unpack_tar(&mut content, &proc_fd_path(&staged.new), &mut found);
        // A complete archive has an end marker, at which the extraction stops.
        if content.has_ended {
            return Err(io::Error::other("the archive is truncated, or is not a tar archive"));
        }
        unpacked?;
        // The checksum of a compressed archive is at its end.
        io::copy(&mut content, &mut io::sink())?;
        if let Content::Volume { root } = found {
            staged.root = root;
        }
        // Permissions that cannot be set must fail the import before the volume changes.
        staged.set_root(&create(&proc_fd_path(&staging).join("root"))?)?;
        syncfs(&staged.new)?;
        Ok(staged)
    }

    /// Gives a directory the owner, the mode and the attributes of the archive's root, if it has an entry for that.
    fn set_root(&self, directory: &File) -> io::Result<()> {
        let Some((header, attributes)) = self.root.as_deref() else { return Ok(()) };
        if geteuid().is_root() {
            fchown(directory, header.uid()?.try_into().ok(), header.gid()?.try_into().ok())?;
        }
        let mode = attributes.narrow(header.mode()? & 0o7777)?;
        directory.set_permissions(Permissions::from_mode(mode))?;
        attributes.restore(&proc_fd_path(directory).join("."))
    }

    /// Replaces the volume's files with the archive's. It only renames the entries of the top directory.
    pub fn replace(&mut self) -> io::Result<()> {
        let (new, old) = (proc_fd_path(&self.new), proc_fd_path(&self.old));
        self.is_mixed = true;
        move_entries(&self.volume, &old)?;
        // Neither content is ever below the other's permissions.
        self.set_root(&File::open(&self.volume)?)?;
        move_entries(&new, &self.volume)?;
        self.is_mixed = false;
        Ok(())
    }

    /// Makes the replacement durable.
    pub fn finish(self) -> io::Result<()> {
        Ok(syncfs(&self.new)?)
    }
}

impl Drop for StagedImport {
    fn drop(&mut self) {
        if !self.is_mixed
            && let Err(error) = remove(&self.volume.join(STAGING))
        {
            tracing::warn!(%error, "cannot remove the files of an import");
        }
    }
}

/// Moves the files of a volume into an empty directory of the same filesystem, which also gets the volume's permissions.
pub fn move_content(volume: &Path, target: &Path) -> io::Result<()> {
    let metadata = volume.metadata()?;
    if geteuid().is_root() {
        fchown(File::open(target)?, Some(metadata.uid()), Some(metadata.gid()))?;
    }
    fs::set_permissions(target, metadata.permissions())?;
    Attributes::read(volume)?.restore(target)?;
    names(volume)?.iter().try_for_each(|name| fs::rename(volume.join(name), target.join(name)))
}

fn move_entries(from: &Path, to: &Path) -> io::Result<()> {
    names(from)?.iter().try_for_each(|name| {
        fs::rename(from.join(name), to.join(name)).map_err(|error| {
            let cause =
                format!("cannot move '{}': {error}; the rest is in {STAGING}", name.display());
            io::Error::new(error.kind(), cause)
        })
    })
}

fn create(path: &Path) -> io::Result<File> {
    DirBuilder::new().mode(0o700).create(path)?;
    File::options().read(true).custom_flags(libc::O_DIRECTORY | libc::O_NOFOLLOW).open(path)
}

/// Limits an archive to the size of its volume and to the free space of the disk.
struct Limited<'a, R> {
    content: R,
    disk: &'a File,
    left: u64,
    has_ended: bool,
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.content.read(buffer)?;
        self.has_ended |= count == 0 && !buffer.is_empty();
        self.left = self.left.checked_sub(count as u64).ok_or_else(|| {
            io::Error::new(ErrorKind::FileTooLarge, "the archive is larger than the volume")
        })?;
        disk_space::check(count, self.disk)?;
        Ok(count)
    }
}
