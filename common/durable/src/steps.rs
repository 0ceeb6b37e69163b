//! The syncs and the rename that put a draft into place.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// The guarantee of a completed write after a host crash. All three survive a process crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// The file may be empty or truncated. Nothing is synced.
    Volatile,
    /// The file has its old or its new content. Its directory is not synced, and need not support that.
    Consistent,
    /// The file has its new content.
    Durable,
}

impl Durability {
    pub(crate) fn sync_content(self, file: &File) -> io::Result<()> {
        if self == Self::Volatile { Ok(()) } else { file.sync_all() }
    }

    pub(crate) fn sync_name(self, path: &Path) -> io::Result<()> {
        if self == Self::Durable { sync_parent(path) } else { Ok(()) }
    }
}

/// Syncs a complete file, and renames it to `path`.
pub fn publish(draft: &Path, path: &Path, durability: Durability) -> io::Result<()> {
    durability.sync_content(&File::open(draft)?)?;
    fs::rename(draft, path)?;
    durability.sync_name(path)
}

/// Renames a file or directory whose content is already synced, and syncs the directory of `to`.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_parent(to)
}

/// Replaces `to` durably with a copy of `from` that has the same mode. Both may be the same file.
pub fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let draft = draft_of(to);
    // A leftover may be a symlink, which the copy would follow.
    let _ = fs::remove_file(&draft);
    let copied = fs::copy(from, &draft).and_then(|_| publish(&draft, to, Durability::Durable));
    copied.inspect_err(|_| drop(fs::remove_file(&draft)))
}

/// Overwrites a file in place, reusing its disk blocks. An interrupted write leaves a mix of both contents.
pub fn overwrite(path: &Path, content: &[u8], durability: Durability) -> io::Result<()> {
    let mut file = File::options().write(true).create(true).truncate(false).open(path)?;
    file.write_all(content)?;
    if file.metadata()?.len() > content.len() as u64 {
        file.set_len(content.len() as u64)?;
    }
    durability.sync_content(&file)?;
    durability.sync_name(path)
}

/// Makes the creation, removal and renaming of a directory's entries durable.
pub fn sync_directory(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

/// Syncs the directory that contains `path`.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().unwrap_or(path);
    sync_directory(if parent.as_os_str().is_empty() { Path::new(".") } else { parent })
}

pub(crate) fn draft_of(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    name.into()
}
