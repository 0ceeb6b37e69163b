//! Extracts an archive with the permissions of its entries.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, fchown, lchown, symlink};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use tar::{Entry, EntryType, Header};

use super::{UNSUPPORTED, failed, open};
use crate::attributes::Attributes;
use crate::pax::PaxFilter;
use crate::tar_entries;

const TRUNCATED: &str = "the archive is truncated";
/// The mode of a directory that has no entry, before the umask.
const IMPLIED: u32 = 0o777;
/// The mode of a directory until it receives that of its entry.
const PRIVATE: u32 = 0o700;

/// Where a copy is created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    pub path: String,
    /// The [`Source::name`](super::Source::name).
    pub name: Option<String>,
    /// Whether files keep their owners, and with those their setuid and setgid bits and their capabilities.
    pub keeps_owners: bool,
    #[serde(default)]
    pub purpose: Purpose,
}

/// Decides how exactly files receive their permissions. No purpose grants more than the ACL of an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Purpose {
    /// Files that keep their owners also keep their [`Attributes`], both as far as that is permitted.
    #[default]
    Copy,
    /// Files receive exactly their attributes, and their owners if they keep those, or the extraction fails.
    Extract,
    /// Like `Extract`. Existing directories receive their permissions too, except the archive's first `parents` levels.
    Restore { parents: usize },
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
        let extracted = self.extract_entries(input, &top, &mut directories);
        // A directory must not stay private after a failure, because the next attempt may leave it as it is.
        let finished = directories.into_iter().rev().try_for_each(|(path, header, attributes)| {
            let set =
                open(&path).and_then(|it| self.set_metadata((&it, &path), &header, attributes));
            set.map_err(failed("write", &path))
        });
        extracted.and(finished)
    }

    /// Creates the entries, and lists the directories that are still to receive their metadata.
    fn extract_entries(
        &self,
        input: &mut dyn Read,
        top: &Path,
        directories: &mut Vec<(PathBuf, Header, Attributes)>,
    ) -> io::Result<()> {
        tar_entries::each(PaxFilter::new(&mut *input), |entry| -> io::Result<()> {
            let kind = entry.header().entry_type();
            if kind.is_pax_global_extensions() {
                return Ok(());
            }
            let path = self.locate(top, &entry.path()?)?;
            if !kind.is_dir() {
                return self.replace(entry, (top, &path)).map_err(failed("write", &path));
            }
            let attributes = Attributes::of(entry).map_err(failed("write", &path))?;
            let level = path.components().count().saturating_sub(top.components().count());
            let is_reset = matches!(self.purpose, Purpose::Restore { parents } if level >= parents);
            if make_directory(&path, PRIVATE)? || is_reset {
                directories.push((path, entry.header().clone(), attributes));
            }
            Ok(())
        })?;
        // The entries end at the first of the end marker's two blocks.
        if io::copy(input, &mut io::sink())? == 0 {
            return Err(io::Error::other(TRUNCATED));
        }
        if self.name.is_none() {
            make_directory(top, IMPLIED)?;
        }
        Ok(())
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
            make_directory(&path, IMPLIED)?;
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
                symlink(target, path)?;
                self.is_permitted(lchown(path, user, group)).map(drop)
            }
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                let mut file =
                    File::options().write(true).create_new(true).mode(0o600).open(path)?;
                if io::copy(entry, &mut file)? != entry.size() {
                    return Err(io::Error::other(TRUNCATED));
                }
                let attributes = Attributes::of(entry)?;
                self.set_metadata((&file, path), entry.header(), attributes)
            }
            _ => Err(io::Error::other(UNSUPPORTED)),
        }
    }

    fn owner(&self, header: &Header) -> io::Result<(Option<u32>, Option<u32>)> {
        if !self.keeps_owners {
            return Ok((None, None));
        }
        Ok((header.uid()?.try_into().ok(), header.gid()?.try_into().ok()))
    }

    /// Changes the owner late, because only the owner may change the rest without `CAP_FOWNER`.
    fn set_metadata(
        &self,
        (file, path): (&File, &Path),
        header: &Header,
        mut attributes: Attributes,
    ) -> io::Result<()> {
        let ((user, group), mode) = (self.owner(header)?, attributes.narrow(header.mode()?)?);
        let modified = UNIX_EPOCH.checked_add(Duration::from_secs(header.mtime()?));
        file.set_modified(modified.unwrap_or(UNIX_EPOCH))?;
        let capabilities = attributes.take_capabilities();
        let set = |attributes: &Attributes| match self.purpose {
            Purpose::Copy if self.keeps_owners => attributes.set_permitted(path),
            Purpose::Copy => Ok(()),
            Purpose::Extract | Purpose::Restore { .. } => attributes.set(path),
        };
        if self.purpose != Purpose::Copy {
            attributes.remove_others(path)?;
        }
        // `user.*` needs the write permission.
        file.set_permissions(Permissions::from_mode((mode & 0o1777) | 0o200))?;
        set(&attributes)?;
        // An ACL has changed the bits of the group and of others.
        let mode = (mode & 0o7700) | (file.metadata()?.permissions().mode() & 0o77);
        file.set_permissions(Permissions::from_mode(mode & 0o1777))?;
        if user.and(group).is_some()
            && self.is_permitted(fchown(file, user, group))?
            && mode & 0o6000 != 0
        {
            file.set_permissions(Permissions::from_mode(mode))?;
        }
        if self.keeps_owners { set(&capabilities) } else { Ok(()) }
    }

    /// Returns whether a change of owner has succeeded. In a copy, a process without `CAP_CHOWN` keeps its files.
    fn is_permitted(&self, changed: io::Result<()>) -> io::Result<bool> {
        let Err(error) = changed else { return Ok(true) };
        if error.kind() == io::ErrorKind::PermissionDenied && self.purpose == Purpose::Copy {
            return Ok(false);
        }
        Err(io::Error::new(error.kind(), format!("cannot set its owner: {error}")))
    }
}

/// Creates a directory unless it exists, and returns whether it is new. A symlink to one is an error.
fn make_directory(path: &Path, mode: u32) -> io::Result<bool> {
    if path.symlink_metadata().is_ok_and(|it| it.is_dir()) {
        return Ok(false);
    }
    let created = DirBuilder::new().mode(mode).create(path);
    created.map(|()| true).map_err(failed("create the directory", path))
}
