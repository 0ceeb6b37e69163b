//! The two ends of a copy with the rules of `docker cp`. One runs in the container, and the other in the client, which
//! does not trust the archive.

use std::fs::{self, File, Permissions};
use std::io::{self, Read, Write};
use std::mem::ManuallyDrop;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, fchown, lchown, symlink};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use tar::{Builder, Entry, EntryType, Header};

use crate::attributes::Attributes;
use crate::tar_entries;

const UNSUPPORTED: &str = "only files, directories and links can be copied";
const TRUNCATED: &str = "the archive is truncated";

/// The file or directory to copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    pub path: String,
    /// Whether a symlink at `path` stands for its target.
    pub follows_link: bool,
}

/// Where a copy is created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    pub path: String,
    /// The [`Source::name`].
    pub name: Option<String>,
    /// Whether files keep their owners if that is permitted, and with those their setuid and setgid bits and their
    /// [`Attributes`].
    pub keeps_owners: bool,
}

impl Source {
    /// Returns the name of the archive's top entry, or `None` if the path stands for the content of a directory.
    pub fn name(&self) -> Option<String> {
        let last = self.path.trim_end_matches('/').rsplit('/').next();
        last.filter(|it| !["", ".", ".."].contains(it)).map(str::to_owned)
    }

    /// Writes the archive. It skips the sockets, FIFOs and devices in a directory.
    pub fn write(&self, output: &mut dyn Write) -> io::Result<()> {
        let mut top = PathBuf::from(&self.path);
        if self.follows_link {
            top = top.canonicalize().map_err(failed("read", &top))?;
        }
        if top.symlink_metadata().is_ok_and(|it| !it.is_file() && !it.is_dir() && !it.is_symlink())
        {
            return Err(failed("read", &top)(io::Error::other(UNSUPPORTED)));
        }
        // Dropping it would add the end marker after a failure too.
        let mut archive = ManuallyDrop::new(Builder::new(output));
        let mut pending = vec![(top, PathBuf::from(self.name().unwrap_or_default()))];
        while let Some((path, name)) = pending.pop() {
            append(&mut archive, (&path, &name), &mut pending).map_err(failed("read", &path))?;
        }
        archive.finish()
    }
}

/// Appends one entry, and adds the children of a directory to `pending`.
fn append(
    archive: &mut Builder<&mut dyn Write>,
    (path, name): (&Path, &Path),
    pending: &mut Vec<(PathBuf, PathBuf)>,
) -> io::Result<()> {
    let (metadata, mut header) = (path.symlink_metadata()?, Header::new_gnu());
    header.set_metadata(&metadata);
    if metadata.is_dir() {
        for child in fs::read_dir(path)? {
            let child = child?.file_name();
            pending.push((path.join(&child), name.join(&child)));
        }
        if !name.as_os_str().is_empty() {
            archive.append_data(&mut header, name, io::empty())?;
        }
    } else if metadata.is_symlink() {
        let target = path.read_link()?;
        match header.set_link_name_literal(target.as_os_str().as_encoded_bytes()) {
            Ok(()) => archive.append_data(&mut header, name, io::empty())?,
            Err(_) => archive.append_link(&mut header, name, &target)?,
        }
    } else if metadata.is_file() {
        let mut content = open(path)?.take(metadata.len());
        archive.append_data(&mut header, name, Exact(&mut content))?;
    }
    Ok(())
}

/// Fails if a file ends before the size in its header.
struct Exact<'a>(&'a mut io::Take<File>);

impl Read for Exact<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.0.read(buffer)? {
            0 if self.0.limit() > 0 => Err(io::Error::other("the file shrank while it was copied")),
            count => Ok(count),
        }
    }
}

impl Destination {
    /// Extracts an archive. A file is replaced only once it is complete, and no symlink below the destination is followed.
    pub fn extract(&self, input: &mut dyn Read) -> io::Result<()> {
        let given = Path::new(&self.path);
        let mut top = given.canonicalize().unwrap_or_else(|_| given.to_owned());
        if let Some(name) = self.name.as_ref().filter(|_| top.is_dir()) {
            top.push(name);
        }
        let mut directories = Vec::new();
        tar_entries::each(&mut *input, |entry| -> io::Result<()> {
            let kind = entry.header().entry_type();
            if kind.is_pax_global_extensions() {
                return Ok(());
            }
            let path = self.locate(&top, &entry.path()?)?;
            if !kind.is_dir() {
                return self.replace(entry, (&top, &path)).map_err(failed("write", &path));
            }
            if make_directory(&path)? {
                self.attributes(entry)?.set(&path).map_err(failed("write", &path))?;
                directories.push((path, entry.header().clone()));
            }
            Ok(())
        })?;
        // The entries end at the first of the end marker's two blocks.
        if io::copy(input, &mut io::sink())? == 0 {
            return Err(io::Error::other(TRUNCATED));
        }
        if self.name.is_none() {
            make_directory(&top)?;
        }
        directories.iter().rev().try_for_each(|(path, header)| {
            open(path).and_then(|it| self.set_metadata(&it, header)).map_err(failed("write", path))
        })
    }

