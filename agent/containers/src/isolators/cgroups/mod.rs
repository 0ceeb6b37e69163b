//! The `cgroups/*` isolators, and the base isolator that creates and removes each container's cgroup.

pub(crate) mod blkio;
pub(crate) mod cpu;
mod device_rule;
pub(crate) mod devices;
pub(crate) mod docker_devices;
pub(crate) mod docker_limits;
pub(crate) mod inherited;
pub(crate) mod mem;
pub(crate) mod membership;
mod oom;
pub(crate) mod pids;
mod pressure;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_model::launch::IsolateError;
use agent_shim::cgroups::{Cgroups, Subsystem};
use agent_shim::container::spec::Spec;

use super::Isolator;
use crate::container::Container;

/// Places each container's processes in one cgroup, so that they can be killed together. Also removes all cgroups of
/// terminated containers, whichever isolator created them.
#[derive(Debug)]
pub(super) struct TrackingCgroups {
    cgroups: Arc<Cgroups>,
    /// Whether new containers get such a cgroup (`--launcher=linux`).
    is_enabled: bool,
}

impl TrackingCgroups {
    pub(super) fn new(cgroups: Arc<Cgroups>, is_enabled: bool) -> Self {
        Self { cgroups, is_enabled }
    }
}

impl Isolator for TrackingCgroups {
    fn name(&self) -> &'static str {
        if self.is_enabled { "launcher/linux" } else { "launcher/posix" }
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        if !self.is_enabled || joins_parent(container) {
            return Ok(());
        }
        let tree = self.cgroups.tree(&container.id);
        let created = match &container.running_parent {
            Some(_) => self.cgroups.make_within(Subsystem::Freezer, &container.id).map(drop),
            None => std::fs::create_dir_all(tree.directory()),
        };
        created.map_err(failed(tree.directory()))?;
        enter(spec, self.cgroups.entry_file(tree.directory()));
        spec.tree = Some(tree);
        Ok(())
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        self.cgroups.remove(container_id).map_err(|source| IsolateError::Io {
            doing: format!("cannot remove the cgroups of {container_id}"),
            source,
        })
    }
}

/// Creates the container's cgroup for a subsystem. Returns its directory if it is not shared, so that its limits must
/// be set.
fn prepare(
    cgroups: &Cgroups,
    subsystem: Subsystem,
    container: &Container,
    spec: &mut Spec,
) -> Result<Option<PathBuf>, IsolateError> {
    if joins_parent(container) {
        return Ok(None);
    }
    let shares = container.shares_cgroups();
    let created = match &container.running_parent {
        _ if shares => cgroups.make_shared(subsystem, &container.id),
        Some(_) => cgroups.make_within(subsystem, &container.id),
        None => cgroups.make(subsystem, &container.id),
    };
    let directory = created.map_err(failed(&cgroups.directory(subsystem, &container.id)))?;
    enter(spec, cgroups.entry_file(&directory));
    Ok((!shares).then_some(directory))
}

/// Returns whether the container uses its parent's cgroups, which are already in its spec.
fn joins_parent(container: &Container) -> bool {
    container.running_parent.is_some() && container.shares_cgroups()
}

/// Adds a cgroup for the init process to enter, replacing its parent cgroup.
fn enter(spec: &mut Spec, entry_file: PathBuf) {
    let parent = entry_file.ancestors().nth(2).zip(entry_file.file_name());
    let parent = parent.map(|(group, file)| group.join(file));
    spec.cgroups.retain(|existing| Some(existing) != parent.as_ref() && *existing != entry_file);
    spec.cgroups.push(entry_file);
}

fn failed(directory: &Path) -> impl FnOnce(io::Error) -> IsolateError {
    let doing = format!("cannot create cgroup {}", directory.display());
    |source| IsolateError::Io { doing, source }
}

/// Wraps an error from writing a cgroup limit.
fn not_set(directory: &Path) -> impl Fn(cgroups_rs::error::Error) -> IsolateError {
    let doing = format!("cannot set a limit on cgroup {}", directory.display());
    move |error| IsolateError::Io { doing: doing.clone(), source: io::Error::other(error) }
}
