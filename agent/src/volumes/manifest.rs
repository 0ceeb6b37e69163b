//! Describes the files in the latest snapshot of some volumes, so that the next backup neither copies nor reads the unchanged ones.
//!
//! A file is *settled* if it has not changed since before its filesystem was flushed. Its pages are then clean, so any later write
//! changes its ctime, also through a mapping. Only a settled file gets a stamp, and an equal stamp proves equal content.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Metadata};
use std::io::{self, BufReader, BufWriter};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use agent_sys::mountinfo;
use serde::{Deserialize, Serialize};

use super::changes;
use super::host::{RECORDS, SHIFTED_FILES};
use super::shifts::{self, Modified};

/// The filesystems whose ctime shows every change.
const RELIABLE: [&str; 6] = ["btrfs", "ext3", "ext4", "f2fs", "xfs", "zfs"];
/// The modification times, in seconds, that restic stores exactly in every time zone.
const EXACT_TIMES: Range<i64> = 100_000_000..1 << 33;
const NANOS_PER_SEC: i64 = 1_000_000_000;

/// The hash of a file's path, or its stamp.
pub(super) type Hash = (u64, u64);
/// The stamps of the settled entries, by their paths.
pub(super) type Stamps = BTreeMap<Hash, Hash>;

/// A regular file in a snapshot.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Entry {
    stamp: Option<Hash>,
    /// These two are what restic compares.
    bytes: u64,
    modified: Modified,
}

/// The files of a snapshot. The default stands for none.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) snapshot: Option<String>,
    /// After a power failure, a file can have new content with its old times.
    boot: String,
    /// Whether restic has read running volumes. The snapshot then has further files, whose times are unknown.
    is_base: bool,
    files: BTreeMap<Hash, Entry>,
}

/// An entry of a volume.
pub(super) struct Found<'a> {
    pub(super) path: &'a Path,
    pub(super) metadata: &'a Metadata,
    pub(super) key: Hash,
    pub(super) stamp: Option<Hash>,
    /// Whether a copy that began at the flush may be outdated.
    pub(super) is_changed: bool,
}

impl Found<'_> {
    /// Returns its part of the disk space of a regular file.
    pub(super) fn allocated_bytes(&self) -> u64 {
        let it = self.metadata;
        if it.is_file() { it.blocks() * 512 / it.nlink().max(1) } else { 0 }
    }
}

/// What decides whether a file is settled.
#[derive(Clone, Copy)]
pub(super) struct Horizon<'a> {
    /// The result of [`changes::begin`].
    pub(super) since: i64,
    pub(super) mapped: &'a BTreeSet<u64>,
    /// Whether no task runs. A scan then skips nothing.
    pub(super) is_paused: bool,
}

fn hash(parts: &[&[u8]]) -> Hash {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(part).update(b"\0");
    }
    let (digest, number) = (hasher.finalize(), |all: u64, it: &u8| all << 8 | u64::from(*it));
    (digest.as_bytes()[..8].iter().fold(0, number), digest.as_bytes()[8..16].iter().fold(0, number))
}

pub(super) fn key(id: &str, path: &Path) -> Hash {
    hash(&[id.as_bytes(), path.as_os_str().as_bytes()])
}

fn modified(it: &Metadata) -> Modified {
    (it.mtime(), it.mtime_nsec())
}

pub(super) fn boot() -> io::Result<String> {
    fs::read_to_string("/proc/sys/kernel/random/boot_id")
}

