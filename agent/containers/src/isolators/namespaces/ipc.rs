//! Isolator `namespaces/ipc`: gives containers a private IPC namespace and `/dev/shm`. Nested containers share their
//! parent's by default.
//!
//! A default executor has no process to hold these, so they are mounted as `ns` and `shm` in
//! `<work_dir>/ipc/<container>`.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use agent_config::linux::LinuxFlags;
use agent_model::container_id;
use agent_model::launch::IsolateError;
use agent_model::layout::IPC;
use agent_shim::container::filesystem::{SHARED_MEMORY, Tmpfs};
use agent_shim::container::spec::Spec;
use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::CloneFlags;
use protocol::v1;
use protocol::v1::linux_info::IpcMode;

use crate::container::{Container, namespaces};
use crate::isolators::Isolator;
use crate::storage::confined_path::is_below;

#[derive(Debug)]
pub(crate) struct IpcNamespace {
    directory: PathBuf,
    default_size_bytes: Option<u64>,
    may_share: bool,
    /// Held while something is made that tasks share.
    making: Mutex<()>,
}

impl IpcNamespace {
    /// Errors say in words what is missing.
    pub(crate) fn new(flags: &LinuxFlags, work_dir: &Path) -> Result<Self, String> {
        if work_dir.starts_with(SHARED_MEMORY) {
            return Err(format!("a private {SHARED_MEMORY} would hide the work directory"));
        }
        namespaces::check("ipc")?;
        Ok(Self {
            directory: work_dir.join(IPC),
            default_size_bytes: flags.default_container_shm_size,
            may_share: !flags.disallow_sharing_agent_ipc_namespace,
            making: Mutex::default(),
        })
    }

    fn size_bytes(&self, linux: Option<&v1::LinuxInfo>) -> Option<u64> {
        let asked = linux.and_then(|linux| linux.shm_size).map(|size_mb| u64::from(size_mb) << 20);
        asked.or(self.default_size_bytes)
    }

    /// Makes what the tasks of an executor share, unless another one's launch did.
    fn make(&self, executor: &str, size_bytes: Option<u64>) -> io::Result<PathBuf> {
        let _alone = self.making.lock().unwrap_or_else(PoisonError::into_inner);
        let place = self.directory.join(executor);
        let (namespace, memory) = (place.join("ns"), place.join("shm"));
        if !namespaces::is_kept(&namespace) {
            // An agent that was killed may have begun it.
            remove(&place)?;
            fs::create_dir_all(&memory)?;
            let size = size_bytes.map(|size| format!(",size={size}")).unwrap_or_default();
            let (flags, options) =
                (MsFlags::MS_NOSUID | MsFlags::MS_NODEV, format!("mode=1777{size}"));
            mount(Some("tmpfs"), &memory, Some("tmpfs"), flags, Some(options.as_str()))?;
            namespaces::keep(&namespace, "ipc", CloneFlags::CLONE_NEWIPC)?;
        }
        Ok(place)
    }
}

impl Isolator for IpcNamespace {
    fn name(&self) -> &'static str {
        "namespaces/ipc"
    }

    fn recover(&self, known: &BTreeSet<String>) {
        for entry in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            let id = entry.file_name().to_string_lossy().into_owned();
            let is_known = known.iter().any(|known| container_id::belongs(known, &id));
            if !is_known && let Err(error) = remove(&entry.path()) {
                tracing::warn!(container_id = id, %error, "cannot remove shared IPC namespace");
            }
        }
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let whose = whose(container).map_err(|why| IsolateError::Refused(why.to_owned()))?;
        spec.has_own_ipc = whose != Whose::Machine;
        let memory = Path::new(SHARED_MEMORY);
        match (whose, &mut spec.file_system) {
            (Whose::Machine, _) if !self.may_share => {
                let why = "this agent does not share its IPC namespace".to_owned();
                return Err(IsolateError::Refused(why));
            }
            (Whose::Machine, Some(file_system)) if file_system.is_image() => {
                file_system.show_covered(memory, memory, false);
            }
            (Whose::Host, Some(file_system)) => {
                file_system.show_host_memory();
                spec.ends_with.iter_mut().for_each(|above| above.shares_ipc = true);
            }
            (Whose::Own, Some(file_system)) => {
                let size_bytes = self.size_bytes(container.linux());
                file_system.show_memory(memory, Tmpfs { size_bytes, ..Tmpfs::default() });
            }
            (Whose::Executor(id, linux), Some(file_system)) => {
                let made = self.make(id, self.size_bytes(linux));
                let place = made.map_err(|source| IsolateError::Io {
                    doing: "cannot create the executor's shared IPC namespace".to_owned(),
                    source,
                })?;
                file_system.show(&place.join("shm"), memory, false);
                spec.ipc = Some(place.join("ns"));
            }
            _ => {}
        }
        Ok(())
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        remove(&self.directory.join(container_id)).map_err(|source| IsolateError::Io {
            doing: "cannot remove the executor's shared IPC namespace".to_owned(),
            source,
        })
    }
}

