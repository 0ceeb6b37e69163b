//! Writes a volume as a tar stream. Files are opened through their parent's descriptor and no symlink is followed, so a
//! running task cannot redirect the walk out of its volume.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use agent_sys::file::proc_fd_path;
use tar::{Builder, EntryType, Header};
use task_tools::attributes::Attributes;

use crate::storage::volume_content::STAGING;

/// The maximum nesting of directories.
const DEPTH_MAX: usize = 128;

/// Receives the relative path, an `O_PATH` descriptor and the metadata of each file.
type Visit<'a> = dyn FnMut(&Path, &File, &Metadata) -> io::Result<()> + 'a;

/// Lists the users who own something in a volume. A directory of root that everyone may list does not count.
pub fn owners(volume: &Path) -> io::Result<BTreeSet<u32>> {
    let mut owners = BTreeSet::new();
    walk(volume, Path::new(""), &mut |_, _, metadata| {
        if !(metadata.is_dir() && metadata.uid() == 0 && metadata.mode() & 0o005 == 0o005) {
            owners.insert(metadata.uid());
        }
        Ok(())
    })?;
    Ok(owners)
}

/// Appends a volume's directory and its files to an archive, without its end. `check` can reject a file by its metadata.
pub fn export<W: Write>(
    volume: &Path,
    archive: &mut Builder<W>,
    check: impl FnMut(&Metadata) -> io::Result<()>,
) -> io::Result<()> {
    export_entry((&File::open(volume)?, Path::new("")), archive, check)
}

/// Like [`export`], for any open file or directory, which gets a name in the archive. The empty name stands for the root.
pub fn export_entry<W: Write>(
    (top, name): (&File, &Path),
    archive: &mut Builder<W>,
    mut check: impl FnMut(&Metadata) -> io::Result<()>,
) -> io::Result<()> {
    let mut linked: HashMap<(u64, u64), PathBuf> = HashMap::new();
    let mut append = |path: &Path, file: &File, metadata: &Metadata| -> io::Result<()> {
        check(metadata)?;
        let (kind, mut header) = (metadata.file_type(), header(metadata));
        if kind.is_dir() || kind.is_fifo() {
            header.set_entry_type(if kind.is_dir() {
                EntryType::Directory
            } else {
                EntryType::Fifo
            });
            Attributes::read(&proc_fd_path(file))?.append(&mut header, archive)?;
            return archive.append_data(&mut header, path, io::empty());
        }
        if kind.is_symlink() {
            header.set_entry_type(EntryType::Symlink);
            return append_link(archive, header, path, nix::fcntl::readlinkat(file, "")?.as_ref());
        }
        // Sockets and devices hold no data.
        if !kind.is_file() {
            return Ok(());
        }
        if metadata.nlink() > 1 {
            match linked.entry((metadata.dev(), metadata.ino())) {
                Entry::Occupied(first) => {
                    header.set_entry_type(EntryType::Link);
                    return append_link(archive, header, path, first.get());
                }
                Entry::Vacant(first) => drop(first.insert(path.to_owned())),
            }
        }
        header.set_size(metadata.len());
        // The content must have the header's size, even if a task changes the file meanwhile.
        let content = File::open(proc_fd_path(file))?.chain(io::repeat(0)).take(metadata.len());
        Attributes::read(&proc_fd_path(file))?.append(&mut header, archive)?;
        archive.append_data(&mut header, path, content)
    };
    let metadata = top.metadata()?;
    append(if name.as_os_str().is_empty() { Path::new("./") } else { name }, top, &metadata)?;
    if metadata.is_dir() { walk(&proc_fd_path(top), name, &mut append) } else { Ok(()) }
}

/// Appends a link with its exact target, which `append_link` of the `tar` crate would normalize if it is short.
fn append_link<W: Write>(
    archive: &mut Builder<W>,
    mut header: Header,
    path: &Path,
    target: &Path,
) -> io::Result<()> {
    match header.set_link_name_literal(target.as_os_str().as_encoded_bytes()) {
        Ok(()) => archive.append_data(&mut header, path, io::empty()),
        Err(_) => archive.append_link(&mut header, path, target),
    }
}

fn header(metadata: &Metadata) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(EntryType::Regular);
    header.set_size(0);
    header.set_mode(metadata.mode() & 0o7777);
    header.set_uid(metadata.uid().into());
    header.set_gid(metadata.gid().into());
    header.set_mtime(metadata.mtime().try_into().unwrap_or(0));
    header
}

fn walk(directory: &Path, prefix: &Path, visit: &mut Visit<'_>) -> io::Result<()> {
    let depth = prefix.components().count();
    if depth > DEPTH_MAX {
        return Err(io::Error::other(format!("directories are nested more than {DEPTH_MAX} deep")));
    }
    let names = fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name()));
    for name in names.collect::<io::Result<BTreeSet<_>>>()? {
        if depth == 0 && name == STAGING {
            continue;
        }
        let (path, flags) = (prefix.join(&name), libc::O_PATH | libc::O_NOFOLLOW);
        let file = match File::options().read(true).custom_flags(flags).open(directory.join(name)) {
            // A task has just removed it.
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            opened => opened?,
        };
        let metadata = file.metadata()?;
        visit(&path, &file, &metadata).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot export '{}': {error}", path.display()))
        })?;
        if metadata.is_dir() {
            walk(&proc_fd_path(&file), &path, visit)?;
        }
    }
    Ok(())
}