/// Visits the entries of a volume. The names of one inode have the same stamp, which depends on all of them.
pub(super) fn scan(
    (id, root): (&str, &Path),
    Horizon { since, mapped, is_paused }: Horizon<'_>,
    mut visit: impl FnMut(Found<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let (mounts, device) = (mountinfo::all()?, root.metadata()?.dev());
    let is_reliable = mountinfo::mount_at(&root.canonicalize()?, &mounts)
        .is_some_and(|it| RELIABLE.contains(&&*it.kind));
    let mut visit_inode = |it: &Metadata, names: &[(PathBuf, bool)]| {
        let is_changed =
            it.ctime() >= since || mapped.contains(&it.ino()) || names.iter().any(|name| name.1);
        let keys: Vec<Hash> = names.iter().map(|(path, _)| key(id, path)).collect();
        let all = keys.iter().fold((0, 0), |all, it| (all.0 ^ it.0, all.1 ^ it.1));
        let numbers = [it.dev(), it.ino(), it.len(), all.0, all.1].map(u64::to_le_bytes);
        let times =
            [it.ctime(), it.ctime_nsec(), it.mtime(), it.mtime_nsec()].map(i64::to_le_bytes);
        let is_settled =
            !is_changed && is_reliable && it.dev() == device && EXACT_TIMES.contains(&it.mtime());
        let stamp = is_settled.then(|| hash(&[numbers.as_flattened(), times.as_flattened()]));
        names.iter().zip(keys).try_for_each(|((path, _), key)| {
            visit(Found { path, metadata: it, key, stamp, is_changed })
        })
    };
    let mut linked = BTreeMap::<(u64, u64), (Metadata, Vec<(PathBuf, bool)>)>::new();
    changes::entries(root, (since, is_paused), |path, it, is_renamed| {
        let name = (path.to_owned(), is_renamed);
        if it.is_dir() || it.nlink() == 1 {
            return visit_inode(it, &[name]);
        }
        linked.entry((it.dev(), it.ino())).or_insert_with(|| (it.clone(), Vec::new())).1.push(name);
        Ok(())
    })?;
    linked.values().try_for_each(|(it, names)| visit_inode(it, names))
}

impl Manifest {
    /// Reads a manifest of this boot, or else returns the default.
    pub(super) fn read(path: &Path) -> Self {
        let read = || rmp_serde::from_read::<_, Self>(BufReader::new(File::open(path).ok()?)).ok();
        read().filter(|it| boot().is_ok_and(|boot| boot == it.boot)).unwrap_or_default()
    }

    /// Replaces the file. It need not be durable, because it is valid only until a reboot.
    pub(super) fn write(&self, path: &Path) -> io::Result<()> {
        let directory = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
        let mut writer = BufWriter::new(tempfile::NamedTempFile::new_in(directory)?);
        rmp_serde::encode::write(&mut writer, self).map_err(io::Error::other)?;
        writer.into_inner().map_err(io::IntoInnerError::into_error)?.persist(path)?;
        Ok(())
    }

    /// Starts the manifest of a snapshot of running volumes.
    pub(super) fn of_base(snapshot: String) -> io::Result<Self> {
        Ok(Self { snapshot: Some(snapshot), boot: boot()?, is_base: true, files: BTreeMap::new() })
    }

    /// Adds a file that has not changed while restic read it.
    pub(super) fn insert(&mut self, file: &Found<'_>) {
        let (bytes, modified) = (file.metadata.len(), modified(file.metadata));
        self.files.insert(file.key, Entry { stamp: file.stamp, bytes, modified });
    }

    /// Returns whether the snapshot has the content of a file.
    pub(super) fn has(&self, file: &Found<'_>) -> bool {
        self.reused(file.key, file.stamp).is_some()
    }

    fn reused(&self, key: Hash, stamp: Option<Hash>) -> Option<&Entry> {
        self.files.get(&key).filter(|it| stamp.is_some() && it.stamp == stamp)
    }

    /// Sets the times in a copy of volumes so that restic reads exactly the files that this snapshot lacks, and records
    /// the original times. Returns the copy's manifest, and the number of its paths that are new.
    pub(super) fn prepare(
        &self,
        (copy, ids): (&Path, &[&str]),
        stamps: &Stamps,
    ) -> io::Result<(Self, u64)> {
        let (mut next, mut new_files) = (Self { boot: boot()?, ..Self::default() }, 0);
        let lists = copy.join(RECORDS).join(SHIFTED_FILES);
        // The records are last, because the lists are among them.
        for name in ids.iter().chain([&RECORDS]) {
            let root = copy.join(name);
            let shifted = self.shift_times((name, &root), stamps)?;
            if !shifted.is_empty() && *name != RECORDS {
                fs::create_dir_all(&lists)?;
                fs::write(lists.join(name), shifted)?;
            }
            changes::files(&root, (i64::MAX, true), |path, metadata, _| {
                let key = key(name, path);
                let stamp = stamps.get(&key).copied();
                next.insert(&Found { path, metadata, key, stamp, is_changed: false });
                new_files += u64::from(!self.files.contains_key(&key));
                Ok(())
            })?;
        }
        Ok((next, new_files))
    }

    /// Gives each unchanged file of a volume's copy its time in this snapshot, and each other file a different one. Returns the
    /// list of the original times.
    fn shift_times(&self, (id, root): (&str, &Path), stamps: &Stamps) -> io::Result<Vec<u8>> {
        let mut list = Vec::new();
        if self.snapshot.is_none() {
            return Ok(list);
        }
        let mut forbidden = BTreeMap::<u64, (PathBuf, Modified, Vec<Modified>)>::new();
        changes::files(root, (i64::MAX, true), |path, it, _| {
            let (key, own) = (key(id, path), modified(it));
            if let Some(entry) = self.reused(key, stamps.get(&key).copied()) {
                if entry.modified != own {
                    shifts::append(&mut list, path, own);
                }
                let is_set = entry.modified == own || try_time(&root.join(path), entry.modified)?;
                return (is_set && entry.bytes == it.len()).then_some(()).ok_or_else(|| {
                    io::Error::other("an unchanged file differs from its previous backup")
                });
            }
            let known = self.files.get(&key).filter(|entry| entry.bytes == it.len());
            let time = known.map(|entry| entry.modified);
            for time in time.into_iter().chain(self.is_base.then_some(own)) {
                let new = || (path.to_owned(), own, Vec::new());
                forbidden.entry(it.ino()).or_insert_with(new).2.push(time);
            }
            Ok(())
        })?;
        for (path, own, times) in forbidden.values().filter(|it| it.2.contains(&it.1)) {
            shifts::append(&mut list, path, *own);
            avoid(&root.join(path), *own, times)?;
        }
        Ok(list)
    }
}

/// Sets the modification time of a file, and returns whether its filesystem stores it exactly.
fn try_time(path: &Path, time: Modified) -> io::Result<bool> {
    changes::set_modified(path, time)?;
    Ok(modified(&path.symlink_metadata()?) == time)
}

/// Advances a file's `own` modification time as little as possible, until it is none of some `times`.
fn avoid(path: &Path, own: Modified, times: &[Modified]) -> io::Result<()> {
    for step in [1, NANOS_PER_SEC] {
        let mut time = own;
        while times.contains(&time) {
            let nanos = time.1 + step;
            time = (time.0.wrapping_add(nanos / NANOS_PER_SEC), nanos % NANOS_PER_SEC);
        }
        if try_time(path, time)? {
            return Ok(());
        }
    }
    Err(io::Error::other("cannot set the time of a changed file"))
}