    /// Returns the path of an entry, after creating its parents.
    fn locate(&self, top: &Path, name: &Path) -> io::Result<PathBuf> {
        let outside = || {
            io::Error::other(format!(
                "the archive's entry {} is outside the destination",
                name.display()
            ))
        };
        let rest =
            name.strip_prefix(self.name.as_deref().unwrap_or_default()).map_err(|_| outside())?;
        let mut path = top.to_owned();
        for part in rest.components().filter(|it| *it != Component::CurDir) {
            let Component::Normal(part) = part else { return Err(outside()) };
            make_directory(&path)?;
            path.push(part);
        }
        Ok(path)
    }

    fn replace<R: Read>(
        &self,
        entry: &mut Entry<'_, R>,
        (top, path): (&Path, &Path),
    ) -> io::Result<()> {
        let existing = path.symlink_metadata();
        if existing.is_ok_and(|it| !it.is_file() && !it.is_symlink()) {
            return Err(io::Error::other("it exists, and is not a regular file"));
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let partial = path.with_file_name(format!(".mesolith-cp-{}", now.as_nanos()));
        let replaced =
            self.create(entry, (top, &partial)).and_then(|()| fs::rename(&partial, path));
        // It remains after a failure, and if both names are links to one file.
        let _ = fs::remove_file(&partial);
        replaced
    }

    fn create<R: Read>(
        &self,
        entry: &mut Entry<'_, R>,
        (top, path): (&Path, &Path),
    ) -> io::Result<()> {
        let target = entry.link_name()?.unwrap_or_default().into_owned();
        match entry.header().entry_type() {
            EntryType::Link => fs::hard_link(self.locate(top, &target)?, path),
            EntryType::Symlink => {
                let (user, group) = self.owner(entry.header())?;
                symlink(target, path)
                    .and_then(|()| is_permitted(lchown(path, user, group)))
                    .map(drop)
            }
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                let mut file =
                    File::options().write(true).create_new(true).mode(0o600).open(path)?;
                if io::copy(entry, &mut file)? != entry.size() {
                    return Err(io::Error::other(TRUNCATED));
                }
                let (others, capabilities) = self.attributes(entry)?.split();
                others.set(path)?;
                self.set_metadata(&file, entry.header())?;
                capabilities.set(path)
            }
            _ => Err(io::Error::other(UNSUPPORTED)),
        }
    }

    fn attributes<R: Read>(&self, entry: &mut Entry<'_, R>) -> io::Result<Attributes> {
        if self.keeps_owners { Attributes::of(entry) } else { Ok(Attributes::default()) }
    }

    fn owner(&self, header: &Header) -> io::Result<(Option<u32>, Option<u32>)> {
        if !self.keeps_owners {
            return Ok((None, None));
        }
        Ok((header.uid()?.try_into().ok(), header.gid()?.try_into().ok()))
    }

    fn set_metadata(&self, file: &File, header: &Header) -> io::Result<()> {
        let ((user, group), mode) = (self.owner(header)?, header.mode()?);
        let modified = UNIX_EPOCH.checked_add(Duration::from_secs(header.mtime()?));
        file.set_modified(modified.unwrap_or(UNIX_EPOCH))?;
        file.set_permissions(Permissions::from_mode(mode & 0o1777))?;
        if user.and(group).is_some()
            && is_permitted(fchown(file, user, group))?
            && mode & 0o6000 != 0
        {
            file.set_permissions(Permissions::from_mode(mode & 0o7777))?;
        }
        Ok(())
    }
}

/// Returns whether a change of owner has succeeded. A process without `CAP_CHOWN` keeps its files.
fn is_permitted(changed: io::Result<()>) -> io::Result<bool> {
    match changed {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(false),
        changed => changed.map(|()| true),
    }
}

/// Creates a directory unless it exists, and returns whether it is new. A symlink to one is an error.
fn make_directory(path: &Path) -> io::Result<bool> {
    if path.symlink_metadata().is_ok_and(|it| it.is_dir()) {
        return Ok(false);
    }
    fs::create_dir(path).map(|()| true).map_err(failed("create the directory", path))
}

fn open(path: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK).open(path)
}

fn failed(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> io::Error + use<> {
    let action = format!("cannot {verb} {}", path.display());
    move |error| io::Error::new(error.kind(), format!("{action}: {error}"))
}
