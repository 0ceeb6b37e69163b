//! Selects the directories and files that count towards each of a container's quotas.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use agent_model::container_id;
use agent_sys::du::{self, DiskUsage};

use super::{Disk, Kind, TrackedContainer};
use crate::isolators::descriptors;
use crate::isolators::disk::scanner::{DeletedFiles, Freshness, Writer};
use crate::isolators::filesystem::image_changes;
use crate::storage::sandbox;

pub(super) struct Scan<'a> {
    disk: &'a Disk,
    container_id: &'a str,
    sandbox: &'a Path,
    /// Read once per scan, for all directories.
    writers: Vec<Writer>,
}

/// The directories and files that count towards one quota.
pub(super) struct ScanResult<'a> {
    kind: Kind,
    /// The directory itself, followed by related directories that may not exist.
    directories: Vec<PathBuf>,
    writers: Vec<&'a Writer>,
    deleted: DeletedFiles<'a>,
}

impl<'a> Scan<'a> {
    /// Starts a scan. `is_shared` means that it includes directories to which the whole task group can write.
    pub(super) fn new(
        disk: &'a Disk,
        container_id: &'a str,
        sandbox: &'a Path,
        is_shared: bool,
    ) -> Self {
        let top = if is_shared { container_id::outermost(container_id) } else { container_id };
        let all = descriptors::with_nested(&disk.runtime_dir, top);
        let writers = all.into_iter().filter_map(Writer::read).collect();
        Self { disk, container_id, sandbox, writers }
    }

    /// Selects what counts for one path of [`Disk::quotas`].
    pub(super) fn at(&self, path: &Path) -> ScanResult<'_> {
        let mut writers: Vec<&Writer> = self.writers.iter().collect();
        let kind = Kind::of(path);
        let (top, beside) = match (kind, self.sandbox.ancestors().nth(2)) {
            (Kind::Sandbox, _) => {
                writers.retain(|it| container_id::belongs(&it.id, self.container_id));
                (self.sandbox.to_owned(), self.beside())
            }
            (Kind::Group, Some(top)) => {
                (top.to_owned(), writers.iter().map(|it| self.changes(&it.id)).collect())
            }
            _ => (self.sandbox.join(path), Vec::new()),
        };
        let directories = [vec![top], beside].concat();
        let deleted = DeletedFiles::within(directories.clone(), writers.clone());
        ScanResult { kind, directories, writers, deleted }
    }

    pub(super) fn measure(&self, counted: ScanResult<'_>) -> io::Result<DiskUsage> {
        let ScanResult { kind, mut directories, writers, deleted } = counted;
        let mut ended = 0;
        if let Kind::Group = kind {
            // A terminated task no longer contributes its quota, and its writable layer is about to be removed.
            for gone in writers.iter().filter(|it| it.directory.live_shim().is_none()) {
                let changes = self.changes(&gone.id);
                directories.retain(|it| *it != changes);
            }
            // Measured before the walk, so that files removed meanwhile are not counted without being subtracted.
            ended = self.ended();
        }
        let top = directories.first().cloned();
        let mut found = self.disk.scanner.measure(directories, &deleted, Freshness::Current, true);
        if let Some(error) = top.and_then(|top| found.errors.remove(&top)) {
            return Err(error);
        }
        let mut measured = found.usage;
        measured.bytes = measured.bytes.saturating_sub(ended);
        if let Kind::Sandbox = kind {
            measured.bytes += own_file_bytes(&writers);
        }
        Ok(measured)
    }

    fn changes(&self, container_id: &str) -> PathBuf {
        let writer = self.writers.iter().find(|writer| writer.id == container_id);
        let root = writer
            .and_then(|it| it.file_system.as_ref().filter(|it| it.is_image())?.images().last());
        root.map_or_else(
            || image_changes::changes(&self.disk.work_dir, container_id),
            |root| root.changes.clone(),
        )
    }

    /// Returns the related directories outside the sandbox: the writable image layers of the container and of its
    /// nested containers, and their sandboxes.
    fn beside(&self) -> Vec<PathBuf> {
        let nested = sandbox::descendants(self.sandbox).into_iter().flat_map(|sibling| {
            let name = sibling.to_string_lossy();
            let rest = name.strip_prefix(&*self.sandbox.to_string_lossy()).unwrap_or_default();
            [self.changes(&format!("{}{rest}", self.container_id)), sibling]
        });
        std::iter::once(self.changes(self.container_id)).chain(nested).collect()
    }

    /// Returns the bytes in the sandboxes of terminated sibling tasks, whose quotas no longer apply.
    fn ended(&self) -> u64 {
        let executor = container_id::parent(self.container_id).unwrap_or_default();
        let all = self.sandbox.parent().map(fs::read_dir).into_iter().flatten().flatten().flatten();
        let mut found = BTreeMap::<String, u64>::new();
        for entry in all {
            let name = entry.file_name();
            let own = container_id::outermost(name.to_str().unwrap_or_default());
            let id = format!("{executor}{}{own}", container_id::SEPARATOR);
            if !self.disk.containers().contains_key(&id) {
                // A directory that cannot be measured keeps its previous value, or is not subtracted.
                let measured =
                    self.disk.scanner.measure_tree(&entry.path(), Freshness::Current, true);
                let bytes = measured.map_or(u64::MAX, |usage| usage.bytes);
                let sum = found.entry(own.to_owned()).or_default();
                *sum = sum.saturating_add(bytes);
            }
        }
        let mut containers = self.disk.containers();
        let Some(TrackedContainer { left, .. }) = containers.get_mut(executor) else { return 0 };
        // Drops the entries of removed sandboxes.
        for (own, bytes) in &mut found {
            *bytes = left.get(own).map_or(*bytes, |before| *before.min(bytes));
        }
        found.retain(|_, bytes| *bytes < u64::MAX);
        *left = found;
        left.values().sum()
    }
}

/// Returns the size of the containers' private files outside their directories.
fn own_file_bytes(writers: &[&Writer]) -> u64 {
    let file_systems = writers.iter().filter_map(|it| it.file_system.as_ref());
    let files: BTreeSet<_> = file_systems.flat_map(|it| &it.own_files).collect();
    files.iter().filter_map(|file| Some(fs::metadata(file).ok()?.blocks() * du::BLOCK)).sum()
}
