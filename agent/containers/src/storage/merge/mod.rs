//! Merges the edits between two uploads into a volume, and keeps what containers have written.
//!
//! Containers may change the volume meanwhile. So no symlink in it is followed, and each file is written beside the
//! volume and then moved. The next merge accounts for the edits of one that was interrupted.

mod pattern;
mod record;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use agent_sys::file::proc_fd_path;
use agent_sys::remove::remove;
use agent_sys::resolve;
use nix::errno::Errno;
use nix::fcntl::{OFlag, ResolveFlag, readlinkat};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use task_secrets::rpc::Entry;

use self::record::{Content, Pending, Record, SAMPLE_BYTES, Version, hash};
use super::tree::{self, split};

/// A path that differs between the two uploads.
struct Edit {
    path: String,
    old: Option<Version>,
    new: Option<Version>,
    /// What the volume has.
    actual: Option<Version>,
}

struct Volume<'a> {
    root: &'a File,
    staging: PathBuf,
}

/// The files that a starting container brings.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Upload<'a> {
    /// The result of [`tree::restrict`].
    pub(crate) entries: &'a [Entry],
    /// The name of its service or job.
    pub(crate) workload: &'a str,
    pub(crate) is_job: bool,
    /// Identifies the client's directory.
    pub(crate) checkout: &'a str,
    /// The patterns of the files that the client means to delete if it lacks them.
    pub(crate) prunes: &'a [String],
}

/// An edit that a volume has not received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Skipped {
    pub path: String,
    pub is_deletion: bool,
}

/// Returns the path of a volume's record. Backups and moves include it.
pub(crate) fn record_path(work_dir: &Path, volume: &agent_model::volume::Volume) -> PathBuf {
    work_dir.join("meta/merges").join(volume.role.replace('/', " ")).join(&*volume.id)
}

/// Merges an upload, and returns the edits that were not applied. With an `inner` name, `directory` is that entry of the
/// volume that the record belongs to.
pub(crate) fn merge(
    (directory, root): (&Path, &File),
    (record_path, inner): (&Path, Option<&str>),
    Upload { entries, workload, is_job, checkout, prunes }: Upload<'_>,
) -> io::Result<Vec<Skipped>> {
    let parent = directory.parent().unwrap_or(directory);
    let volumes = inner.and(parent.parent()).unwrap_or(parent);
    let lock = File::open(volumes)?;
    let _ = lock.lock();
    let whole = Record::read(record_path)?;
    let stored =
        inner.map_or(Some(&whole), |it| whole.directories.get(it)).cloned().unwrap_or_default();
    let write = |record: Record| {
        let Some(name) = inner else { return record.write(record_path, volumes) };
        let mut whole = whole.clone();
        whole.directories.insert(name.to_owned(), record);
        whole.write(record_path, volumes)
    };
    let volume = Volume { root, staging: parent.join(".seeding") };
    let settled = volume.settle(stored.clone())?;
    let mut record = settled.clone();
    let new: BTreeMap<_, _> = entries.iter().map(|it| (it.path.clone(), Version::of(it))).collect();
    if !record.admit((workload, is_job), hash(&serde_json::to_vec(&new)?)) {
        return Ok(Vec::new());
    }
    let is_new = record.files.is_empty() && fs::read_dir(directory)?.next().is_none();
    let top = entries.first().filter(|_| is_new);
    top.map_or(Ok(()), |it| tree::set_metadata(directory, it))?;
    let edits = volume.compare(&record.files, &new)?;
    let (edits, mut skipped) = select(edits, &new, prunes, |path| record.was_in(checkout, path));
    if !edits.is_empty() {
        let versions = edits.iter().map(|it| (it.path.clone(), it.new.clone())).collect();
        let mut begun = settled;
        begun.pending = Some(Pending { checkout: checkout.to_owned(), edits: versions });
        write(begun)?;
        skipped.extend(volume.apply(&edits, entries, &mut record)?);
    }
    top.map_or(Ok(()), |it| tree::set_time(directory, it))?;
    record.note_checkout(checkout, &new);
    if record != stored || !edits.is_empty() {
        write(record)?;
    }
    Ok(skipped
        .into_iter()
        .map(|path| Skipped { is_deletion: !new.contains_key(&path), path })
        .collect())
}

