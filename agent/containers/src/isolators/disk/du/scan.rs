//! One disk usage scan of a container's directories.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use agent_model::container_id;
use agent_shim::container::filesystem::FileSystem;
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::du::{self, DiskUsage};

use super::unlinked::{self, Deleted, Unlinked};
use super::{Disk, Kind, TrackedContainer};
use crate::isolators::descriptors;
use crate::isolators::filesystem::image_changes;
use crate::storage::sandbox;

pub(super) struct Scan<'a> {
    disk: &'a Disk,
    container_id: &'a str,
    sandbox: &'a Path,
    /// They are asked once, however many places there are.
    writers: Vec<Writer>,
}

/// A container that may have written to a place.
struct Writer {
    id: String,
    directory: RuntimeDirectory,
    file_system: Option<FileSystem>,
    deleted: Vec<Deleted>,
}

/// What counts for one place.
pub(super) struct ScanResult<'a> {
    kind: Kind,
    /// The place itself, and then what is beside it as far as that is there.
    directories: Vec<PathBuf>,
    writers: Vec<&'a Writer>,
    /// As they were before any walk, during which a descriptor may come to mean another file.
    deleted: Unlinked,
}

impl Writer {
    fn read(directory: RuntimeDirectory) -> Option<Self> {
        let id = directory.0.file_name()?.to_str()?.to_owned();
        let file_system = directory.read_spec().ok().and_then(|spec| spec.file_system);
        let deleted = unlinked::held(&directory, file_system.as_ref());
        Some(Self { id, directory, file_system, deleted })
    }
}

impl<'a> Scan<'a> {
    /// To any place but the container's own sandbox, which `is_shared` says there is, all of its group may have written.
    pub(super) fn new(
        disk: &'a Disk,
        container_id: &'a str,
        sandbox: &'a Path,
        is_shared: bool,
    ) -> Self {
        let top = if is_shared { container_id::outermost(container_id) } else { container_id };
        let all = descriptors::with_guests(&disk.runtime_dir, top);
        let writers = all.into_iter().filter_map(Writer::read).collect();
        Self { disk, container_id, sandbox, writers }
    }

    /// One of the places of [`Disk::quotas`].
    pub(super) fn at(&self, place: &Path) -> ScanResult<'_> {
        let mut writers: Vec<&Writer> = self.writers.iter().collect();
        let kind = Kind::of(place);
        let (top, beside) = match (kind, self.sandbox.ancestors().nth(2)) {
            (Kind::Sandbox, _) => {
                writers.retain(|it| container_id::belongs(&it.id, self.container_id));
                (self.sandbox.to_owned(), self.beside())
            }
            (Kind::Group, Some(top)) => {
                (top.to_owned(), writers.iter().map(|it| self.changes(&it.id)).collect())
            }
            _ => (self.sandbox.join(place), Vec::new()),
        };
        let directories = [vec![top], beside].concat();
        let deleted = unlinked::within(writers.iter().flat_map(|it| &it.deleted), &directories);
        ScanResult { kind, directories, writers, deleted }
    }

    pub(super) fn measure(&self, counted: ScanResult<'_>) -> io::Result<DiskUsage> {
        let ScanResult { kind, mut directories, writers, mut deleted } = counted;
        let mut ended = 0;
        if let Kind::Group = kind {
            // One that has ended has taken what it asked for with it, and its changes are about to go.
            for gone in writers.iter().filter(|it| it.directory.living_shim().is_none()) {
                let changes = self.changes(&gone.id);
                directories.retain(|it| *it != changes);
            }
            // Before the walk: what is removed meanwhile must not be counted without being taken off.
            ended = self.ended();
        }
        let mut all = directories.iter().map(|it| du::measure(it));
        let mut measured = all.next().transpose()?.unwrap_or_default();
        measured.bytes = measured.bytes.saturating_sub(ended);
        for more in all.flatten() {
            measured.bytes += more.bytes;
            measured.is_whole &= more.is_whole;
        }
        if !deleted.is_empty() {
            // What has got a name, was closed or was cut meanwhile is not to count beside what the walk has found in its place.
            let held = |it: &&Writer| unlinked::held(&it.directory, it.file_system.as_ref());
            let now: Vec<_> = writers.iter().flat_map(held).collect();
            let still = unlinked::within(now.iter(), &directories);
            for (file, bytes) in &mut deleted {
                *bytes = still.get(file).map_or(0, |now| *now.min(bytes));
            }
        }
        measured.bytes += deleted.values().sum::<u64>();
        if let Kind::Sandbox = kind {
            measured.bytes += own_file_bytes(&writers);
        }
        Ok(measured)
    }

    fn changes(&self, container_id: &str) -> PathBuf {
        image_changes::changes(&self.disk.work_dir, container_id)
    }

    /// What takes room beside the sandbox: the changes of the container to its image, if it has one, and the same of those
    /// that live in it.
    fn beside(&self) -> Vec<PathBuf> {
        let guests = sandbox::beside(self.sandbox).into_iter().flat_map(|guest| {
            let name = guest.to_string_lossy();
            let rest = name.strip_prefix(&*self.sandbox.to_string_lossy()).unwrap_or_default();
            [self.changes(&format!("{}{rest}", self.container_id)), guest]
        });
        std::iter::once(self.changes(self.container_id)).chain(guests).collect()
    }

    /// Bytes in the sandboxes of the tasks beside this one that have ended: what they asked for has gone with them.
    fn ended(&self) -> u64 {
        let executor = container_id::parent(self.container_id).unwrap_or_default();
        let all = self.sandbox.parent().map(fs::read_dir).into_iter().flatten().flatten().flatten();
        let mut found = BTreeMap::<String, u64>::new();
        for entry in all {
            let name = entry.file_name();
            let own = container_id::outermost(name.to_str().unwrap_or_default());
            let id = format!("{executor}{}{own}", container_id::SEPARATOR);
            if !self.disk.containers().contains_key(&id) {
                // What cannot be measured now is taken off as it was before, or else not at all.
                let bytes = du::measure(&entry.path()).map_or(u64::MAX, |it| it.bytes);
                let sum = found.entry(own.to_owned()).or_default();
                *sum = sum.saturating_add(bytes);
            }
        }
        let mut containers = self.disk.containers();
        let Some(TrackedContainer { left, .. }) = containers.get_mut(executor) else { return 0 };
        // Those whose sandboxes have been removed are forgotten.
        for (own, bytes) in &mut found {
            *bytes = left.get(own).map_or(*bytes, |before| *before.min(bytes));
        }
        found.retain(|_, bytes| *bytes < u64::MAX);
        *left = found;
        left.values().sum()
    }
}

/// What the files take that containers have been given beside their directories.
fn own_file_bytes(writers: &[&Writer]) -> u64 {
    let file_systems = writers.iter().filter_map(|it| it.file_system.as_ref());
    let files: BTreeSet<_> = file_systems.flat_map(|it| &it.own_files).collect();
    files.iter().filter_map(|file| Some(fs::metadata(file).ok()?.blocks() * du::BLOCK)).sum()
}
