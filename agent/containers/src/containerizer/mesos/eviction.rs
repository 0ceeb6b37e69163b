//! What the agent's eviction needs of the containerizer.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::PoisonError;

use agent_model::exit::Limitation;
use agent_shim::container::filesystem::FileSystem;
use agent_sys::du::DiskUsage;
use task_usage::Layers;

use super::MesosContainerizer;
use crate::isolators::disk::scanner::{DeletedFiles, Freshness, Writer};
use crate::isolators::disk_gate::DiskGate;
use crate::isolators::reservations::NO_WRITES;

/// Where a running container writes, apart from its sandbox.
#[derive(Debug)]
pub struct Footprint {
    /// Its writable image layers.
    pub layers: Vec<PathBuf>,
    /// The sources of the mounts that it can fill.
    pub mounts: Vec<PathBuf>,
    /// The layers of its images from registries.
    pub pulled: Layers,
}

impl MesosContainerizer {
    /// Kills a container with those nested in it, and reports `limitation` as the cause.
    pub fn evict(&self, container_id: &str, limitation: Limitation) {
        if self.exists(container_id) {
            self.parts.forced_stops.add(container_id, limitation);
        }
    }

    /// Returns the top-level containers whose program an eviction for disk space has killed since the last call.
    pub fn take_disk_victims(&self) -> Vec<String> {
        std::mem::take(&mut self.parts.disk_victims.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns whether a container is not completely removed yet.
    pub fn exists(&self, container_id: &str) -> bool {
        self.parts.containers().contains_key(container_id)
    }

    /// Replaces the volumes that no new container may fill further.
    pub fn set_full_volumes(&self, causes: BTreeMap<PathBuf, String>) {
        *self.parts.isolation.full_volumes.lock().unwrap_or_else(PoisonError::into_inner) = causes;
    }

    pub fn disk_gate(&self) -> &DiskGate {
        &self.parts.isolation.disk_gate
    }

    /// Measures directories, with the files that these containers have deleted there or in their sandboxes and hold open. Blocks.
    pub fn disk_usage(
        &self,
        directories: Vec<PathBuf>,
        containers: &[String],
        freshness: Freshness,
        counts_inodes: bool,
    ) -> DiskUsage {
        let read = |id: &String| Writer::read(self.parts.launcher.directory(id));
        let writers: Vec<_> = containers.iter().filter_map(read).collect();
        let sandboxes = writers.iter().filter_map(|writer| writer.sandbox.as_ref());
        let places = directories.iter().chain(sandboxes).cloned().collect();
        let deleted = DeletedFiles::within(places, writers.iter().collect());
        self.parts
            .isolation
            .disk_scanner
            .measure(directories, &deleted, freshness, counts_inodes)
            .usage
    }

    /// Inspects a container that has started. Blocks.
    pub fn footprint(&self, container_id: &str) -> Option<Footprint> {
        let directory = self.parts.launcher.directory(container_id);
        let spec = directory.read_spec().ok()?;
        let file_system = spec.file_system.as_ref();
        let images = file_system.into_iter().flat_map(FileSystem::images);
        let layers: Vec<PathBuf> = images.map(|image| image.changes.clone()).collect();
        let writer = file_system.filter(|_| !spec.limits.contains(&NO_WRITES));
        let sources = writer.into_iter().flat_map(FileSystem::writable_sources);
        let mounts = sources.map(Path::to_path_buf).collect();
        Some(Footprint { layers, mounts, pulled: self.disk_gate().layers(&spec) })
    }
}