/// Separates the edits that are safe to apply from the paths of the others. `was_uploaded` returns whether an earlier
/// upload of the same checkout had a path.
fn select(
    edits: Vec<Edit>,
    new: &BTreeMap<String, Version>,
    prunes: &[String],
    was_uploaded: impl Fn(&str) -> bool,
) -> (Vec<Edit>, Vec<String>) {
    // The binary files of a database are valid only together.
    let conflicts = edits.iter().filter(|it| it.is_conflict() && it.is_binary());
    let databases: BTreeSet<String> = conflicts.map(|it| it.database().to_owned()).collect();
    // Where one checkout has data that Git ignores, another has nothing, or a placeholder.
    let files = new.iter().filter(|(path, it)| {
        it.content != Content::Directory && !split(path).1.starts_with(".git")
    });
    let filled: BTreeSet<&Path> = files.flat_map(|(path, _)| Path::new(path).ancestors()).collect();
    let is_placeholder = |path: &Path| {
        !filled.contains(path) && path.to_str().is_some_and(|it| new.contains_key(it))
    };
    let is_unsafe = |edit: &Edit| {
        let is_mixed = databases.contains("") || databases.contains(edit.database());
        if edit.new.is_some() {
            return is_mixed && edit.is_binary();
        }
        let may_be_data = !was_uploaded(&edit.path)
            || edit.is_binary()
            || Path::new(&edit.path).ancestors().any(is_placeholder);
        is_mixed || may_be_data && !prunes.iter().any(|named| pattern::matches(named, &edit.path))
    };
    let (held, safe): (Vec<Edit>, Vec<Edit>) =
        edits.into_iter().partition(|it| it.is_conflict() || !it.is_present() && is_unsafe(it));
    (safe, held.into_iter().filter(|it| !it.is_cache()).map(|it| it.path).collect())
}

fn content(version: Option<&Version>) -> Option<&Content> {
    version.map(|it| &it.content)
}

impl Edit {
    /// Returns whether the content needs no change.
    fn is_present(&self) -> bool {
        [&self.actual, &self.old]
            .iter()
            .any(|it| content(it.as_ref()) == content(self.new.as_ref()))
    }

    fn is_conflict(&self) -> bool {
        !self.is_present()
            && self.actual.is_some()
            && content(self.actual.as_ref()) != content(self.old.as_ref())
    }

    /// Returns whether it is bytecode, which Python writes beside its source on both sides.
    fn is_cache(&self) -> bool {
        self.path.split('/').any(|it| it == "__pycache__")
    }

    /// Returns the path of the `SQLite` database that it is part of. Any other database may span the volume, whose path is empty.
    fn database(&self) -> &str {
        if self
            .old
            .iter()
            .chain(&self.new)
            .any(|it| matches!(it.content, Content::File { is_sqlite: true, .. }))
        {
            return &self.path;
        }
        ["-wal", "-shm", "-journal"]
            .into_iter()
            .find_map(|it| self.path.strip_suffix(it))
            .unwrap_or_default()
    }

    fn is_binary(&self) -> bool {
        !self.is_cache()
            && self.old.iter().chain(&self.new).chain(&self.actual).any(Version::is_binary)
    }

    /// Returns whether a rename cannot replace what the volume has.
    fn needs_removal(&self) -> bool {
        let has_directory =
            self.actual.iter().chain(&self.new).any(|it| it.content == Content::Directory);
        self.actual.is_some() && !self.is_present() && (self.new.is_none() || has_directory)
    }

    /// Returns the entry with the owner and the mode that a container has set, if it has.
    fn with_own_metadata(&self, entry: &Entry) -> Entry {
        let mut entry = entry.clone();
        if let Some(actual) = self.actual.as_ref().filter(|_| !self.needs_removal()) {
            if self.old.as_ref().is_none_or(|old| old.owner != actual.owner) {
                (entry.uid, entry.gid) = actual.owner;
            }
            if self.old.as_ref().is_none_or(|old| old.mode != actual.mode) {
                entry.mode = actual.mode;
            }
        }
        entry
    }
}

