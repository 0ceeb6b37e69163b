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

/// Keeps the processes of each container together so that they can be killed as one, and removes the
/// cgroups of containers that have ended, whoever made them.
#[derive(Debug)]
pub(super) struct Trees {
    cgroups: Arc<Cgroups>,
    /// Whether containers that are launched from now on are kept together (`--launcher=linux`).
    is_on: bool,
}

impl Trees {
    pub(super) fn new(cgroups: Arc<Cgroups>, is_on: bool) -> Self {
        Self { cgroups, is_on }
    }
}

impl Isolator for Trees {
    fn name(&self) -> &'static str {
        if self.is_on { "launcher/linux" } else { "launcher/posix" }
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        if !self.is_on || joins_host(container) {
            return Ok(());
        }
        let tree = self.cgroups.tree(&container.id);
        let made = match &container.host {
            Some(_) => self.cgroups.make_within(Subsystem::Freezer, &container.id).map(drop),
            None => std::fs::create_dir_all(tree.directory()),
        };
        made.map_err(failed(tree.directory()))?;
        enter(spec, self.cgroups.entrance(tree.directory()));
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

/// Makes the directory in which a container's processes are held to a subsystem. Tells it if the
/// container has it to itself, so that its limits have to be set.
fn prepare(
    cgroups: &Cgroups,
    subsystem: Subsystem,
    container: &Container,
    spec: &mut Spec,
) -> Result<Option<PathBuf>, IsolateError> {
    if joins_host(container) {
        return Ok(None);
    }
    let shares = container.shares_cgroups();
    let made = match &container.host {
        _ if shares => cgroups.make_shared(subsystem, &container.id),
        Some(_) => cgroups.make_within(subsystem, &container.id),
        None => cgroups.make(subsystem, &container.id),
    };
    let directory = made.map_err(failed(&cgroups.directory(subsystem, &container.id)))?;
    enter(spec, cgroups.entrance(&directory));
    Ok((!shares).then_some(directory))
}

/// Whether it is where its host is, which was seen to already.
fn joins_host(container: &Container) -> bool {
    container.host.is_some() && container.shares_cgroups()
}

/// Has the container's first process enter a cgroup, once, in place of the one above.
fn enter(spec: &mut Spec, entrance: PathBuf) {
    let above = entrance.ancestors().nth(2).zip(entrance.file_name());
    let above = above.map(|(group, file)| group.join(file));
    spec.cgroups.retain(|known| Some(known) != above.as_ref() && *known != entrance);
    spec.cgroups.push(entrance);
}

fn failed(directory: &Path) -> impl FnOnce(io::Error) -> IsolateError {
    let doing = format!("cannot create cgroup {}", directory.display());
    |source| IsolateError::Io { doing, source }
}

/// What a file of a cgroup could not be made to say.
fn not_set(directory: &Path) -> impl Fn(cgroups_rs::error::Error) -> IsolateError {
    let doing = format!("cannot set a limit on cgroup {}", directory.display());
    move |error| IsolateError::Io { doing: doing.clone(), source: io::Error::other(error) }
}