/// Whose queues, semaphores and shared memory a container has.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Whose<'a> {
    Machine,
    Own,
    /// Those of the container that it lives in.
    Host,
    /// Those of the executor with this container, which asks for this.
    Executor(&'a str, Option<&'a v1::LinuxInfo>),
}

/// Errors say in words why a container cannot have what it asks for.
fn whose(container: &Container) -> Result<Whose<'_>, &'static str> {
    let shares = |linux: Option<&v1::LinuxInfo>| {
        linux.is_some_and(|linux| linux.ipc_mode() == IpcMode::ShareParent)
    };
    let linux = container.linux();
    let has_size = linux.is_some_and(|linux| linux.shm_size.is_some());
    if shares(linux) && has_size {
        return Err("'shm_size' requires a private /dev/shm");
    }
    let is_private = linux.is_some_and(|linux| linux.ipc_mode() == IpcMode::Private);
    let mounts_there = mounts_in_memory(container);
    if shares(linux) && mounts_there {
        return Err("volumes under /dev/shm require a private /dev/shm");
    }
    if is_private || has_size || mounts_there {
        return Ok(Whose::Own);
    }
    if let Some(host) = &container.host {
        return Ok(if host.spec.has_own_ipc { Whose::Host } else { Whose::Machine });
    }
    Ok(match container.parent.as_ref().zip(container_id::parent(&container.id)) {
        Some((parent, id)) => {
            let linux = parent.info.as_ref().and_then(|info| info.linux_info.as_ref());
            if shares(linux) { Whose::Machine } else { Whose::Executor(id, linux) }
        }
        None if shares(linux) => Whose::Machine,
        None => Whose::Own,
    })
}

/// Whoever shares the memory could put links there, which would lead such a volume onto the programs of the image.
fn mounts_in_memory(container: &Container) -> bool {
    let memories = &container.docker.tmpfs;
    let places = container.volumes().map(|volume| Path::new(&volume.container_path));
    let mut places = places.chain(memories.iter().map(|(place, _)| place.as_path()));
    places.any(|place| is_below(place, SHARED_MEMORY))
}

/// Removes what tasks have shared, if there is something.
fn remove(place: &Path) -> io::Result<()> {
    for name in ["ns", "shm"] {
        match umount2(&place.join(name), MntFlags::MNT_DETACH) {
            // It is not there, or not mounted any more since the machine was restarted.
            Ok(()) | Err(Errno::ENOENT | Errno::EINVAL) => {}
            Err(error) => return Err(error.into()),
        }
    }
    match fs::remove_dir_all(place) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use agent_model::launch::ParentExecutor;

    use super::*;

    fn info(mode: Option<IpcMode>, shm_size: Option<u32>) -> v1::ContainerInfo {
        let ipc_mode = mode.map(Into::into);
        let linux_info = Some(v1::LinuxInfo { ipc_mode, shm_size, ..Default::default() });
        v1::ContainerInfo { linux_info, ..Default::default() }
    }

    #[test]
    fn tasks_share_what_their_executor_has() {
        use IpcMode::{Private, ShareParent};
        let check = |executor: Option<IpcMode>, task, size, expected: Option<&str>| {
            let parent =
                ParentExecutor { info: Some(info(executor, None)), ..ParentExecutor::default() };
            let (id, info) = ("e.t".to_owned(), Some(info(task, size)));
            let container = Container { id, info, parent: Some(parent), ..Container::default() };
            let found = whose(&container).ok().map(|whose| match whose {
                Whose::Machine => "machine",
                Whose::Own => "own",
                Whose::Host => "host",
                Whose::Executor(id, _) => id,
            });
            assert_eq!(found, expected, "{executor:?} {task:?} {size:?}");
        };
        check(None, None, None, Some("e"));
        check(Some(Private), Some(ShareParent), None, Some("e"));
        check(None, Some(Private), None, Some("own"));
        check(None, None, Some(2), Some("own"));
        check(None, Some(ShareParent), Some(2), None);
        check(Some(ShareParent), None, None, Some("machine"));
        check(Some(ShareParent), Some(Private), None, Some("own"));
    }
}