impl Volume<'_> {
    fn open(&self, path: &str, flags: OFlag) -> nix::Result<File> {
        let rules = ResolveFlag::RESOLVE_NO_SYMLINKS | ResolveFlag::RESOLVE_BENEATH;
        let path = Path::new(if path.is_empty() { "." } else { path });
        resolve::open(self.root, path, flags | OFlag::O_NOFOLLOW, rules).map(File::from)
    }

    /// Records those edits of an interrupted merge that the volume has received.
    fn settle(&self, mut record: Record) -> io::Result<Record> {
        let Some(Pending { checkout, edits }) = record.pending.take() else { return Ok(record) };
        let mut applied = BTreeMap::new();
        for (path, new) in edits {
            let keeps_content = content(record.files.get(&path)) == content(new.as_ref());
            match (self.inspect(&path, new.as_ref().map_or(0, Version::bytes) + 1)?, new) {
                (None, _) => drop(record.files.remove(&path)),
                (Some(actual), Some(new))
                    if actual == new || !keeps_content && actual.content == new.content =>
                {
                    applied.insert(path, new);
                }
                _ => {}
            }
        }
        record.files.extend(applied.clone());
        record.note_checkout(&checkout, &applied);
        Ok(record)
    }

    fn compare(
        &self,
        old: &BTreeMap<String, Version>,
        new: &BTreeMap<String, Version>,
    ) -> io::Result<Vec<Edit>> {
        let paths: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
        let mut edits = Vec::new();
        for path in paths.into_iter().filter(|it| old.get(*it) != new.get(*it)) {
            let (old, new) = (old.get(path).cloned(), new.get(path).cloned());
            let bytes = old.iter().chain(&new).map(Version::bytes).max().unwrap_or_default();
            let mut actual = self.inspect(path, bytes + SAMPLE_BYTES)?;
            // SQLite has the latest writes to a database in a second file.
            if let Some(file) = actual.as_mut().filter(|it| it.is_binary())
                && self.open(&format!("{path}-wal"), OFlag::O_PATH).is_ok()
            {
                file.content = Content::Other;
            }
            edits.push(Edit { path: path.clone(), old, new, actual });
        }
        Ok(edits)
    }

    /// Describes what is at a path, from at most `bytes_max` of its content.
    fn inspect(&self, path: &str, bytes_max: usize) -> io::Result<Option<Version>> {
        let file = match self.open(path, OFlag::O_PATH) {
            Err(Errno::ENOENT | Errno::ENOTDIR | Errno::ELOOP) => return Ok(None),
            opened => opened?,
        };
        let found = file.metadata()?;
        let content = if found.is_dir() {
            Content::Directory
        } else if found.is_symlink() {
            Content::Link(readlinkat(&file, "")?.to_string_lossy().into_owned())
        } else if found.is_file() {
            // A container's lease on the file must not block the agent.
            let opened = File::options()
                .read(true)
                .custom_flags(libc::O_NONBLOCK)
                .open(proc_fd_path(&file))?;
            let mut bytes = Vec::new();
            opened.take(bytes_max as u64).read_to_end(&mut bytes)?;
            Content::of_file(&bytes)
        } else {
            Content::Other
        };
        let mode = found.mode() & if found.is_dir() { 0o3777 } else { 0o777 };
        Ok(Some(Version { content, owner: (found.uid(), found.gid()), mode }))
    }

    /// Applies and records edits, and returns the paths at which a container's files are in the way.
    fn apply(
        &self,
        edits: &[Edit],
        entries: &[Entry],
        record: &mut Record,
    ) -> io::Result<Vec<String>> {
        let entries: BTreeMap<&str, &Entry> =
            entries.iter().map(|it| (it.path.as_str(), it)).collect();
        remove(&self.staging)?;
        DirBuilder::new().mode(0o700).create(&self.staging)?;
        for edit in edits.iter().rev().filter(|it| it.needs_removal()) {
            is_done(self.delete(edit))?;
        }
        let (mut skipped, mut created) = (Vec::new(), Vec::new());
        for (number, edit) in edits.iter().enumerate() {
            let Some((&entry, new)) = entries.get(edit.path.as_str()).zip(edit.new.clone()) else {
                record.files.remove(&edit.path);
                continue;
            };
            if is_done(self.put(edit, &edit.with_own_metadata(entry), number))? {
                created.extend((tree::is_directory(entry) && !edit.is_present()).then_some(entry));
                record.files.insert(edit.path.clone(), new);
            } else {
                skipped.push(edit.path.clone());
            }
        }
        for entry in created {
            if let Ok(directory) = self.open(&entry.path, OFlag::O_DIRECTORY) {
                tree::set_time(&proc_fd_path(&directory).join("."), entry)?;
            }
        }
        let parents: BTreeSet<&str> = edits.iter().map(|it| split(&it.path).0).collect();
        for parent in parents.into_iter().flat_map(|it| self.open(it, OFlag::O_DIRECTORY)) {
            parent.sync_all()?;
        }
        remove(&self.staging)?;
        Ok(skipped)
    }

    /// Fails if a running container has written the path since it was compared.
    fn check_unchanged(&self, edit: &Edit) -> io::Result<()> {
        let bytes = edit.actual.as_ref().map_or(0, Version::bytes);
        let is_same = self.inspect(&edit.path, bytes + 1)? == edit.actual;
        if is_same { Ok(()) } else { Err(ErrorKind::AlreadyExists.into()) }
    }

    fn delete(&self, edit: &Edit) -> io::Result<()> {
        let (parent, name) = split(&edit.path);
        let parent = self.open(parent, OFlag::O_DIRECTORY)?;
        let path = proc_fd_path(&parent).join(name);
        self.check_unchanged(edit)?;
        match content(edit.actual.as_ref()) {
            Some(Content::Directory) => fs::remove_dir(path),
            _ => fs::remove_file(path),
        }
    }

    fn put(&self, edit: &Edit, entry: &Entry, number: usize) -> io::Result<()> {
        if edit.is_present() {
            let differs =
                |it: &Version| (it.owner, it.mode) != ((entry.uid, entry.gid), entry.mode);
            if edit.actual.as_ref().is_some_and(differs) {
                let file = self.open(&edit.path, OFlag::O_PATH)?;
                let found = file.metadata()?;
                let is_same_type =
                    if tree::is_directory(entry) { found.is_dir() } else { found.is_file() };
                if is_same_type {
                    chown(proc_fd_path(&file), Some(entry.uid), Some(entry.gid))?;
                    fs::set_permissions(proc_fd_path(&file), Permissions::from_mode(entry.mode))?;
                }
            }
            return Ok(());
        }
        let (staged, (parent, name)) = (self.staging.join(number.to_string()), split(&edit.path));
        let parent = self.open(parent, OFlag::O_DIRECTORY)?;
        tree::create(&staged, entry)?;
        tree::set_metadata(&staged, entry)?;
        let flags = if edit.actual.is_none() || edit.needs_removal() {
            RenameFlags::NOREPLACE
        } else {
            self.check_unchanged(edit)?;
            RenameFlags::empty()
        };
        Ok(renameat_with(CWD, &staged, &parent, name, flags)?)
    }
}

/// Returns `false` for an error that a container's changes to the volume have caused.
fn is_done(result: io::Result<()>) -> io::Result<bool> {
    let Err(error) = result else { return Ok(true) };
    let causes = [libc::ENOENT, libc::ENOTDIR, libc::EISDIR, libc::ELOOP, libc::ENOTEMPTY];
    let is_in_the_way = error.kind() == ErrorKind::AlreadyExists
        || error.raw_os_error().is_some_and(|it| causes.contains(&it));
    if is_in_the_way { Ok(false) } else { Err(error) }
}
