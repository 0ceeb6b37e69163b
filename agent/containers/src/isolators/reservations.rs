//! The part of `--protect-reservations` that applies at a container's launch. The agent's runtime evicts.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use agent_model::launch::IsolateError;
use agent_shim::container::filesystem::FileSystem;
use agent_shim::container::log::Rotation;
use agent_shim::container::spec::{Spec, Streams};
use agent_sys::rlimit::Limit;

use super::Isolator;
use super::disk_gate::DiskGate;
use crate::container::Container;

const DEFAULT_ROTATION: Rotation = Rotation { size_bytes: 10 << 20, kept: 4 };

/// The directories of the volumes that must not grow, each with the cause.
pub(crate) type FullVolumes = Arc<Mutex<BTreeMap<PathBuf, String>>>;

#[derive(Debug)]
pub(super) struct Reservations {
    full_volumes: FullVolumes,
    gate: Arc<DiskGate>,
}

impl Reservations {
    pub(super) fn new(full_volumes: FullVolumes, gate: Arc<DiskGate>) -> Self {
        Self { full_volumes, gate }
    }

    /// Returns why a volume that the container can write to must not grow.
    fn full_volume(&self, spec: &Spec) -> Option<String> {
        let full = self.full_volumes.lock().unwrap_or_else(PoisonError::into_inner);
        let mut sources = spec.file_system.iter().flat_map(FileSystem::writable_sources);
        sources.find_map(|source| source.ancestors().find_map(|path| full.get(path).cloned()))
    }
}

impl Isolator for Reservations {
    fn name(&self) -> &'static str {
        "reservations"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        if let Some(cause) = self.gate.rejection(spec) {
            return Err(IsolateError::Refused(cause));
        }
        spec.is_metered = true;
        // A job's output is its result, and a framework's task may expect plain files.
        if container.is_service() && container.settings.logging.option("max-size") != Some("-1") {
            spec.rotations.stdout.get_or_insert(DEFAULT_ROTATION);
            spec.rotations.stderr.get_or_insert(DEFAULT_ROTATION);
            spec.streams.get_or_insert(Streams::OUTPUT);
        }
        let Some(cause) = self.full_volume(spec) else { return Ok(()) };
        if !container.message.is_job {
            let remedy = "provide more space, or delete files with a job such as `compose run`";
            return Err(IsolateError::Refused(format!("{cause}; {remedy}")));
        }
        spec.limits.push(NO_WRITES);
        Ok(())
    }
}

/// Lets a job read and delete files, but not write to any.
pub(crate) const NO_WRITES: Limit = Limit { resource: libc::RLIMIT_FSIZE, soft: 0, hard: 0 };
